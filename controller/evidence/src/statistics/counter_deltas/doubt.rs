//! Requests that totals show neither as good nor as failed. They count as [`Counts::absent`]: they hold a step, and fail
//! nothing back.

use ombre_release::duration::Millis;
use ombre_release::samples::{Counts, Histogram};
use ombre_release::settings::Settings;
use ombre_release::wilson;

/// Fewer requests are not worth a person's attention.
const FEW: f64 = 5.0;
/// The z-score from which the candidate has more unfinished requests than the stable version. It is tested in every tick.
const SURELY: f64 = 4.0;

/// Why the statistics cannot vouch for a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Doubt {
    /// Answers are in no class of statuses.
    Unclassified,
    /// Latencies are in this bucket, which has the limit inside.
    Straddling(Bucket),
    /// More requests end early than at the stable version, and no counter blames the upstream.
    Unfinished,
}

/// The edges of a bucket of latencies. The last one has no upper edge.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Bucket {
    pub lower: Millis,
    pub upper: Option<Millis>,
}

/// The recent requests of one version. The counts fade over `evidence.window`.
#[derive(Clone, Debug, Default)]
pub(super) struct Doubts {
    requests: f64,
    unclassified: f64,
    straddling: f64,
    bucket: Bucket,
    unfinished: f64,
    /// In this tick.
    newly_unfinished: u64,
    exceeds_stable: bool,
}

impl Doubts {
    pub(super) fn begin_tick(&mut self, settings: &Settings) {
        let evidence = &settings.evidence;
        let kept = (-evidence.interval.as_secs_f64() / evidence.window.as_secs_f64()).exp();
        self.requests *= kept;
        self.unclassified *= kept;
        self.straddling *= kept;
        self.unfinished *= kept;
        (self.newly_unfinished, self.exceeds_stable) = (0, false);
    }

    /// Takes the tick of one Envoy, and marks the requests in it that prove nothing.
    pub(super) fn add(
        &mut self,
        counts: &mut Counts,
        unclassified: u64,
        unfinished: u64,
        limit: Millis,
    ) {
        let (bucket, straddling) = straddling(&counts.latency, limit).unwrap_or((self.bucket, 0));
        counts.absent = unclassified.max(straddling);
        self.bucket = bucket;
        self.requests += counts.requests.max(unfinished) as f64;
        self.unclassified += unclassified as f64;
        self.straddling += straddling as f64;
        self.unfinished += unfinished as f64;
        self.newly_unfinished = self.newly_unfinished.saturating_add(unfinished);
    }

    /// The unfinished requests of this tick, if the stable version has clearly fewer. Clients leave and sockets close at
    /// any version, so equal shares prove no fault.
    pub(super) fn compare(&mut self, stable: &Self, settings: &Settings) -> u64 {
        let counts = |it: &Self| (it.unfinished.round() as u64, it.requests.round() as u64);
        let (own, usual) = (counts(self), counts(stable));
        let excess = wilson::ratio(own.0, own.1).zip(wilson::ratio(usual.0, usual.1));
        self.exceeds_stable = self.unfinished >= FEW
            && excess.is_some_and(|(own, usual)| own - usual > settings.limits.errors)
            && wilson::two_proportion_z(own, usual) > SURELY;
        match self.exceeds_stable {
            true => self.newly_unfinished,
            false => 0,
        }
    }

    /// The doubt that concerns enough requests to hold a step.
    pub(super) fn first(&self, settings: &Settings) -> Option<Doubt> {
        let allowed = settings.limits.errors.min(settings.limits.slow) * self.requests;
        let holds = |requests: f64| requests >= FEW && requests > allowed;
        if holds(self.unclassified) {
            Some(Doubt::Unclassified)
        } else if holds(self.straddling) {
            Some(Doubt::Straddling(self.bucket))
        } else {
            self.exceeds_stable.then_some(Doubt::Unfinished)
        }
    }
}

/// The bucket that has the limit inside, with its requests.
fn straddling(latency: &Histogram, limit: Millis) -> Option<(Bucket, u64)> {
    let limit = limit.get().saturating_mul(1000);
    let mut bins = Vec::from(latency.clone()).into_iter();
    bins.find_map(|((lower, width), count)| {
        // Without a width it is the bucket above all edges, or the bin of exactly 0 ms.
        let upper = (width > 0 || lower == 0).then(|| lower.saturating_add(width));
        let bucket = Bucket {
            lower: Millis::new(lower / 1000),
            upper: upper.map(|upper| Millis::new(upper.div_ceil(1000))),
        };
        (lower < limit && upper.is_none_or(|upper| limit < upper)).then_some((bucket, count))
    })
}
