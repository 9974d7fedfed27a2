//! What `ombre init --canary` writes into a policy, and a Kubernetes workload has by default.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A setting that protects users from a faulty candidate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Safeguard {
    /// An open page keeps its build.
    PinPages,
    /// The stable build answers the reads that the candidate fails.
    Rescue,
    /// Each Envoy skips a candidate that is down.
    LocalBreaker,
}

impl Safeguard {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::PinPages, Self::Rescue, Self::LocalBreaker];

    /// The JSON pointer of its block in a service, its key, and its value in JSON.
    pub const fn setting(self) -> (&'static str, &'static str, &'static str) {
        match self {
            Self::PinPages => ("/rollout", "pin_pages", "true"),
            Self::Rescue => ("/degrade", "rescue", "{}"),
            Self::LocalBreaker => ("", "local_breaker", "true"),
        }
    }
}

/// As an entry of its block in YAML.
impl fmt::Display for Safeguard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (_, key, value) = self.setting();
        write!(f, "{key}: {value}")
    }
}
