//! What gRPC calls count as, by their status. Envoy and every proxy see them as answers with 200.

use ombre_release::samples::Statuses;

use crate::statistics::scrape::ClusterTotals;

/// The calls of one cluster that did not end well.
#[derive(Clone, Copy, Default)]
pub(crate) struct GrpcCalls {
    /// Those that the server failed, as Envoy classifies them: unknown, deadline exceeded, unimplemented, internal,
    /// unavailable, data loss.
    failed: u64,
    /// Those that it refused.
    refused: u64,
    statuses: Statuses,
}

impl GrpcCalls {
    /// Adds calls with this status.
    pub(crate) const fn add(&mut self, status: u8, calls: u64) {
        let kind = match status {
            0 | 1 => return,
            2 | 4 | 12 | 13 | 14 | 15 => {
                self.failed = self.failed.saturating_add(calls);
                return;
            }
            5 => Some(&mut self.statuses.not_found),
            7 => Some(&mut self.statuses.forbidden),
            8 => Some(&mut self.statuses.too_many),
            16 => Some(&mut self.statuses.unauthorized),
            _ => None,
        };
        self.refused = self.refused.saturating_add(calls);
        if let Some(kind) = kind {
            *kind = kind.saturating_add(calls);
        }
    }

    pub(crate) const fn failed(&self) -> u64 {
        self.failed
    }

    /// Counts them among the requests of their cluster.
    pub(crate) fn count_in(self, totals: &mut ClusterTotals) {
        // The maximum, not the sum: a call that Envoy itself answered has both a 5xx and a status. At most the number of
        // requests: other filters may answer calls before a request is made.
        totals.errors = totals.errors.max(self.failed).min(totals.requests);
        totals.client_errors = totals.client_errors.saturating_add(self.refused);
        totals.statuses.merge(&self.statuses);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_count_by_their_status() {
        let mut calls = GrpcCalls::default();
        (0..=17).for_each(|status| calls.add(status, 1));
        let mut totals = ClusterTotals {
            requests: 100,
            errors: 2,
            ..ClusterTotals::default()
        };
        calls.count_in(&mut totals);
        assert_eq!((totals.errors, totals.client_errors), (6, 10));
        let Statuses {
            not_found,
            unauthorized,
            ..
        } = totals.statuses;
        assert_eq!((not_found, unauthorized), (1, 1));
    }
}
