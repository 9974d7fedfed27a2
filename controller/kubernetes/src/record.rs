//! Where the release of a workload stands. It is an annotation of the candidate Deployment, so it changes atomically with
//! the candidate's template, outlives the Release, and can be edited only by those who may edit Deployments.

use std::collections::BTreeSet;

use ombre_plan::share::Share;
use serde::{Deserialize, Serialize};

use crate::declaration::Declaration;
use crate::json::Labels;
use crate::track::{Build, Track};

/// The annotation.
pub(crate) const RECORD: &str = "ombre.dev/state";
/// How many failed templates are remembered.
pub(crate) const MAX_FAILED: usize = 10;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Record {
    /// The name of the Release.
    pub(crate) release: String,
    /// What the user's Deployment may run. `None` if it was already paused with another template.
    pub(crate) stable: Option<Template>,
    /// The `build_id` of that template. A new one ends a failover, and a promoted build keeps its open pages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) stable_build: Option<String>,
    pub(crate) stage: Stage,
    /// How often this template has started over after it lost its pods.
    #[serde(default)]
    pub(crate) restarts: u8,
    /// The revision that was stable before, which rolls without a canary. `None` after going back to it.
    pub(crate) previous: Option<String>,
    /// The revisions that have failed and were replaced, oldest first.
    #[serde(default)]
    pub(crate) failed: Vec<(String, Failure)>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) urgent: Option<Urgency>,
}

/// A value of the user's annotation, and the template that it came with. It stays in Git, but hurries no later template.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Urgency {
    pub(crate) reason: String,
    pub(crate) revision: String,
}

/// What is kept of a pod template.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Template {
    pub(crate) revision: String,
    pub(crate) image: String,
    pub(crate) labels: Labels,
    /// As `ConfigMap/NAME` or `Secret/NAME`.
    pub(crate) configs: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "Declaration::is_empty")]
    pub(crate) declaration: Declaration,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Stage {
    /// There is no candidate, though its pods may be draining.
    #[default]
    Idle,
    /// Its first pods are starting.
    Starting(Build),
    /// The release loop decides its share.
    Releasing(Canary),
    /// A trial has taken its pods, and none is back yet.
    Suspended(Canary),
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
    /// The share that it is sized for. Only a trial of the pods lowers it, because others give a share back at once.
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

    pub(crate) fn is_stable(&self, revision: &str) -> bool {
        self.stable
            .as_ref()
            .is_some_and(|it| it.revision == revision)
    }

    pub(crate) fn is_urgent(&self, revision: &str) -> bool {
        self.urgent
            .as_ref()
            .is_some_and(|it| it.revision == revision)
    }

    /// Makes a template the stable one. A template that is left by going back needs a canary again.
    pub(crate) fn accept(&mut self, template: Template) {
        self.forget(&template.revision);
        if !self.is_stable(&template.revision) {
            let promoted = self.stage.canary().map(|it| &it.build);
            let promoted = promoted.filter(|it| it.revision == template.revision);
            self.stable_build = Some(promoted.map_or_else(|| template.revision.clone(), Build::id));
        }
        if self.previous.as_ref() == Some(&template.revision) {
            self.previous = None;
        } else if !self.is_stable(&template.revision) {
            self.previous = self.stable.take().map(|left| left.revision);
        }
        self.stable = Some(template);
    }

    /// Keeps a failure, unless an operator has forced that revision.
    pub(crate) fn remember(&mut self, revision: &str, failure: Failure) {
        if !self.is_stable(revision) {
            self.failed.push((revision.to_owned(), failure));
            self.failed
                .drain(..self.failed.len().saturating_sub(MAX_FAILED));
        }
    }

    pub(crate) fn failure_of(&self, revision: &str) -> Option<&Failure> {
        let (_, failure) = self.failed.iter().find(|(own, _)| own == revision)?;
        Some(failure)
    }

    pub(crate) fn forget(&mut self, revision: &str) {
        self.failed.retain(|(own, _)| own != revision);
    }

    /// What the policy of a Release follows.
    pub(crate) fn track(&self, release: &str) -> Track {
        let canary = self.stage.canary().filter(|_| self.release == release);
        let stable = self.stable_build.clone();
        match canary {
            None => Track::Settled(stable),
            Some(Canary { build, .. }) => Track::Releasing(Build {
                is_urgent: self.is_urgent(&build.revision),
                stable,
                ..build.clone()
            }),
        }
    }
}

impl Stage {
    pub(crate) const fn canary(&self) -> Option<&Canary> {
        match self {
            Self::Releasing(canary) | Self::Suspended(canary) | Self::Promoting(canary) => {
                Some(canary)
            }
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
