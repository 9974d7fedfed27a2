//! The stages of a roll, which both the slots and their jobs know.

use serde::{Deserialize, Serialize};

/// How far a build is on its way from the cap to home.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RollState {
    /// It has passed, and can still be rolled back.
    Due,
    /// A pipeline deploys it to home.
    Deploying,
    /// That deployment has not finished, so home may run two builds.
    Interrupted,
    /// It has all users, and home's health is watched.
    Watching,
    /// Home has failed in the watch.
    Failed,
}
