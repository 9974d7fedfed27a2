//! Whether the stable version's own users suffer from a failover.
//!
//! They suffer if their errors, 429s or slow requests exceed both their [`Baseline`] and the version's bar, or if a queue
//! keeps growing towards the latency limit. Slower responses that stay within the limit are no harm.

use serde::{Deserialize, Serialize};

use super::background::Symptom;
use super::ceiling::{RELIEF_WINDOW, Relief};
use super::counts::Counts;
use super::monitor::Monitor;
use super::moves::{Pair, Setback};
use super::throttle::Throttle;
use super::window::{Span, evidence};
use crate::detect::queue;
use crate::duration::{Millis, Moment};
use crate::finding::Count;
use crate::timing::ROUND_TRIP;
use crate::wilson;

/// The evidence of harm, in nats. It is low, because a mistake costs the moved users only a few seconds.
const MIN_EVIDENCE: f64 = 6.0;
/// The same once the version has been full, which makes more harm likely.
const REPEAT_EVIDENCE: f64 = 3.0;
/// The same for a version that is nearly full by itself, where each moved request displaces a part of another.
const SATURATED_EVIDENCE: f64 = 2.0;
/// A queue delays the requests of at least this time together.
const BURST: Millis = Millis::from_secs(3);
/// The evidence of such a burst, and how long ago it may have been.
const BURST_EVIDENCE: f64 = 4.0;
const BURST_WINDOW: Millis = Millis::from_secs(120);
/// With so many slow requests, a busy version needs no overload to prove it. Fewer may be due to garbage collection.
const SATURATED_SLOW: f64 = 0.05;
/// With less evidence than this, the harm is over.
const CALM_EVIDENCE: f64 = 1.0;
/// A severe harm shows in the shortest of these windows, and a mild one only in the longest.
const WINDOWS: [Millis; 4] = [ROUND_TRIP, RECENT, BASELINE_WINDOW, Millis::from_secs(300)];
const RECENT: Millis = Millis::from_secs(10);
const BASELINE_WINDOW: Millis = Millis::from_secs(60);
/// A version that is nearly full sheds a burst at least this often.
const STRAIN_WINDOW: Millis = Millis::from_secs(30);
/// A baseline is only a sample, so the same fault may measure this much higher later.
const TOLERANCE: f64 = 1.25;
/// The moved requests show a full version by themselves if this many more of them time out or get 429.
const MAX_UNSERVED: f64 = 0.1;
/// Enough requests for a quartile, and for [`MIN_EVIDENCE`] that all of them are delayed.
const MIN_REQUESTS: u64 = 5;
/// A queue is harmful if it would reach the limit with this many more rises. Lowering the share takes two.
const LOOKAHEAD: f64 = 4.0;
/// A request is delayed if it exceeds this quantile of its version's usual latency by an eighth of the limit.
const USUAL_QUANTILE: f64 = 0.75;
/// Errors that outlast the move by this time are the stable version's own. It covers a restart.
const ERROR_TIMEOUT: Millis = Millis::from_secs(8);
/// The same for delays. A nearly full version needs this long to drain a queue of ten seconds.
const DRAIN_TIMEOUT: Millis = Millis::from_secs(60);

/// How the stable version's own users fare while nothing is moved.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Baseline {
    losses: Count,
    slow: Count,
    /// Whether they have had to queue without any moved request.
    #[serde(default)]
    has_queued: bool,
    /// Their [typical](typical_us) latency.
    #[serde(default)]
    latency_us: u64,
}

/// What a failover has shown of the stable version's capacity. The less it has, the less evidence stops a move.
#[derive(Clone, Copy)]
pub(super) enum Room {
    Unknown,
    /// A step has overloaded it.
    Limited,
    /// It is nearly full without any moved request.
    Saturated,
}

/// A kind of harm, and the ratio of it that is not due to the move.
struct Limit {
    measure: fn(&Counts) -> Count,
    ratio: f64,
    earlier: Count,
}

