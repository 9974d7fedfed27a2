//! The releases of a service before the one under way.

use ombre_plan::share::Share;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::decision::MovedBy;
use super::phase::Phase;
use crate::duration::Moment;
use crate::schema::Percent;

/// Where the release of another candidate, or of another build, stood.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct EarlierRelease {
    /// The version.
    pub candidate: String,
    /// Its build, if the policy named one.
    pub build_id: Option<String>,
    /// Its phase.
    pub phase: Phase,
    /// The share that its ramp ended at.
    #[schemars(with = "Percent")]
    pub target: Share,
    /// Who moved its share last.
    pub moved_by: MovedBy,
    /// Whether it never had users.
    #[serde(default)]
    pub untried: bool,
    /// When it failed back, if it stays out until an operator retries it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<Moment>,
}

/// How the next release of a service begins.
#[derive(Debug, Clone, Copy)]
pub enum Beginning<'a> {
    /// Where an earlier release of the same candidate stood.
    GoesOn(&'a EarlierRelease),
    /// Without traffic, until a person lets the service's releases move again.
    Waits,
    /// With the policy's weight.
    Anew,
}

impl EarlierRelease {
    /// Whether it released this version and build.
    #[must_use]
    pub fn is_of(&self, (candidate, build_id): (&str, Option<&str>)) -> bool {
        self.candidate == candidate && self.build_id.as_deref() == build_id
    }
}

impl<'a> Beginning<'a> {
    /// How the release of this version and build begins, after these releases. `is_held` says whether the last one was
    /// paused or locked. Not for the next candidate after one that has become the stable version: that one begins anew,
    /// whatever had its name before.
    #[must_use]
    pub fn of(next: (&str, Option<&str>), earlier: &'a [EarlierRelease], is_held: bool) -> Self {
        match earlier.iter().find(|earlier| earlier.is_of(next)) {
            Some(known) => Self::GoesOn(known),
            None if is_held => Self::Waits,
            None => Self::Anew,
        }
    }
}
