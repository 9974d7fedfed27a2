//! What is active: read at any time, while the next change is being made.

use std::sync::Arc;
use std::time::SystemTime;

use ombre_language::decisions;
use ombre_language::problem::Problems;
use ombre_plan::document::Revision;
use ombre_store::PolicyFile;

use crate::policies::active::ActivePolicy;

/// The number of earlier decisions that are remembered.
const MOST_RECENT: usize = 32;

/// A policy file that is not active as it is on the disk.
#[derive(Clone, Debug)]
pub struct RejectedFile {
    /// The file.
    pub path: String,
    /// What is wrong with it.
    pub problems: Problems,
    /// Since when.
    pub since: SystemTime,
    /// Whether its last good version is active.
    pub has_last_good: bool,
}

/// What can be read at any time.
#[derive(Clone, Default)]
pub struct PublisherStatus {
    /// The active policy, once there was a valid one.
    pub active: Option<ActivePolicy>,
    /// What was decided lately, oldest first: an Envoy that is behind runs one of them.
    pub recent: Arc<Vec<(Revision, Arc<decisions::Compiled>)>>,
    /// The stored files that this release cannot read. Their services must not disappear because another file can be read.
    pub unreadable: Arc<Vec<PolicyFile>>,
    /// The files that are not active as they are on the disk.
    pub rejected: Arc<Vec<RejectedFile>>,
    /// How often the contents of the store were read: at the start, when this controller took over, and when a backup was
    /// restored. Their policy may be older than the files, and what was loaded before does not follow from them.
    pub reloads: u32,
}

impl PublisherStatus {
    /// The last good version of each file.
    pub fn last_good(&self) -> &Arc<Vec<PolicyFile>> {
        let active = self.active.as_ref();
        active.map_or(&self.unreadable, |active| &active.files)
    }

    /// From now on this policy is active.
    pub(super) fn activate(&mut self, active: ActivePolicy) {
        let revision = active.decisions_revision;
        let mut recent = self.recent.to_vec();
        recent.retain(|(known, _)| *known != revision);
        recent.push((revision, Arc::clone(&active.decided)));
        recent.drain(..recent.len().saturating_sub(MOST_RECENT));
        self.recent = Arc::new(recent);
        self.active = Some(active);
    }

    /// What an Envoy does that runs this revision of the decisions, if it is remembered.
    pub fn decided(&self, revision: Revision) -> Option<&decisions::Compiled> {
        let mut recent = self.recent.iter().rev();
        let known = recent.find(|(known, _)| *known <= revision);
        known.map(|(_, decided)| &**decided)
    }
}
