//! The share at which the stable version was full, and when it is tried again.

use ombre_plan::share::Share;
use serde::{Deserialize, Serialize};

use crate::duration::{Millis, Moment};

/// The first and the longest time from an overload to the next try. One dominant caller makes each try a full overload.
/// The steps from there to all clients take the rest of five minutes.
const REST: [Millis; 2] = [Millis::from_secs(90), Millis::from_secs(240)];
/// A ceiling no longer holds when this multiple of it does no harm.
const OUTGROWN: f64 = 1.3;
/// Nor does it when the other requests have fallen to this fraction, which is more than their usual variation.
const PEAK_OVER: f64 = 0.6;
/// The requests of a version are counted over this time.
pub(super) const LOAD_WINDOW: Millis = Millis::from_secs(10);
/// A latency shows room if it has lasted for this time at one share.
pub(super) const RELIEF_WINDOW: Millis = Millis::from_secs(15);
/// It must be back at this percentage of what it was without moved requests.
const RELIEVED_PERCENT: u64 = 105;
/// The next time, it must fall to this percentage of that. A large pool shows no latency until it is full.
const LOWER_PERCENT: u64 = 97;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ceiling {
    pub(super) share: Share,
    /// The stable version's other requests at that time.
    other_requests: u64,
    /// How often a step has hit it before.
    repeats: usize,
    #[serde(default)]
    hit_at: Moment,
    /// Whether the stable version has shown new room since.
    #[serde(default)]
    pub(super) is_doubted: bool,
    /// The latency that last seemed to show room.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    relief_percent: Option<u64>,
}

/// What else the stable version has to serve.
#[derive(Debug, Clone, Copy)]
pub(super) struct Load {
    /// Its recent requests, without those of this failover.
    pub(super) other_requests: u64,
    /// Whether a candidate has some of them. Its room is only lent, and an overload would count against its build.
    pub(super) has_candidate: bool,
    /// Whether they nearly fill it. Its harm then comes and goes by chance, so a step without any proves little.
    pub(super) is_busy: bool,
}

/// The signs of new room at the stable version.
#[derive(Debug, Clone, Copy)]
pub(super) struct Relief {
    /// The latency of its own users, as a percentage of that without moved requests.
    pub(super) latency_percent: Option<u64>,
    pub(super) sheds_no_more: bool,
}

impl Ceiling {
    pub(super) fn hit(before: Option<Self>, share: Share, load: Load, now: Moment) -> Self {
        Self {
            share,
            other_requests: load.other_requests,
            repeats: before.map_or(0, |it| it.repeats.saturating_add(1)),
            hit_at: now,
            is_doubted: false,
            relief_percent: before.and_then(|it| it.relief_percent),
        }
    }

    /// Doubts it if the stable version shows new room. The present share has been `held` for so long.
    pub(super) fn relieved(mut self, relief: Relief, held: Millis) -> Self {
        let bar = self.relief_percent.map_or(RELIEVED_PERCENT, |it| {
            it.saturating_mul(LOWER_PERCENT) / 100
        });
        let is_quick = relief.latency_percent.is_some_and(|it| it <= bar);
        if is_quick && held >= RELIEF_WINDOW && !self.is_doubted {
            (self.is_doubted, self.relief_percent) = (true, relief.latency_percent);
        }
        self.is_doubted |= relief.sheds_no_more;
        self
    }

    pub(super) fn applies(&self, share: Share, load: Load) -> bool {
        let requests = load.other_requests as f64;
        let is_peak_over =
            requests + 2.0 * requests.sqrt() < PEAK_OVER * self.other_requests as f64;
        let is_outgrown = !load.is_busy && share.fraction() >= OUTGROWN * self.share.fraction();
        load.has_candidate || !(is_peak_over || is_outgrown)
    }

    /// Whether the share has yet to stay below it.
    pub(super) fn rests(&self, now: Moment) -> bool {
        !self.is_doubted && now.since(self.hit_at) < REST[0].doubled(self.repeats).min(REST[1])
    }
}
