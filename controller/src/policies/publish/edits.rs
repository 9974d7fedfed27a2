//! Records what an edit of the policy changed. It is no condition for publishing: comparing many services takes seconds.

use tracing::warn;

use super::{ActivePolicy, Publisher};
use crate::clock::wall;
use crate::policies::edits::{self, Edition};
use crate::policies::preview::{InForce, decisions_under};
use crate::store::StoredRelease;

impl Publisher {
    /// Writes the difference between `before` and the active policy into the history.
    pub fn record_edit(&self, before: &ActivePolicy) {
        self.record_edit_of(before, Vec::new());
    }

    /// The same with the `releases` before the edit. The release loop follows an edit a moment after it is published, so
    /// the users that it moves are computed as for a preview.
    pub(crate) fn record_edit_of(&self, before: &ActivePolicy, releases: Vec<StoredRelease>) {
        let Some(active) = self.status().active.filter(|it| it.files != before.files) else {
            return;
        };
        let in_force = InForce::of(before, releases.into_iter());
        let decisions = &decisions_under(&in_force, &active.compiled, wall());
        let after = Edition {
            decisions,
            ..edition(&active)
        };
        let entries = edits::entries(edition(before), after, wall());
        if entries.is_empty() {
            return;
        }
        if let Err(error) = self.store.write(|store| store.save_history(&entries)) {
            warn!(%error, "the history does not have this edit of the policy");
        }
    }
}

fn edition(active: &ActivePolicy) -> Edition<'_> {
    Edition {
        files: &active.files,
        compiled: &active.compiled,
        decisions: &active.decided.table,
    }
}
