//! Applies a [`Passage`] to a decided request.

use super::{Edit, Reason, Routed};
use crate::outcomes::is_chunk;
use crate::protection::{Passage, Protection};

/// The statuses that count as server errors, as far as Envoy can retry them.
const GRPC_FAILURES: &[u8] = b"unavailable,internal,deadline-exceeded";

impl<'a> Routed<'a> {
    /// Whether its service took it by the cluster of Envoy's route.
    pub const fn is_bound(&self) -> bool {
        self.is_bound
    }

    /// Lets `admit` choose the passage, if the request is protected. `can_rescue`: Envoy can route it to a composite cluster.
    pub fn protect(
        &mut self,
        can_rescue: bool,
        admit: impl FnOnce(&Protection, Passage) -> Option<Passage>,
    ) -> Option<Passage> {
        let allowed = match self.choice.allowed? {
            Passage::Rescuable if !can_rescue => Passage::Candidate,
            allowed => allowed,
        };
        let protection = self.plan.counting.protection(self.route.service)?;
        let stable = self.service.version(protection.stable)?;
        self.passage = admit(protection, allowed);
        self.choice.reason = match self.passage? {
            Passage::ShortCircuited => Reason::Breaker,
            Passage::Scout => Reason::Diverted,
            passage => return Some(passage),
        };
        (self.choice.version, self.choice.serving) = (protection.stable, stable);
        self.passage
    }

    /// Asks the router for a second attempt, and returns the cluster. The router removes these headers.
    pub(super) fn write_rescue(&self, edit: &mut dyn FnMut(Edit<'_>)) -> Option<&'a str> {
        self.passage
            .filter(|passage| *passage == Passage::Rescuable)?;
        let (cluster, rescue) = self
            .plan
            .counting
            .protection(self.route.service)?
            .rescue
            .as_ref()?;
        // The route's `num_retries` is for its own conditions.
        edit(Edit::Set("x-envoy-max-retries", b"1"));
        // A second tab moves the first one's pin too.
        if rescue.not_found || is_chunk(self.request.path) {
            edit(Edit::Set("x-envoy-retry-on", b"5xx,retriable-status-codes"));
            edit(Edit::Set("x-envoy-retriable-status-codes", b"404"));
        } else {
            edit(Edit::Set("x-envoy-retry-on", b"5xx"));
        }
        let kind = self.request.headers.single(b"content-type").value();
        if kind.is_some_and(|kind| kind.starts_with(b"application/grpc")) {
            edit(Edit::Set("x-envoy-retry-grpc-on", GRPC_FAILURES));
        }
        Some(cluster)
    }
}
