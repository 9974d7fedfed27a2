//! Sampled requests, counted by what their clients got.

use ombre_plan::outcomes::{Ending, Latency};
use serde::{Deserialize, Serialize};

use crate::finding::Count;

/// The answers that are no errors, and yet may mean that a version does not know the request.
const REFUSALS: [Ending; 6] = [
    Ending::Redirect,
    Ending::Unauthorized,
    Ending::Forbidden,
    Ending::NotFound,
    Ending::TooMany,
    Ending::ClientError,
];

/// Requests by what their clients got.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Counts {
    pub(super) requests: u64,
    pub(super) failed: u64,
    /// Those without a result when their client gave up. Long polls end like that at healthy versions too.
    pub(super) hung: u64,
    /// Those that were answered, but above the latency limit.
    pub(super) slow: u64,
    /// In the order of [`REFUSALS`].
    pub(super) refused: [u64; REFUSALS.len()],
}

impl Counts {
    /// One request. `None` if it says nothing about its version.
    pub(super) fn of(ending: Ending, latency: Latency) -> Option<Self> {
        let mut one = Self {
            requests: 1,
            ..Self::default()
        };
        match ending {
            Ending::Misrouted => return None,
            _ if ending.is_unfinished() => one.hung = 1,
            // A retry of the route has hidden the failure from the client.
            _ if ending.is_failure() && ending != Ending::Retried => one.failed = 1,
            _ => {
                one.slow = latency.is_slow.into();
                one.refused = REFUSALS.map(|refusal| (refusal == ending).into());
            }
        }
        Some(one)
    }

    /// The totals of a source that names no clients.
    pub(super) fn of_totals(totals: &crate::samples::Counts) -> Self {
        Self {
            requests: totals.requests,
            failed: totals.errors,
            refused: REFUSALS.map(|refusal| match refusal {
                Ending::ClientError => totals.client_errors,
                _ => 0,
            }),
            ..Self::default()
        }
    }

    pub(super) fn errors(&self) -> Count {
        (self.failed.saturating_add(self.hung), self.requests).into()
    }

    /// What only a full server does to more requests than usual: it lets them time out, or answers 429.
    pub(super) fn unserved(&self) -> Count {
        let [.., too_many, _] = self.refused;
        (self.hung.saturating_add(too_many), self.requests).into()
    }

    /// The errors and the 429s.
    pub(super) fn losses(&self) -> Count {
        self.unserved() + (self.failed, 0).into()
    }

    pub(super) fn failures(&self) -> Count {
        (self.failed, self.requests).into()
    }

    pub(super) fn slowness(&self) -> Count {
        (self.slow, self.requests).into()
    }

    pub(super) fn answered(&self) -> u64 {
        self.requests.saturating_sub(self.errors().hits)
    }

    /// The answers without a 4xx.
    pub(super) fn successes(&self) -> Count {
        let [_redirects, client_errors @ ..] = self.refused;
        let successes = self.answered().saturating_sub(client_errors.iter().sum());
        (successes, self.requests).into()
    }

    /// The requests that went wrong in any way.
    pub(super) fn harm(&self) -> u64 {
        self.errors().hits + self.slow + self.refused.iter().sum::<u64>()
    }

    #[must_use]
    pub(super) fn plus(self, other: &Self) -> Self {
        self.combined(other, u64::saturating_add)
    }

    #[must_use]
    pub(super) fn minus(self, other: &Self) -> Self {
        self.combined(other, u64::saturating_sub)
    }

    #[must_use]
    pub(super) fn halved(self) -> Self {
        self.combined(&self, |count, _| count / 2)
    }

    fn combined(mut self, other: &Self, combine: impl Fn(u64, u64) -> u64) -> Self {
        self.requests = combine(self.requests, other.requests);
        self.failed = combine(self.failed, other.failed);
        self.hung = combine(self.hung, other.hung);
        self.slow = combine(self.slow, other.slow);
        for (own, other) in self.refused.iter_mut().zip(other.refused) {
            *own = combine(*own, other);
        }
        self
    }
}
