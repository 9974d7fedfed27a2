//! Whether a group fails or is slow for its users more often than a reference group.
//! The test runs every second for weeks and may stop a group, so it needs a large difference, spread
//! over many users, that still persists. Its thresholds come from simulation, not from a theorem.

mod recent;
mod sample;

pub use recent::{BUCKETS, Cell, HALF_LIVES_MS, Recent, STALE_MS};
pub use sample::OUTLIER_BUCKETS;
use sample::{Bucket, Sample};

/// The standard errors by which a harmful rate exceeds the reference's.
pub const HARM_Z_SCORE: f64 = 5.0;
/// The factor by which a harmful rate exceeds the reference's.
pub const MIN_HARM_RATIO: f64 = 2.0;
/// The difference by which a harmful error rate exceeds the reference's.
pub const MIN_ERROR_EXCESS: f64 = 0.01;
/// The difference by which a harmful rate of slow requests exceeds the reference's.
pub const MIN_SLOW_EXCESS: f64 = 0.05;
/// The decayed requests that each group needs in a window, outliers aside.
pub const MIN_REQUESTS: f64 = 20.0;

/// The bad requests that a shorter window must expect before their absence shows a recovery. It is
/// low enough that a finding in one window can always be withdrawn by the next shorter one.
const MIN_EXPECTED_BAD: f64 = 2.0;
/// The requests of both groups below which their ratio is noise.
const MIN_MIX_REQUESTS: f64 = 10.0;

/// How a group harms its users.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Symptom {
    /// Failed requests, as a share of all requests.
    Errors,
    /// Slow requests, as a share of those that did not fail.
    Latency,
}

/// A finding. The rates are those of the shortest window that proves it, without the busiest buckets.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Harm {
    /// What is worse. Errors take precedence.
    pub symptom: Symptom,
    /// The group's rate, from 0 to 1.
    pub rate: f64,
    /// The reference's rate, from 0 to 1.
    pub reference_rate: f64,
}

/// Both groups in one window.
struct Contrast {
    symptom: Symptom,
    group: Sample,
    reference: Sample,
    /// The highest rate of the group that trouble in both groups would explain.
    baseline: f64,
}

/// Whether `group` is clearly worse than `reference` at `now_ms`.
pub fn harm(group: &Recent, reference: &Recent, now_ms: u64) -> Option<Harm> {
    let times = [group.latest_ms(), reference.latest_ms()];
    if times
        .iter()
        .any(|at_ms| now_ms.saturating_sub(*at_ms) > STALE_MS)
    {
        return None;
    }
    // Judging as of the latest report keeps the result steady between reports.
    let latest_ms = times.into_iter().max()?;
    let (group, reference) = (group.at(latest_ms), reference.at(latest_ms));
    [Symptom::Errors, Symptom::Latency]
        .into_iter()
        .find_map(|symptom| find(symptom, &group, &reference))
}

fn find(symptom: Symptom, group: &Recent, reference: &Recent) -> Option<Harm> {
    let mut shorter: Vec<Contrast> = Vec::new();
    for (window, (ours, theirs)) in group.windows().iter().zip(reference.windows()).enumerate() {
        let contrast = Contrast::new(symptom, ours, theirs, drift(group, reference, window));
        let rate = contrast.group.rate();
        if contrast.proves_harm() && !shorter.iter().any(|newer| newer.has_recovered_from(rate)) {
            return Some(Harm {
                symptom,
                rate,
                reference_rate: contrast.reference.rate(),
            });
        }
        shorter.push(contrast);
    }
    None
}

/// The factor by which the group's traffic, relative to the reference's, has been above its average in a
/// window. An outage of both groups at such a time raises the group's rate by that factor more.
fn drift(group: &Recent, reference: &Recent, window: usize) -> f64 {
    let volumes = group.volumes().into_iter().zip(reference.volumes());
    let mixes = volumes
        .map(|(ours, theirs)| (ours + theirs >= MIN_MIX_REQUESTS).then(|| ours / (theirs + 1.0)));
    let own = mixes.clone().nth(window + 1).flatten();
    // Shorter windows show a rise of the group's share, and the next longer one shows a fall.
    let peak = mixes.take(window + 3).flatten().fold(0.0, f64::max);
    own.filter(|own| own.is_normal())
        .map_or(1.0, |own| peak / own)
}

impl Symptom {
    fn bucket(self, cell: Cell) -> Bucket {
        let (requests, bad) = match self {
            Self::Errors => (cell.requests, cell.failed),
            Self::Latency => ((cell.requests - cell.failed).max(0.0), cell.slow),
        };
        Bucket {
            requests,
            bad: bad.min(requests),
        }
    }

    fn matters(self, rate: f64, baseline: f64) -> bool {
        let min_excess = match self {
            Self::Errors => MIN_ERROR_EXCESS,
            Self::Latency => MIN_SLOW_EXCESS,
        };
        rate >= baseline + min_excess && rate >= baseline * MIN_HARM_RATIO
    }
}

impl Contrast {
    fn new(
        symptom: Symptom,
        group: &[Cell; BUCKETS],
        reference: &[Cell; BUCKETS],
        drift: f64,
    ) -> Self {
        let [group, reference] =
            [group, reference].map(|cells| Sample::new(cells.map(|cell| symptom.bucket(cell))));
        let baseline = (reference.rate() * drift).min(1.0);
        Self {
            symptom,
            group,
            reference,
            baseline,
        }
    }

    fn proves_harm(&self) -> bool {
        let (group, reference) = (self.group.without_worst(self.baseline), &self.reference);
        let (ours, theirs, rate) = (group.requests(), reference.requests(), group.rate());
        if ours.min(theirs) < MIN_REQUESTS || !self.symptom.matters(rate, self.baseline) {
            return false;
        }
        // A reference with few users may have missed the affected ones, so it borrows the group's spread.
        let borrowed = group.variance(rate) * ours / theirs;
        let clustered =
            group.variance(self.baseline) + reference.variance(reference.rate()).max(borrowed);
        // Decayed counts understate the sample size, so this floor errs on the safe side.
        let pooled = (group.bad() + reference.bad()) / (ours + theirs);
        let binomial = pooled * (1.0 - pooled) * (1.0 / ours + 1.0 / theirs);
        rate - self.baseline >= HARM_Z_SCORE * clustered.max(binomial).sqrt()
    }

    fn has_recovered_from(&self, rate: f64) -> bool {
        let now = self.group.rate();
        self.group.requests() * rate >= MIN_EXPECTED_BAD
            && (now < rate / 2.0 || !self.symptom.matters(now, self.baseline))
    }
}
