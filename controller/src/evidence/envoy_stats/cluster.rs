//! The statistics of one cluster while they are read. They come in any order.

use super::grpc::GrpcCalls;
use super::{ACTIVE, BEGUN, CLIENT_ERRORS, ERRORS, REQUESTS};
use crate::evidence::scrape::ClusterTotals;

#[derive(Default)]
pub(super) struct ClusterReader {
    /// `None` until a statistic shows that the Envoy has this cluster.
    pub(super) totals: Option<ClusterTotals>,
    /// The gRPC calls that did not end well.
    pub(super) calls: Option<GrpcCalls>,
    /// Whether it has a histogram of latencies, be it empty.
    pub(super) is_timed: bool,
    attempts_begun: u64,
    attempts_active: u64,
}

impl ClusterReader {
    /// Where the counter with this name is kept, if it matters.
    pub(super) fn counter(&mut self, name: &str) -> Option<&mut u64> {
        let totals = match name {
            BEGUN => return Some(&mut self.attempts_begun),
            ACTIVE => return Some(&mut self.attempts_active),
            _ => self.totals.get_or_insert_default(),
        };
        Some(match name {
            REQUESTS => &mut totals.requests,
            ERRORS => &mut totals.errors,
            CLIENT_ERRORS => &mut totals.client_errors,
            "upstream_rq_3xx" => &mut totals.statuses.redirects,
            "upstream_rq_304" => &mut totals.statuses.not_modified,
            "upstream_rq_401" => &mut totals.statuses.unauthorized,
            "upstream_rq_403" => &mut totals.statuses.forbidden,
            "upstream_rq_404" => &mut totals.statuses.not_found,
            "upstream_rq_429" => &mut totals.statuses.too_many,
            _ => return None,
        })
    }

    /// An attempt that Envoy repeats counts as a request that failed.
    pub(super) fn add_retries(&mut self, retries: u64) {
        let totals = self.totals.get_or_insert_default();
        totals.requests = totals.requests.saturating_add(retries);
        totals.errors = totals.errors.saturating_add(retries);
    }

    /// Whether it has good answers and no histogram.
    pub(super) fn lacks_latencies(&self) -> bool {
        let totals = self.totals.as_ref().filter(|_| !self.is_timed);
        totals.is_some_and(|it| it.requests > it.errors.saturating_add(it.client_errors))
    }

    pub(super) fn has_more_errors_than_requests(&self) -> bool {
        let totals = self.totals.as_ref();
        totals.is_some_and(|it| it.errors > it.requests)
    }

    /// `None` when the Envoy lacks the cluster.
    pub(super) fn finish(self) -> Option<ClusterTotals> {
        let mut totals = self.totals?;
        if let Some(calls) = self.calls {
            calls.count_in(&mut totals);
        }
        let ended = self.attempts_begun.saturating_sub(self.attempts_active);
        totals.abandoned = ended.saturating_sub(totals.requests);
        Some(totals)
    }
}
