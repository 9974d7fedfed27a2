//! Requests by what their clients got.

use std::iter::Sum;
use std::ops::Add;

use super::history::{Bucket, Span};
use crate::finding::{Count, Measure};

/// A version hangs if this fraction of its requests gets no timely answer. Long polls are a smaller part.
const HANGING: f64 = 0.9;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Requests {
    pub(crate) all: u64,
    pub(super) failed: u64,
    pub(super) refused: u64,
    pub(super) abandoned: u64,
    /// Answered far too late.
    pub(super) late: u64,
}

impl Requests {
    pub(super) fn of(bucket: &Bucket) -> Self {
        bucket.counts().map_or_else(Self::default, |counts| Self {
            all: counts.requests,
            failed: counts.errors,
            refused: counts.client_errors,
            abandoned: bucket.abandoned,
            late: bucket.late,
        })
    }

    pub(super) fn within(span: Span<'_>) -> Self {
        span.buckets().map(Self::of).sum()
    }

    /// Those that failed, and those without an answer if the version hangs.
    pub(crate) fn lost(self) -> Count {
        match self.missed() {
            missed if missed.ratio() >= HANGING => missed,
            _ => (self.failed, self.all).into(),
        }
    }

    /// Those that were lost or got a 4xx.
    pub(crate) fn harmed(self) -> Count {
        let harmed = self.lost().hits.saturating_add(self.refused);
        (harmed.min(self.all), self.all).into()
    }

    /// What most of the harmed requests have in common.
    pub(crate) fn measure(self) -> Measure {
        match self.lost().hits {
            lost if self.refused > lost => Measure::Refused,
            lost if lost / 2 > self.failed => Measure::Unfinished,
            _ => Measure::Failed,
        }
    }

    /// Whether most of them were answered, but far too late.
    pub(crate) const fn are_late(self) -> bool {
        self.late > self.all / 2
    }

    pub(super) const fn unanswered(self) -> u64 {
        self.abandoned.saturating_add(self.late)
    }

    /// Those that failed or got no timely answer.
    pub(super) fn missed(self) -> Count {
        let missed = self.failed.saturating_add(self.unanswered());
        (missed.min(self.all), self.all).into()
    }
}

impl Add for Requests {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            all: self.all.saturating_add(other.all),
            failed: self.failed.saturating_add(other.failed),
            refused: self.refused.saturating_add(other.refused),
            abandoned: self.abandoned.saturating_add(other.abandoned),
            late: self.late.saturating_add(other.late),
        }
    }
}

impl Sum for Requests {
    fn sum<I: Iterator<Item = Self>>(requests: I) -> Self {
        requests.fold(Self::default(), Add::add)
    }
}
