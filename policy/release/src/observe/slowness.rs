//! Tells a candidate that is warming up from one that stays slow. Both look alike at first, so only time decides.

use crate::duration::{Millis, Moment};
use crate::finding::Count;
use crate::history::Span;
use crate::judge::Percentiles;
use crate::samples::Histogram;

/// A candidate is cold while this fraction of its last [`RECENT`] requests takes clearly longer than stable's P95.
const COLD: f64 = 0.25;
const RECENT: f64 = 10.0;
/// A slow period ends below this fraction, which takes about 25 prompt requests.
const WARM: f64 = 0.08;
/// A severe slowdown multiplies the median by this, and adds a quarter of the limit for slow requests.
const SEVERE: f64 = 4.0;
/// Requests warm a process up, and the first hundred do the most. After those, it needs to add only half as much.
const EXERCISED: u64 = 100;
/// Latency is easing if it falls to this fraction within half of the patience.
const EASING: f64 = 0.9;
/// Each half of the patience needs this many requests, and so does the time after it. One or two may be outliers.
const MIN_REQUESTS: u64 = 3;

#[derive(Debug, Clone, Default)]
pub(crate) struct Slowness {
    coldness: f64,
    period: Option<Period>,
    is_lasting: bool,
    /// A build that is slow from time to time is excused only once.
    has_warmed_up: bool,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Bounds {
    pub(crate) stable: Option<Percentiles>,
    /// The limit for slow requests.
    pub(crate) limit: Millis,
    /// `guards.warmup`.
    pub(crate) warmup: Millis,
    /// When its share last rose.
    pub(crate) raised: Moment,
}

/// A time in which the candidate is slow.
#[derive(Debug, Clone, Copy)]
struct Period {
    since: Moment,
    slow: Count,
}

impl Slowness {
    pub(crate) fn is_cold(&self) -> bool {
        self.coldness > COLD
    }

    /// Whether a severe slowdown has outlasted the patience, and is not easing.
    pub(crate) const fn is_lasting(&self) -> bool {
        self.is_lasting
    }

    /// Takes the candidate's latencies of one tick. Returns whether it has just warmed up: it was slow from its last step
    /// until after `guards.warmup`, and no longer is.
    pub(crate) fn observe(&mut self, latencies: &Histogram, bounds: Bounds, now: Moment) -> bool {
        let usual = bounds
            .stable
            .map_or(bounds.limit.get() as f64, |it| 1.5 * it.p95_ms + 20.0);
        let slow = Count::from((latencies.above(usual * 1000.0), latencies.total()));
        self.coldness = (RECENT * self.coldness + slow.hits as f64) / (RECENT + slow.trials as f64);
        if self.coldness < WARM {
            let was_warmup = self
                .period
                .take()
                .is_some_and(|it| it.was_warmup(bounds, now));
            return was_warmup && !std::mem::replace(&mut self.has_warmed_up, true);
        }
        let period = self.period.get_or_insert(Period {
            since: now,
            slow: Count::default(),
        });
        period.slow = period.slow + slow;
        false
    }

    /// Takes the candidate's history with that tick. Returns whether its slowdown has just turned out to last.
    pub(crate) fn assess(&mut self, attempt: Span<'_>, bounds: Bounds, now: Moment) -> bool {
        let is_lasting = self
            .period
            .is_some_and(|it| it.is_lasting(attempt, bounds, now));
        !std::mem::replace(&mut self.is_lasting, is_lasting) && is_lasting
    }
}

/// For how long a candidate may be slow.
pub(super) const fn patience(warmup: Millis) -> Millis {
    warmup.saturating_mul(2)
}

impl Period {
    fn was_warmup(&self, bounds: Bounds, now: Moment) -> bool {
        self.slow.ratio() > 0.5
            && self.since.since(bounds.raised) <= bounds.warmup
            && now.since(self.since) > bounds.warmup
    }

    fn is_lasting(&self, attempt: Span<'_>, bounds: Bounds, now: Moment) -> bool {
        let patience = patience(bounds.warmup);
        let overdue = attempt
            .after(self.since.after(patience).max(now.before(patience)))
            .latency();
        let Some(stable) = bounds.stable.filter(|_| overdue.total() >= MIN_REQUESTS) else {
            return false;
        };
        let [whole, later] =
            [patience, bounds.warmup].map(|it| attempt.after(now.before(it)).latency());
        let earlier = whole.since(&later).unwrap_or_default();
        let part = if self.slow.hits < EXERCISED { 4.0 } else { 8.0 };
        let severe = (SEVERE * stable.p50_ms).max(stable.p50_ms + bounds.limit.get() as f64 / part);
        // A scanner's quick 404s lower the mean, but hardly the median.
        let is_severe =
            |it: &Histogram| it.total() >= MIN_REQUESTS && it.quantile(0.5) > Some(severe);
        [&earlier, &later, &overdue].into_iter().all(is_severe)
            && geometric_mean(&later) > EASING * geometric_mean(&earlier)
    }
}

fn geometric_mean(latencies: &Histogram) -> f64 {
    (latencies.log_sum() / latencies.total() as f64).exp()
}
