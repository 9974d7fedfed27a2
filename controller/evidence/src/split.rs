//! Notices a candidate whose part of the requests is far from its share, because a few units send nearly all of them.
//! That is what a calling service looks like once it has stored ombre's cookie.

use std::collections::BTreeMap;

use ombre_plan::share::Share;
use ombre_release::caveats::SkewedSplit;
use ombre_release::samples::Outcomes;

/// The version that gets too little must have been due this many requests, so that the first seconds raise no alarm.
const MIN_EXPECTED: f64 = 15.0;
/// It is far from its share if it got less than this part of them.
const MAX_RECEIVED: f64 = 1.0 / 3.0;
/// More units than this are users, and not the processes of a caller.
const MAX_UNITS: usize = 8;
/// Older requests are dropped in steps of this many, so that the finding ends after a fix.
const WINDOW: u64 = 4000;

/// The requests that the rollout has decided at its present share.
#[derive(Debug, Default)]
pub struct SplitMonitor {
    share: Share,
    candidate: u64,
    all: u64,
    /// The busiest units, which reports name.
    units: BTreeMap<u32, u64>,
}

impl SplitMonitor {
    pub fn observe(&mut self, share: Share, outcomes: &Outcomes) {
        if self.share != share || self.all >= WINDOW {
            *self = Self {
                share,
                ..Self::default()
            };
        }
        for (rows, is_candidate) in [(&outcomes.candidate, true), (&outcomes.stable, false)] {
            for row in rows.iter().filter(|row| row.decided) {
                let requests = row.count(|_| true);
                self.all += requests;
                if is_candidate {
                    self.candidate += requests;
                }
                if let Some(unit) = row.unit {
                    *self.units.entry(unit).or_default() += requests;
                }
            }
        }
    }

    pub fn skew(&self) -> Option<SkewedSplit> {
        let is_starved = |requests: u64, fraction: f64| {
            let expected = fraction * self.all as f64;
            expected >= MIN_EXPECTED && (requests as f64) < MAX_RECEIVED * expected
        };
        let fraction = self.share.fraction();
        let is_far = is_starved(self.candidate, fraction)
            || is_starved(self.all - self.candidate, 1.0 - fraction);
        let has_few_units =
            self.units.len() <= MAX_UNITS && self.units.values().sum::<u64>() > self.all / 2;
        (is_far && has_few_units).then(|| SkewedSplit {
            share: self.share,
            received: self.candidate as f64 / self.all as f64,
        })
    }
}
