//! Finds out whether Envoy sent a request to the version that the filter chose.

use ombre_plan::outcomes::CountedRequest;
use ombre_plan::routing::BACKEND_HEADER;

use super::ending::{Destination, Head};
use crate::host::{Exchange, ExchangeNumber, ExchangeText};
use crate::mark::{self, MarkedRule};

/// Where the filter reads the cluster that served a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterNaming {
    /// Envoy's clusters have the names that the policy uses.
    Envoy,
    /// They have other names, such as one for each route. Routes give the policy's name in [`BACKEND_HEADER`], or in
    /// Envoy Gateway by their mark.
    BackendHeader,
}

impl ClusterNaming {
    /// `head` is that of the response, if there is one.
    pub(super) fn destination(
        self,
        host: &impl Exchange,
        request: &CountedRequest,
        head: Option<Head>,
        buffer: &mut Vec<u8>,
    ) -> Destination {
        if let Some(composite) = request.rescue_cluster() {
            host.text(ExchangeText::Cluster, buffer);
            let attempts = host.number(ExchangeNumber::Attempts);
            if attempts > 0 && request.is_served_by(buffer) == Some(true) {
                let is_retried = attempts > 1;
                return Destination::Unrescued { is_retried };
            }
            return Destination::of_rescuable(buffer == composite.as_bytes(), attempts, || {
                host.number(ExchangeNumber::ResponseFlags)
            });
        }
        let is_chosen = match (self, head) {
            // Saves a host call. Only a later filter could have moved it, and a failure is still checked.
            (Self::Envoy, Some(head)) if request.keeps_cluster && head.status.is_success() => {
                Some(true)
            }
            (Self::Envoy, _) => {
                host.text(ExchangeText::Cluster, buffer);
                request.is_served_by(buffer)
            }
            // Other requests show a missing twin, and only these show a version that hangs.
            (Self::BackendHeader, None) => Some(true),
            (Self::BackendHeader, Some(_)) => {
                host.text(ExchangeText::Header(BACKEND_HEADER), buffer);
                if buffer.is_empty() {
                    marked_cluster(host, buffer);
                }
                // A route that was added without twins has no header either.
                let is_unnamed = buffer.is_empty();
                request.is_served_by(buffer).or(is_unnamed.then_some(false))
            }
        };
        match (is_chosen, host.number(ExchangeNumber::Attempts)) {
            (Some(true), 0)
                if self == Self::BackendHeader && has_no_backend(host, head, buffer) =>
            {
                Destination::NoBackend
            }
            (_, 0) => Destination::Nowhere,
            (None, _) => Destination::Elsewhere,
            (Some(false), _) => Destination::OtherVersion,
            (Some(true), 1) => Destination::Chosen,
            (Some(true), _) => Destination::Retried,
        }
    }
}

fn marked_cluster(host: &impl Exchange, buffer: &mut Vec<u8>) {
    let mut metadata = Vec::new();
    host.final_route_property(mark::OF_GATEWAY, &mut metadata);
    if let Some(rule) = MarkedRule::read(&metadata) {
        rule.write_cluster(buffer);
    }
}

/// Envoy Gateway gives a rule without endpoints a direct response in place of its cluster. A denial by another filter has
/// the route's header too, but that route has a cluster.
fn has_no_backend(host: &impl Exchange, head: Option<Head>, buffer: &mut Vec<u8>) -> bool {
    host.text(ExchangeText::Cluster, buffer);
    buffer.is_empty() && head.is_some_and(|head| head.status.is_failure())
}
