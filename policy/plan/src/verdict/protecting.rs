//! Applies a [`Passage`] to a decided request.

use super::{Edit, Reason, Routed};
use crate::outcomes::is_hashed_asset;
use crate::protection::{Passage, Protection, composite_name};
use crate::request::Field;

/// The statuses that count as server errors, as far as Envoy can retry them.
const GRPC_FAILURES: &[u8] = b"unavailable,internal,deadline-exceeded";

impl Routed<'_> {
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
        self.server_mut().protect_alone(can_rescue, admit)
    }

    fn protect_alone(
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
            Passage::Stable if can_rescue && self.choice.is_split => {
                self.file_cluster = self.file_cluster(protection);
                return self.passage;
            }
            passage => return Some(passage),
        };
        (self.choice.version, self.choice.serving) = (protection.stable, stable);
        self.passage
    }

    /// A CDN or a second host name asks for the candidate's hashed files without its users' cookies. Slots take both
    /// roles, so Envoy has their composite cluster for this direction too.
    #[inline(never)]
    fn file_cluster(&self, protection: &Protection) -> Option<String> {
        let (stable, candidate) = (protection.stable, protection.candidate);
        let may_fetch = protection.rescue.is_some()
            && is_hashed_asset(self.request.path)
            && matches!(self.request.first(Field::Method), b"GET" | b"HEAD")
            && self.plan.roles(self.route.service)?.spare == Some(candidate)
            && !self.choice.admission.kept.has(candidate)
            && self.route.rewrite_for(candidate) == self.route.rewrite_for(stable)
            && !self.request.sets_retries();
        let (first, second) = (self.choice.serving, self.service.version(candidate)?);
        (may_fetch && first.cluster != second.cluster)
            .then(|| composite_name(&first.cluster, &second.cluster))
    }

    /// Asks the router for a second attempt, and returns the cluster. The router removes these headers.
    pub(super) fn write_rescue(&self, edit: &mut dyn FnMut(Edit<'_>)) -> Option<&str> {
        if let Some(cluster) = &self.file_cluster {
            edit(Edit::Set("x-envoy-max-retries", b"1"));
            edit(Edit::Set("x-envoy-retry-on", b"retriable-status-codes"));
            edit(Edit::Set("x-envoy-retriable-status-codes", b"404"));
            return Some(cluster);
        }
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
        if self.request.is_sign_in_callback() {
            edit(Edit::Set(
                "x-envoy-retry-on",
                b"connect-failure,refused-stream",
            ));
        } else if rescue.not_found || is_hashed_asset(self.request.path) {
            // A second tab moves the first one's pin too.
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
