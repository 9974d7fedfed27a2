//! Too many errors, or too many slow requests. P99 above a latency is the same as more than 1 % of the
//! requests above it.

use schemars::JsonSchema;
use serde::Serialize;

use crate::samples::Sum;
use crate::settings::RatioLimits;
use crate::wilson;

/// The evidence that a ratio is above its limit, in nats, from which chance is ruled out. The test looks at it every few
/// seconds for years, so one look at 99 % is not enough.
const SURELY_ABOVE: f64 = 9.0;
/// The same for a ratio that is above its limit at 99 % confidence, and above that of the stable version. `every_day`
/// in `tests/triggers.rs` shows what it takes.
const SURELY_WORSE: Certain = Certain {
    errors: 15.0,
    slow: 16.0,
};
/// What a healthy version has, as parts of the limits. Less is not expected of the stable version either.
const HEALTHY: Certain = Certain {
    errors: 0.2,
    slow: 0.5,
};

/// A number for each ratio.
struct Certain {
    errors: f64,
    slow: f64,
}

/// One ratio against its limit.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, JsonSchema)]
pub struct RatioCheck {
    /// Failed or slow requests in the long window.
    pub hits: u64,
    /// All requests in the long window.
    pub trials: u64,
    /// Hits as a fraction of trials; `None` without requests.
    pub ratio: Option<f64>,
    /// The ratio in the short window; `None` without requests.
    pub short_ratio: Option<f64>,
    /// The lower Wilson bound of the long window's ratio.
    pub lower: f64,
    /// The limit.
    pub limit: f64,
    /// Whether both windows exceed the limit.
    pub above: bool,
    /// Whether they do, the long one at 99 % confidence.
    pub breached: bool,
    /// Whether it is breached beyond all chance, however often one looks.
    pub certain: bool,
}

/// Both ratios against their limits.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, JsonSchema)]
pub struct Breach {
    /// Errors among requests.
    pub errors: RatioCheck,
    /// Slow requests among timed ones.
    pub slow: RatioCheck,
}

/// The windows of the candidate that a breach is looked for in.
#[derive(Debug, Clone, Copy)]
pub struct BreachWindows<'a> {
    /// The long window, grown until it holds enough requests.
    pub long: &'a Sum,
    /// The short window for errors, grown in proportion.
    pub grown: &'a Sum,
    /// The short window for slow requests.
    pub short: &'a Sum,
    /// The long window and longer ones, each with its length as a multiple of the shortest long window. A small breach
    /// at low traffic is certain only over minutes.
    pub spans: &'a [(f64, Sum)],
    /// The stable version over all evidence there is.
    pub stable: &'a Sum,
}

/// Checks the ratios of the long and of the short window against the limits.
///
/// The long window alone would report a breach long after the fault has ended; the short one alone would
/// report every hiccup. For errors the short window is the `grown` one: a healthy version has nearly no
/// errors, so at low traffic a few seconds without any prove nothing. For slow requests it is the plain
/// `short` one: a healthy version has half of what the limit allows, so a longer window nearly always
/// holds some.
#[must_use]
pub fn breach(limits: &RatioLimits, min_requests: u64, windows: &BreachWindows<'_>) -> Breach {
    let enough = windows.long.requests >= min_requests;
    let check = |ratio: fn(&Sum) -> (u64, u64), short: &Sum, limit: f64, usual: f64, worse: f64| {
        let (hits, trials) = ratio(windows.long);
        let (short, lower) = (ratio(short), wilson::lower(hits, trials));
        let whole = wilson::ratio(hits, trials);
        let short_ratio = wilson::ratio(short.0, short.1);
        let exceeds = |ratio: Option<f64>| ratio.is_some_and(|ratio| ratio > limit);
        let above = enough && exceeds(whole) && exceeds(short_ratio);
        let breached = above && lower > limit;
        let usual = usual_ratio(ratio(windows.stable)).clamp(usual * limit, limit);
        let is_certain = |(length, sum): &(f64, Sum)| {
            // All looks within a window see the same requests: a longer one has fewer looks that differ.
            let evidence = |than| wilson::evidence(ratio(sum), than) + length.ln();
            evidence(limit) > SURELY_ABOVE || evidence(usual) > worse
        };
        RatioCheck {
            hits,
            trials,
            ratio: whole,
            short_ratio,
            lower,
            limit,
            above,
            breached,
            certain: breached && windows.spans.iter().any(is_certain),
        }
    };
    Breach {
        errors: check(
            Sum::error_counts,
            windows.grown,
            limits.errors,
            HEALTHY.errors,
            SURELY_WORSE.errors,
        ),
        slow: check(
            Sum::slow_counts,
            windows.short,
            limits.slow,
            HEALTHY.slow,
            SURELY_WORSE.slow,
        ),
    }
}

/// The ratio of the stable version, a little above what was counted. Without requests it is 1.
fn usual_ratio((hits, trials): (u64, u64)) -> f64 {
    if trials == 0 {
        return 1.0;
    }
    (hits as f64 + 0.5) / (trials as f64 + 1.0)
}

impl Breach {
    /// Whether either ratio is breached.
    #[must_use]
    pub const fn any(&self) -> bool {
        self.errors.breached || self.slow.breached
    }

    /// How many times the worse ratio exceeds its limit at 99 % confidence (a burn rate).
    #[must_use]
    pub fn severity(&self) -> f64 {
        let burn = |check: &RatioCheck| check.lower / check.limit;
        burn(&self.errors).max(burn(&self.slow))
    }
}
