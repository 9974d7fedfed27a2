//! Merges the samples of several Envoys for one tick, and weighs those that are missing.

use ombre_plan::share::Share;

use super::{Counts, Gap, Sample};

/// The samples of one version and tick from several Envoys, in any order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CoverageMerge {
    counts: Counts,
    answered: u64,
    missing: u64,
}

impl CoverageMerge {
    /// Adds the sample of an Envoy whose last known tick had `requests` requests.
    pub fn add(&mut self, sample: &Sample, requests: u64) {
        let envoys = match sample {
            Sample::Unknown(_) => &mut self.missing,
            Sample::Idle | Sample::Counted(_) => &mut self.answered,
        };
        // Every Envoy counts, also one without traffic.
        *envoys = envoys.saturating_add(requests.max(1));
        if let Sample::Counted(counts) = sample {
            self.counts.merge(counts);
        }
    }

    /// The merged sample. It is unknown when the Envoys that answered carry less than half of `coverage` of the
    /// traffic. The traffic of the missing Envoys becomes [`Counts::absent`]: a ramp counts it as failed,
    /// a trip does not count it. So a candidate that fails where it can be seen is failed back, and one that cannot
    /// be seen everywhere takes no further step.
    #[must_use]
    pub fn close(mut self, coverage: Share) -> Sample {
        if self.answered == 0 {
            return Sample::Unknown(Gap::Missing);
        }
        let all = u128::from(self.answered) + u128::from(self.missing);
        if u128::from(self.answered) * 2 * u128::from(Share::FULL.slots())
            < all * u128::from(coverage.slots())
        {
            return Sample::Unknown(Gap::Partial);
        }
        self.counts.absent = self.counts.absent.saturating_add(self.missing);
        Sample::fresh(self.counts)
    }
}
