//! Where the release of a workload stands. It is an annotation of the candidate Deployment, so it changes atomically with
//! the candidate's template, outlives the Release, and can be edited only by those who may edit Deployments.

use std::collections::BTreeSet;

use ombre_plan::share::Share;
use serde::{Deserialize, Serialize};

use crate::json::Labels;
use crate::track::{Build, Track};

/// The annotation.
pub(crate) const RECORD: &str = "ombre.dev/state";

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Record {
    /// The name of the Release.
    pub(crate) release: String,
    /// What the user's Deployment may run. `None` if it was already paused with another template.
    pub(crate) stable: Option<Template>,
    pub(crate) stage: Stage,
    /// How often this template has started over after it lost its pods.
    #[serde(default)]
    pub(crate) restarts: u8,
}

/// What is kept of a pod template.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Template {
    pub(crate) revision: String,
    pub(crate) image: String,
    pub(crate) labels: Labels,
    /// As `ConfigMap/NAME` or `Secret/NAME`.
    pub(crate) configs: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Stage {
    /// There is no candidate, though its pods may be draining.
    Idle,
    /// Its first pods are starting.
    Starting(Build),
    /// The release loop decides its share.
    Releasing(Canary),
    /// It has all users, and the user's Deployment rolls to its template.
    Promoting(Canary),
    /// Its template stays out.
    Failed(Build, Failure),
    /// The Release is deleted. The record only keeps its routes in ombre's gateway.
    Left,
}

/// A candidate that may have users.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Canary {
    pub(crate) build: Build,
    /// The revision of the candidate Deployment's own template, as the API server has stored it.
    pub(crate) pods: String,
    /// The share that it is sized for. It never falls, because a test or a probe gives a share back at once.
    pub(crate) size: Share,
}

/// Why something cannot go on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Failure {
    /// One word in CamelCase.
    pub(crate) reason: String,
    pub(crate) message: String,
}

impl Record {
    pub(crate) fn parse(annotation: &str) -> Option<Self> {
        serde_json::from_str(annotation).ok()
    }

    /// What the policy of a Release follows.
    pub(crate) fn track(&self, release: &str) -> Track {
        let canary = self.stage.canary().filter(|_| self.release == release);
        canary.map_or_else(Track::default, |canary| {
            Track::Releasing(canary.build.clone())
        })
    }
}

impl Stage {
    pub(crate) const fn canary(&self) -> Option<&Canary> {
        match self {
            Self::Releasing(canary) | Self::Promoting(canary) => Some(canary),
            _ => None,
        }
    }
}

impl Failure {
    pub(crate) fn new(reason: &str, message: impl Into<String>) -> Self {
        Self {
            reason: reason.to_owned(),
            message: message.into(),
        }
    }
}
