//! Notices a version that cannot carry its share: its queue grows, or it sheds what a step has added.

use ombre_plan::share::Share;

use crate::detect::queue;
use crate::duration::{Millis, Moment};
use crate::finding::Count;
use crate::history::Span;
use crate::machine::Saturation;
use crate::samples::{Ending, Histogram, Row, Sample};
use crate::tick::{Side, Sides};
use crate::wilson;

/// A queue is looked for in spans of one tick, and in longer ones, which show a slight overload.
const SPAN_TICKS: [usize; 2] = [1, 4];
/// Three of the longer spans.
const QUEUE_TICKS: usize = 12;
/// A version that has scaled down completes very few requests.
const MIN_SPAN_REQUESTS: u64 = 3;
/// Once clients give up, no latency shows the queue any more. It is presumed to last this long.
const QUEUE_LIFETIME: Millis = Millis::from_secs(5);
/// A fault that begins later than this after a step is not due to its load.
const ONSET: Millis = Millis::from_secs(45);
/// A step is healthy below this ratio of failed, shed and slow requests. A busy pool has a few of them.
const HEALTHY_RATIO: f64 = 0.08;
const MIN_STEP_REQUESTS: u64 = 10;
/// A full version still completes about as many requests as before. A broken one does not.
const MIN_THROUGHPUT: f64 = 0.8;
/// The evidence that a step has changed a ratio, in nats. It is low, because it only adds advice to a verdict.
const MIN_EVIDENCE: f64 = 4.0;
/// A request has waited for a worker if it took this fraction of the latency limit longer than the previous step's median.
const MIN_DELAY: f64 = 0.025;

/// A slot that lacked room after a step has caught up once it has served this long, and this many requests, as before.
const CAUGHT_UP: (Millis, u64) = (Millis::from_secs(15), 30);
/// It serves as before while this much more of its requests waits for a worker.
const MORE_DELAYED: f64 = 0.15;

#[derive(Debug, Clone, Default)]
pub(crate) struct Capacity {
    queued: Sides<Option<Moment>>,
    /// At the highest share so far.
    step: Step,
    last_healthy: Option<Step>,
    saturation: Option<Saturation>,
    /// Set if its responses became slower with the newest step, though perhaps within the limit.
    slowdown: Option<Saturation>,
    room: Room,
}

/// Whether the candidate's slot has kept up with its newest step, as it does not while an autoscaler lags.
#[derive(Debug, Clone, Default)]
enum Room {
    #[default]
    Enough,
    /// With its newest requests, as far as they have fared like those of the last healthy step.
    Short(Step),
    /// A fault that comes back is not excused again.
    CaughtUp,
}

/// The candidate's requests at one share.
#[derive(Debug, Clone, Default)]
struct Step {
    share: Share,
    since: Moment,
    until: Moment,
    harmed: Count,
    completed: u64,
    latency: Histogram,
}

impl Capacity {
    /// Takes the ticks of the attempt, and the candidate's newest one in detail. Returns whether a queue has just shown.
    pub(super) fn observe(
        &mut self,
        attempt: Sides<Span<'_>>,
        (sample, rows): (&Sample, &[Row]),
        share: Share,
        limit: Millis,
        now: Moment,
    ) -> bool {
        let mut is_new = false;
        for side in Side::BOTH {
            if self.has_growing_queue(attempt, side, limit, now) {
                is_new |= !self.is_queueing(side, now);
                self.queued[side] = Some(now);
            }
        }
        if share > self.step.share {
            if self.step.is_healthy() {
                self.last_healthy = Some(self.step.clone());
            }
            self.step = Step {
                share,
                since: now,
                ..Step::default()
            };
            (self.saturation, self.slowdown, self.room) = (None, None, Room::Enough);
        } else if share == self.step.share {
            self.step.add(sample, rows, now);
            self.saturation = self
                .saturation
                .filter(|_| !self.step.is_healthy())
                .or_else(|| self.find_saturation(now));
            self.slowdown = self.slowdown.or_else(|| self.find_slowdown(limit, now));
        }
        is_new
    }

    /// Call it after [`Self::observe`]. Returns whether the slot has just shown that it has grown to carry its share.
    pub(super) fn has_caught_up(
        &mut self,
        (sample, rows): (&Sample, &[Row]),
        share: Share,
        limit: Millis,
        now: Moment,
    ) -> bool {
        let restarted = || {
            Room::Short(Step {
                since: now,
                ..Step::default()
            })
        };
        match (&mut self.room, &self.last_healthy) {
            (Room::Enough, _) if self.saturation.or(self.slowdown).is_some() => {
                self.room = restarted();
            }
            (Room::Short(recent), Some(healthy)) => {
                recent.add(sample, rows, now);
                if share != self.step.share || !recent.is_like(healthy, limit) {
                    self.room = restarted();
                } else if now.since(recent.since) >= CAUGHT_UP.0
                    && recent.harmed.trials >= CAUGHT_UP.1
                {
                    self.step = Step {
                        share,
                        ..recent.clone()
                    };
                    (self.saturation, self.slowdown, self.room) = (None, None, Room::CaughtUp);
                    return true;
                }
            }
            _ => {}
        }
        false
    }