impl Baseline {
    /// Measures it before a move. A fault that has only just begun is part of it.
    pub(super) fn measure(stable: &Monitor, now: Moment) -> Self {
        let unmoved = Self {
            has_queued: has_queued(stable, now),
            ..Self::default()
        };
        let [recent, minute] = [RECENT, BASELINE_WINDOW]
            .map(|it| unmoved.with_counts(stable.users.since(now.before(it))));
        if differ(recent.losses, minute.losses) || differ(recent.slow, minute.slow) {
            recent
        } else {
            minute
        }
    }

    /// Drops a fault that has ended, so that it hides no later harm.
    pub(super) fn lowered(self, stable: &Monitor, now: Moment) -> Self {
        let recent = self.with_counts(stable.users.since(now.before(RECENT)));
        let lower = |known: Count, new: Count| {
            if new.ratio() < known.ratio() / 4.0 && differ(known, new) {
                new
            } else {
                known
            }
        };
        Self {
            losses: lower(self.losses, recent.losses),
            slow: lower(self.slow, recent.slow),
            ..self
        }
    }

    /// What the newest requests say about new room.
    pub(super) fn relief(self, pair: Pair<'_>, moved_at: Moment, now: Moment) -> Relief {
        let recent = pair.stable.users.since(now.before(RELIEF_WINDOW));
        let percent = typical_us(recent)
            .saturating_mul(100)
            .checked_div(self.latency_us);
        let [(own_before, own), (moved_before, moved)] = [&pair.stable.users, pair.moved]
            .map(|it| it.since(moved_at).split(now.before(STRAIN_WINDOW)));
        let [before, since] = [(own_before, moved_before), (own, moved)]
            .map(|(own, moved)| own.counts().losses() + moved.counts().losses());
        Relief {
            latency_percent: percent.filter(|_| recent.counts().answered() >= 4 * MIN_REQUESTS),
            sheds_no_more: since.hits == 0
                && wilson::contrast(before.pair(), since.pair()) >= MIN_EVIDENCE,
        }
    }

    /// How little room the stable version has shown.
    pub(super) fn room(self, throttle: Option<Throttle>, pair: Pair<'_>, now: Moment) -> Room {
        let is_full = throttle.is_some_and(|it| it.is_full());
        let was_slow = self.slow.ratio() > SATURATED_SLOW;
        // Shedding keeps a queue too short to show as a burst.
        let has_shed = was_slow && self.losses.ratio() > pair.limits.errors;
        if self.is_busy(pair, now) && (is_full || was_slow) || is_full && has_shed {
            Room::Saturated
        } else if is_full {
            Room::Limited
        } else {
            Room::Unknown
        }
    }

    /// Whether the stable version had a queue by itself, and still has too many slow requests.
    pub(super) fn is_busy(self, pair: Pair<'_>, now: Moment) -> bool {
        let recent = pair.stable.users.since(now.before(BASELINE_WINDOW));
        self.has_queued && recent.counts().slowness().ratio() > pair.limits.slow
    }

    /// How many requests the stable version would have open at this rate per second.
    pub(super) fn concurrency(self, rate: f64) -> f64 {
        rate * self.latency_us as f64 / 1e6
    }

    /// The limit of a first move. A busy version can need half a minute to drain two seconds of a whole one.
    pub(super) fn first_throttle(self, pair: Pair<'_>, now: Moment) -> Option<Throttle> {
        self.is_busy(pair, now)
            .then(|| Throttle::cautious(Setback::StableHarmed(self.slow), now))
    }

    /// Whether its users fare too badly since a move for a larger share, even if that may be chance.
    pub(super) fn is_strained(
        self,
        pair: Pair<'_>,
        room: Room,
        moved_at: Moment,
        now: Moment,
    ) -> bool {
        let allowed = match room {
            Room::Unknown => return false,
            Room::Limited => 1.0 / TOLERANCE,
            Room::Saturated => 0.5 / TOLERANCE,
        };
        let counts = pair
            .stable
            .users
            .since(moved_at.max(now.before(STRAIN_WINDOW)))
            .counts();
        self.limits(pair)
            .iter()
            .any(|it| (it.measure)(&counts).ratio() > allowed * it.ratio)
    }

