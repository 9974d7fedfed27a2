//! Whether the policy of a workload has a rollout, and of which build. The release loop decides its share.

use ombre_release::samples::Sum;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// Where a workload stands. It is stored with the policy that follows from it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Track {
    /// The stable build, which has this ID, serves all.
    Settled(Option<String>),
    /// As `Settled`. Only 0.7.0 has stored it, for a Release with two `deployments`.
    Waiting(Build),
    /// The policy releases this build.
    Releasing(Build),
}

/// One attempt to release a pod template.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Build {
    pub(crate) revision: String,
    pub(crate) image: String,
    /// The start of the Release's uid, and the candidate's generation when the template appeared.
    pub(crate) attempt: String,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_urgent: bool,
    /// The changes that the template of a workload declares.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) changes: Vec<String>,
    /// For a workload, the ID of the stable build.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) stable: Option<String>,
    /// The stable pods' recent requests when its first pod started. A pod opens its connections before its first request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) stable_at_start: Option<Sum>,
    /// Whether it has the default safeguards. A release that began without them keeps its settings.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_safeguards: bool,
}

impl Build {
    /// Its id as a number that JSON keeps exact.
    pub(crate) fn serial(&self) -> u64 {
        Sha256::digest(self.id())
            .into_iter()
            .take(6)
            .fold(0, |number, byte| number << 8 | u64::from(byte))
    }

    /// Its `build_id`. A template that comes back is another build, or it would resume with the share that it once had.
    pub(crate) fn id(&self) -> String {
        format!("{}-{}", self.revision, self.attempt)
    }
}

impl Default for Track {
    fn default() -> Self {
        Self::Settled(None)
    }
}
