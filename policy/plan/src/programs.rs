//! Programs keep no cookie, so a new unit for each request would have them change builds all the time. Their token stands
//! in for a unit, but only in rollouts: tokens change, which must not move a user to another group or API.

use serde::{Deserialize, Serialize};

use crate::experiments::UnitKey;
use crate::hash::Seed;

/// How tokens are bucketed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Programs {
    /// Keeps a report from confirming a guessed password.
    pub key: UnitKey,
    /// The numbers of the services that bucket tokens.
    pub services: Vec<u32>,
    /// The tokens that carry much of a release's traffic, as its seed and their fingerprints. Many clients share such a key.
    pub shared: Vec<(Seed, u32)>,
}
