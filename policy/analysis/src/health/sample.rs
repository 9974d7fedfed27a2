//! One symptom's rate in one window. Requests cluster by user, so the buckets are the observations.

use super::recent::BUCKETS;

/// How many of a group's busiest buckets are ignored, and then how many of the suspect group's worst.
/// This many bots or heavy users can neither cause a finding nor dilute a rate.
pub const OUTLIER_BUCKETS: usize = 3;

#[derive(Clone, Copy)]
pub(super) struct Bucket {
    pub(super) requests: f64,
    pub(super) bad: f64,
}

#[derive(Clone)]
pub(super) struct Sample(Vec<Bucket>);

impl Sample {
    /// Drops the busiest buckets.
    pub(super) fn new(buckets: [Bucket; BUCKETS]) -> Self {
        Self(buckets.to_vec()).without_top(|bucket| bucket.requests)
    }

    /// Drops the buckets with the most bad requests beyond what `rate` explains.
    pub(super) fn without_worst(&self, rate: f64) -> Self {
        self.clone().without_top(|bucket| bucket.excess(rate))
    }

    pub(super) fn requests(&self) -> f64 {
        self.0.iter().map(|bucket| bucket.requests).sum()
    }

    pub(super) fn bad(&self) -> f64 {
        self.0.iter().map(|bucket| bucket.bad).sum()
    }

    pub(super) fn rate(&self) -> f64 {
        self.bad() / self.requests().max(f64::MIN_POSITIVE)
    }

    /// The between-bucket variance of the sample's rate if the true rate is `rate`.
    pub(super) fn variance(&self, rate: f64) -> f64 {
        let count = self.0.len() as f64;
        let excesses = self.0.iter().map(|bucket| bucket.excess(rate));
        let mean = excesses.clone().sum::<f64>() / count;
        let squares: f64 = excesses.map(|excess| (excess - mean).powi(2)).sum();
        squares * count / (count - 1.0) / self.requests().powi(2)
    }

    fn without_top(mut self, key: impl Fn(&Bucket) -> f64) -> Self {
        let kept = self.0.len() - OUTLIER_BUCKETS;
        self.0
            .select_nth_unstable_by(kept, |a, b| key(a).total_cmp(&key(b)));
        self.0.truncate(kept);
        self
    }
}

impl Bucket {
    fn excess(&self, rate: f64) -> f64 {
        self.bad - rate * self.requests
    }
}