    pub(crate) fn is_queueing(&self, side: Side, now: Moment) -> bool {
        self.queued[side].is_some_and(|at| now.since(at) < QUEUE_LIFETIME)
    }

    pub(crate) const fn saturation(&self) -> Option<Saturation> {
        self.saturation
    }

    pub(crate) const fn slowdown(&self) -> Option<Saturation> {
        self.slowdown
    }

    /// The candidate's failed, shed and slow requests at its highest share.
    pub(crate) const fn harmed(&self) -> Count {
        self.step.harmed
    }

    /// Whether the stable version has been without users.
    pub(crate) fn has_had_all_users(&self) -> bool {
        self.step.share == Share::FULL
    }

    /// A healthy step shows that the service has no long computations, whose first responses look like a queue too.
    fn has_growing_queue(
        &self,
        attempt: Sides<Span<'_>>,
        side: Side,
        limit: Millis,
        now: Moment,
    ) -> bool {
        // A rollback ends the job, so it needs a longer queue than the end of a trial does.
        let (min_latency, applies) = match side {
            Side::Candidate => (limit.saturating_mul(2), now.since(self.step.since) <= ONSET),
            Side::Stable => (limit, true),
        };
        let latencies = |side: Side| attempt[side].newest(QUEUE_TICKS).latencies();
        let newest = |side: Side| {
            latencies(side)
                .find_map(|it| it.quantile(0.5))
                .unwrap_or(0.0)
        };
        let grows = |ticks| {
            let growth = queue::growth(latencies(side), ticks, MIN_SPAN_REQUESTS);
            growth.is_some_and(|it| it.latency >= min_latency.get() as f64)
        };
        applies
            && self.last_healthy.is_some()
            && latencies(side)
                .next()
                .is_some_and(|it| it.at_or_above(limit.get().saturating_mul(1000)) > 0)
            && newest(side) > 2.0 * newest(side.other())
            && SPAN_TICKS.into_iter().any(grows)
    }

    fn find_saturation(&self, now: Moment) -> Option<Saturation> {
        let healthy = self.last_healthy.as_ref()?;
        let sheds = now.since(self.step.since) <= ONSET
            && self.step.harmed.ratio() >= HEALTHY_RATIO
            && wilson::contrast(self.step.harmed.pair(), healthy.harmed.pair()) >= MIN_EVIDENCE
            && self.step.throughput() >= MIN_THROUGHPUT * healthy.throughput();
        (sheds || self.is_queueing(Side::Candidate, now)).then(|| self.rates(healthy))
    }

    fn find_slowdown(&self, limit: Millis, now: Moment) -> Option<Saturation> {
        let healthy = self
            .last_healthy
            .as_ref()
            .filter(|_| now.since(self.step.since) <= ONSET)?;
        let [now, before] = [&self.step, healthy].map(|it| it.delayed(healthy, limit));
        (wilson::contrast(now?.pair(), before?.pair()) >= MIN_EVIDENCE).then(|| self.rates(healthy))
    }

    fn rates(&self, healthy: &Step) -> Saturation {
        let offered = healthy.throughput() * self.step.share.fraction() / healthy.share.fraction();
        Saturation {
            healthy_rate: healthy.throughput().ceil() as u64,
            failing_rate: offered.ceil() as u64,
        }
    }
}

impl Step {
    fn add(&mut self, sample: &Sample, rows: &[Row], now: Moment) {
        self.until = now;
        if let Sample::Counted(counts) = sample {
            self.latency.merge(&counts.latency);
            let shed = rows
                .iter()
                .map(|row| row.count(|it| it == Ending::TooMany))
                .fold(counts.errors, u64::saturating_add);
            self.harmed = self.harmed
                + (
                    shed.saturating_add(counts.slow).min(counts.requests),
                    counts.requests,
                )
                    .into();
            self.completed = self
                .completed
                .saturating_add(counts.requests.saturating_sub(shed));
        }
    }

    /// Its requests that have waited for a worker, judging by an earlier step.
    fn delayed(&self, healthy: &Self, limit: Millis) -> Option<Count> {
        let delayed_ms = healthy.latency.quantile(0.5)? + MIN_DELAY * limit.get() as f64;
        Some(
            (
                self.latency.above(1000.0 * delayed_ms),
                self.latency.total(),
            )
                .into(),
        )
    }

    fn is_like(&self, healthy: &Self, limit: Millis) -> bool {
        let [own, usual] = [self, healthy].map(|it| it.delayed(healthy, limit).unwrap_or_default());
        self.harmed.ratio() <= 2.0 * healthy.harmed.ratio()
            && (own.trials < CAUGHT_UP.1 || own.ratio() <= usual.ratio() + MORE_DELAYED)
    }

    fn is_healthy(&self) -> bool {
        self.share > Share::ZERO
            && self.harmed.trials >= MIN_STEP_REQUESTS
            && self.harmed.ratio() < HEALTHY_RATIO
    }

    fn throughput(&self) -> f64 {
        self.completed as f64 / self.until.since(self.since).as_secs_f64().max(1.0)
    }
}
