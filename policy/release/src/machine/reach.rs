//! Whether requests can reach a candidate: what is reported of its hosts, and what a release keeps of that.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::duration::Moment;

/// What is known of the hosts of a candidate without sending it a request, the best news first.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum HostStatus {
    /// Every Envoy has a host that it considers healthy. Without health checks that host may still be down.
    Available,
    /// The cluster of some Envoy has no healthy host.
    NoHealthyHost,
    /// Some Envoy does not have the cluster.
    NoCluster,
    /// The policy marks every endpoint of the cluster as draining or unhealthy.
    NoEndpoint,
}

/// What the newest tick showed of the candidate's hosts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct HostEvidence {
    /// `None` when nothing is known.
    pub status: Option<HostStatus>,
    /// Whether a request has reached a host.
    pub is_reached: bool,
    /// What its recent failures come from.
    pub blame: Blame,
}

/// What the failures of a candidate come from.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Blame {
    /// The version itself, as far as is known.
    #[default]
    Version,
    /// Nearly all of the failed requests reached no host.
    Unreachable,
    /// Envoy sent its requests to another cluster.
    Routing,
}

/// Whether Envoy routes a candidate's requests to it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Routing {
    /// It does, as far as is known.
    #[default]
    Follows,
    /// Filters have reported requests that went to another cluster.
    Misrouted,
    /// No filter reports, and by Envoy's statistics the candidate gets none of the requests that its share should bring.
    Silent,
}

/// The strongest sign of life of a candidate so far.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Contact {
    /// None.
    Unseen,
    /// Envoys have listed a healthy host.
    Listed,
    /// A request has reached a host. A release that was stored without this note is taken to be that far.
    #[default]
    Reached,
}

/// A candidate that is known to have no host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MissingHosts {
    /// What it lacks. Never [`HostStatus::Available`].
    pub status: HostStatus,
    /// Since when.
    pub since: Moment,
}

/// What a release keeps about the hosts of its candidate.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Reach {
    /// How far it has come.
    pub contact: Contact,
    /// Set until a host is reported: neither a gap in the statistics nor a restart sends users there.
    pub missing: Option<MissingHosts>,
    /// What the fail-back under way, or else the last one, came from.
    pub blame: Blame,
    /// Fail-backs of the last day that came from unreachable hosts or from Envoy's routing. They lengthen cool-downs, and
    /// lock nothing.
    pub fail_backs: Vec<Moment>,
    /// Kept until requests reach the candidate: neither a fail-back nor a restart lets it be promoted.
    pub routing: Routing,
}

impl HostStatus {
    /// Whether requests for the candidate would get 503.
    #[must_use]
    pub fn is_missing(self) -> bool {
        self != Self::Available
    }
}

impl Reach {
    /// Whether the last fail-back says nothing about the version, because no request has ever reached it.
    #[must_use]
    pub fn was_never_up(&self) -> bool {
        self.blame == Blame::Unreachable && self.contact != Contact::Reached
    }

    /// Takes over what is known of the hosts, unless it is that they are back.
    pub(crate) fn note(&mut self, status: Option<HostStatus>, now: Moment) {
        if let Some(status) = status.filter(|status| status.is_missing()) {
            let since = self.missing.map_or(now, |missing| missing.since);
            self.missing = Some(MissingHosts { status, since });
        }
    }

    pub(super) fn is_default(&self) -> bool {
        *self == Self::default()
    }
}
