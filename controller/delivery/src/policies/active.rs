//! The policy that Envoys get now.

use std::sync::Arc;
use std::time::SystemTime;

use ombre_language::decisions;
use ombre_plan::document::Revision;
use ombre_store::{OverrideEntry, PolicyFile};

use super::compiled::{Compiled, Deciders};

/// The active policy and what holds under it.
#[derive(Clone)]
pub struct ActivePolicy {
    /// The compiled policy.
    pub compiled: Arc<Compiled>,
    /// Its revision.
    pub revision: Revision,
    /// The revision of the decisions.
    pub decisions_revision: Revision,
    /// What holds.
    pub decided: Arc<decisions::Compiled>,
    /// Who decided it.
    pub deciders: Arc<Deciders>,
    /// The overrides, with who set them.
    pub overrides: Arc<Vec<OverrideEntry>>,
    /// The files that it was loaded from.
    pub files: Arc<Vec<PolicyFile>>,
    /// When it was loaded.
    pub loaded_at: SystemTime,
}
