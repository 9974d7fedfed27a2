//! What is released, and how the policy wants it judged and moved.

use std::collections::BTreeMap;

use ombre_plan::share::Share;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::machine::MovePolicy;
use crate::settings::Settings;

/// What the policy says about the release of one service.
#[derive(Debug, Clone, PartialEq)]
pub struct ReleaseSpec {
    /// The version that is released, and the one that takes over.
    pub attempt: Attempt,
    /// The Envoy cluster of the candidate.
    pub candidate_cluster: String,
    /// The Envoy cluster of the stable version.
    pub stable_cluster: String,
    /// The routes that are judged by themselves, by their names.
    pub critical: BTreeMap<String, CriticalRoute>,
    /// How the candidate is judged.
    pub settings: Settings,
    /// How it is moved.
    pub rules: MovePolicy,
    /// Whether its share is a share of an audience, so that the stable version keeps users at 100 %.
    pub is_limited: bool,
}

/// One attempt to release something: another version or another build is another attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Attempt {
    /// The version that is released.
    pub candidate: String,
    /// Its build, if the policy names one.
    pub build_id: Option<String>,
    /// The version that a failing candidate is rolled back to.
    pub stable: String,
}

/// How Envoy names a critical route in its statistics, by the version that serves it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CriticalRoute {
    /// Served by the candidate.
    pub candidate: String,
    /// Served by the stable version.
    pub stable: String,
}

impl Attempt {
    /// Whether both release the same build of the same version. Another stable version is no new
    /// attempt, and neither is a build that is named on one side only: it may be the same.
    #[must_use]
    pub fn is_same_candidate(&self, other: &Self) -> bool {
        let same_build = match (&self.build_id, &other.build_id) {
            (Some(one), Some(other)) => one == other,
            _ => true,
        };
        self.candidate == other.candidate && same_build
    }

    /// Whether this candidate, which had this share, is the stable version of the next one.
    #[must_use]
    pub fn is_succeeded_by(&self, share: Share, next: &Self) -> bool {
        share == Share::FULL && self.candidate == next.stable
    }
}