    /// The requests that show harm since a move.
    pub(super) fn harm(
        self,
        pair: Pair<'_>,
        room: Room,
        moved_at: Moment,
        now: Moment,
    ) -> Option<Count> {
        let nats = match room {
            Room::Unknown => MIN_EVIDENCE,
            Room::Limited => REPEAT_EVIDENCE,
            Room::Saturated => SATURATED_EVIDENCE,
        };
        let usual = pair.own.background.counts().unserved().ratio();
        // A limit falls once a fault has ended, which must not turn the requests before that into harm.
        let recent = pair.stable.users.since(now.before(RECENT)).counts();
        let found = WINDOWS.into_iter().find_map(|window| {
            let begin = moved_at.max(now.before(window));
            let (own, moved) = (pair.stable.users.since(begin), pair.moved.since(begin));
            let exceeded = self
                .limits(pair)
                .into_iter()
                .find(|it| (it.measure)(&recent).hits > 0 && it.is_exceeded(own, nats));
            // A quiet stable version has too few requests of its own to show that it is full.
            let is_full =
                || moved.exceeds(Counts::unserved, 2.0 * usual + MAX_UNSERVED, MIN_EVIDENCE);
            exceeded
                .map(|it| (it.measure)(&own.counts()))
                .or_else(|| is_full().then(|| moved.counts().unserved()))
        });
        found.or_else(|| growing_queue(pair, now))
    }

    /// The newest requests of its own users, if they hint at the same errors that moved requests get.
    pub(super) fn shared_errors(self, pair: Pair<'_>, now: Moment) -> Option<Count> {
        let [losses, _] = self.limits(pair);
        let own = pair
            .stable
            .users
            .since(now.before(ROUND_TRIP))
            .counts()
            .losses();
        let moved = pair.moved.since(now.before(ROUND_TRIP)).counts().losses();
        (moved.hits > 0 && evidence(own, losses.ratio) >= CALM_EVIDENCE).then_some(own)
    }

    /// The baseline with which requests may move again, now that the throttle has stopped them. `None` while the stable
    /// version is still catching up, or is full by itself.
    pub(super) fn settled(self, pair: Pair<'_>, throttle: Throttle, now: Moment) -> Option<Self> {
        let stopped_at = throttle.changed;
        let waited = now.since(stopped_at);
        let since = pair.stable.users.since(stopped_at.max(now.before(RECENT)));
        let newest = since.newest(|sum, oldest| {
            sum.requests >= MIN_REQUESTS && now.since(oldest.at) >= Millis::new(500)
        });
        if waited < ROUND_TRIP || newest.counts().requests < MIN_REQUESTS && waited < RECENT {
            return None;
        }
        let [loses, is_slow] = self
            .limits(pair)
            .map(|it| it.is_exceeded(newest, CALM_EVIDENCE));
        let is_queued = is_slow
            || self.slow.ratio() < 0.5
                && delayed(newest, pair.stable, pair).ratio() > USUAL_QUANTILE;
        if !loses && !is_queued {
            return Some(self);
        }
        let is_full = loses && since.counts().unserved().hits > since.counts().failed;
        let timeout = if is_queued {
            DRAIN_TIMEOUT
        } else {
            ERROR_TIMEOUT
        };
        if waited < timeout || is_full {
            return None;
        }
        // A quiet version has too few requests for a burst to show its queue before the failover.
        let unmoved = pair
            .stable
            .users
            .since(stopped_at.after(ROUND_TRIP))
            .counts();
        let is_queueing = throttle.is_full() && unmoved.slowness().ratio() > SATURATED_SLOW;
        Some(Self {
            has_queued: self.has_queued || is_queueing,
            ..self.with_counts(since.since(stopped_at.after(ROUND_TRIP)))
        })
    }

