//! What is known beside a release when somebody asks how it stands.

use std::collections::BTreeMap;

use ombre_api::records::OverrideEntry;
use ombre_release::duration::Moment;
use ombre_release::machine::{Circuits, Outside};

/// What a view needs to know beside the release.
#[derive(Default)]
pub struct Surroundings<'a> {
    /// The time.
    pub now: Moment,
    /// The breakers of both versions.
    pub circuits: Circuits,
    /// The Envoys that serve and whose counters are not read.
    pub unseen: &'a [String],
    /// The Envoys with a worker that bypasses the filter.
    pub bypassed: &'a [String],
    /// What keeps all releases from going forward.
    pub blackout: Option<&'a OverrideEntry>,
    /// The releases of its group that are not ready for the next step.
    pub awaited_peers: Vec<&'a str>,
    /// A harmful group of one of the service's experiments.
    pub harmful_group: Option<String>,
    /// What keeps a mesh from following the filter, and the fix.
    pub fault: Option<String>,
    /// What its promoted build waits for before it becomes stable.
    pub swap_obstacle: Option<String>,
    /// What the release knows from elsewhere.
    pub outside: Outside,
    /// Why values of its guardrails are missing, by their names.
    pub guardrail_problems: Option<&'a BTreeMap<String, String>>,
}
