//! One slot, what it is used for, and the builds that were released to it.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::duration::Moment;

/// A version that builds are deployed to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Slot {
    /// The name of the version.
    pub name: String,
    /// Its Envoy cluster.
    pub cluster: String,
    /// The build that was released to it, if that is known to be there.
    pub build: Option<String>,
}

/// What the spare slot is used for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Usage {
    /// Nothing.
    Free,
    /// It has the previous stable build, untouched.
    Previous,
    /// A pipeline deploys to it.
    Reserved(Reservation),
    /// Its build is being released, or has failed.
    Candidate {
        /// When the release was requested.
        since: Moment,
    },
}

/// A pipeline's exclusive right to the spare slot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reservation {
    /// The pipeline.
    pub owner: String,
    /// The build that it deploys, if it has named one.
    pub build: Option<String>,
    /// When another pipeline may take the slot.
    pub until: Moment,
}

/// The newest release of a build.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Build {
    /// The build's ID.
    pub id: String,
    /// The slot that it was released to.
    pub slot: String,
    /// Where it stands.
    pub state: BuildState,
    /// Since when.
    pub since: Moment,
}

/// Where a build stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum BuildState {
    /// It is the candidate.
    Running,
    /// It became the stable build.
    Promoted,
    /// It was failed back, or its slot left the policy.
    Failed,
    /// It was promoted, and an operator returned to the build before it.
    Undone,
}

/// `build 7 on green`, or `green` if its build is not known.
impl fmt::Display for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.build {
            Some(build) => write!(f, "build {build} on {}", self.name),
            None => f.write_str(&self.name),
        }
    }
}

/// `ci`, or `ci for build 7`.
impl fmt::Display for Reservation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.owner)?;
        self.build
            .iter()
            .try_for_each(|build| write!(f, " for build {build}"))
    }
}