    fn with_counts(self, span: Span<'_>) -> Self {
        let counts = span
            .outlier()
            .map_or_else(|| span.counts(), |client| span.without(client));
        Self {
            losses: counts.losses(),
            slow: counts.slowness(),
            latency_us: typical_us(span),
            ..self
        }
    }

    fn limits(self, pair: Pair<'_>) -> [Limit; 2] {
        let limit = |measure, earlier: Count, symptom: Symptom| {
            // A background that has learned a past fault must not hide harm.
            let plausible =
                wilson::upper(earlier.hits, earlier.trials).max(symptom.limit(pair.limits));
            let bar = pair
                .stable
                .background
                .bar(symptom, pair.limits)
                .min(plausible);
            Limit {
                measure,
                ratio: bar.max(TOLERANCE * earlier.ratio()),
                earlier,
            }
        };
        [
            limit(Counts::losses, self.losses, Symptom::Errors),
            limit(Counts::slowness, self.slow, Symptom::Slowness),
        ]
    }
}

impl Limit {
    fn is_exceeded(&self, span: Span<'_>, nats: f64) -> bool {
        let has_risen = || {
            wilson::contrast((self.measure)(&span.counts()).pair(), self.earlier.pair())
                >= nats / 2.0
        };
        span.exceeds(self.measure, self.ratio, nats) && (self.earlier.hits == 0 || has_risen())
    }
}

/// Whether its recent slow requests came in bursts. Long polls and slow endpoints spread them evenly.
pub(super) fn has_queued(stable: &Monitor, until: Moment) -> bool {
    let (recent, _) = stable.users.since(until.before(BURST_WINDOW)).split(until);
    let usual = recent.counts().slowness().ratio();
    recent.buckets.iter().any(|bucket| {
        let (burst, _) = recent.since(bucket.at.before(BURST)).split(bucket.at);
        burst.exceeds(Counts::slowness, usual, BURST_EVIDENCE)
    })
}

/// The delayed requests, if the queue that they have waited in is about to reach the limit.
fn growing_queue(pair: Pair<'_>, now: Moment) -> Option<Count> {
    let second = Millis::from_secs(1);
    let ticks = Vec::from_iter((0..RECENT.get() / second.get()).map(|back| {
        // The edges lie between two ticks, whose times vary a little.
        let end = now
            .after(Millis::new(500))
            .before(second.saturating_mul(back));
        let [mut own, moved] = [&pair.stable.users, pair.moved]
            .map(|it| it.since(end.before(second)).split(end).0.latency());
        own.merge(&moved);
        own
    }));
    let growth = queue::growth(ticks.iter(), 1, MIN_REQUESTS)?;
    let newest = now.before(ROUND_TRIP);
    let delayed = delayed(pair.stable.users.since(newest), pair.stable, pair)
        + delayed(pair.moved.since(newest), pair.own, pair);
    let is_harmful = growth.latency + LOOKAHEAD * growth.rise >= pair.limits.latency.get() as f64;
    (is_harmful && evidence(delayed, 1.0 - USUAL_QUANTILE) >= MIN_EVIDENCE).then_some(delayed)
}

/// The answered requests that took clearly longer than those of this version usually do.
fn delayed(span: Span<'_>, version: &Monitor, pair: Pair<'_>) -> Count {
    let usual_ms = version
        .background
        .latency()
        .quantile(USUAL_QUANTILE)
        .unwrap_or(0.0);
    let latencies = span.latency();
    (
        latencies.above(1000.0 * (usual_ms + pair.limits.latency.get() as f64 / 8.0)),
        latencies.total(),
    )
        .into()
}

/// The geometric mean of the latencies. A wait for a worker raises it, and a few long polls hardly do.
fn typical_us(span: Span<'_>) -> u64 {
    let latencies = span.latency();
    match latencies.total() {
        0 => 0,
        total => (latencies.log_sum() / total as f64).exp() as u64,
    }
}

fn differ(one: Count, other: Count) -> bool {
    wilson::contrast(one.pair(), other.pair()).max(wilson::contrast(other.pair(), one.pair()))
        >= MIN_EVIDENCE / 2.0
}
