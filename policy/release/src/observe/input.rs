//! The input of one tick. `ombre record` writes it line by line, `ombre simulate` reads it.

use std::collections::{BTreeMap, BTreeSet};

use ombre_plan::outcomes::SampledBody;
use ombre_plan::share::Share;
use serde::{Deserialize, Serialize};

use crate::duration::Millis;
use crate::guardrail::Reading;
use crate::machine::{HostStatus, Jitter, Outside};
use crate::samples::{Details, Outcomes, Row, Sample};

/// Everything that the fleet learns in one tick.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tick {
    /// By service, what both versions of its release did.
    #[serde(default)]
    pub releases: BTreeMap<String, ReleaseSamples>,
    /// By service, the details of those requests that filters counted.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub outcomes: BTreeMap<String, Outcomes>,
    /// By service, the requests of some users once more. Their routes are [labels](ombre_plan::outcomes::SampleLabel).
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub sampled: BTreeMap<String, Outcomes>,
    /// By service, the other client errors among those. Their routes are [labels](ombre_plan::outcomes::StatusLabel).
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub statuses: BTreeMap<String, Outcomes>,
    /// The sampled responses and streams that filters have reported since the last tick or early look.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub bodies: Vec<SampledBody>,
    /// By service, the versions that have a long-lived stream open.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub streaming: BTreeMap<String, BTreeSet<String>>,
    /// By service, a caller that has begun to fail since its candidate got users.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub failing_callers: BTreeMap<String, String>,
    /// By service, what else filters reported of those requests.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub details: BTreeMap<String, Details>,
    /// By service, the requests that a test sent to the stable version instead of the candidate. They are in no total.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub diverted: BTreeMap<String, Vec<Row>>,
    /// The rows of services that statistics judge. These requests only show how Envoy routes.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unjudged: BTreeMap<String, Outcomes>,
    /// By service, the requests that Envoy routed to a cluster of no version. Only the unreachable ones, whose cluster Envoy
    /// lacks, are also in the totals.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub elsewhere: BTreeMap<String, Outcomes>,
    /// By service, what is known of the hosts of its candidate.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub hosts: BTreeMap<String, HostStatus>,
    /// By service, the largest share for which a candidate that ombre scales has ready pods.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub capacities: BTreeMap<String, Share>,
    /// By service, what the pods of such a candidate are ready for.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub pods: BTreeMap<String, PodState>,
    /// By cluster, for each cluster that has a breaker.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub clusters: BTreeMap<String, Sample>,
    /// The span that each sample of a cluster covers.
    #[serde(default = "second")]
    pub interval: Millis,
    /// The share of the Envoys that run the newest decision, for releases that wait for a quorum.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub confirmed: BTreeMap<String, Share>,
    /// How many Envoys serve whose counters are not read.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unseen: usize,
    /// What guardrails measured since the last tick, by service and name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub guardrails: BTreeMap<String, BTreeMap<String, Reading>>,
    /// What is known from elsewhere.
    #[serde(default, skip_serializing_if = "is_default")]
    pub outside: Outside,
    /// Randomness, 0 to 1.
    #[serde(default)]
    pub jitter: f64,
    /// Whether the samples were taken between two ticks, and cover only the time since the last tick.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub early: bool,
}

/// A state of a workload's pods that a trial waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PodState {
    /// The candidate's pods that the running trial gives up have ended.
    Lowered,
    /// The stable pods run the promoted build, and wait for its users.
    Replaced,
}

/// What both versions of a release did.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReleaseSamples {
    /// The candidate.
    pub candidate: Sample,
    /// The stable version.
    pub stable: Sample,
    /// What both did on each critical route. These requests are also in the two samples above.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub critical: BTreeMap<String, RouteSamples>,
}

/// What both versions of a release did on one route.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RouteSamples {
    /// The candidate.
    pub candidate: Sample,
    /// The stable version.
    pub stable: Sample,
}

impl Tick {
    pub(crate) fn jitter(&self) -> Jitter {
        Jitter::new(self.jitter)
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

const fn second() -> Millis {
    Millis::from_secs(1)
}
