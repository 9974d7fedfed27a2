//! Publishes what another controller has published, under the same revisions.

use std::sync::Arc;
use std::time::SystemTime;

use ombre_plan::decisions::DecisionTable;
use ombre_plan::document::{Kind, open};
use ombre_runtime::clock::wall;
use ombre_runtime::files::StoredFiles;
use ombre_runtime::store::access::StoreUnavailable;
use ombre_store::{Documents, Stored};
use tracing::error;

use super::{ActivePolicy, Publisher, commit};
use crate::policies::compiled::Compiled;

impl Publisher {
    /// Publishes what the leader has stored since the last call. Whether that is something new. Blocks.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn follow(&self) -> Result<bool, StoreUnavailable> {
        self.store.follow(|stored| self.publish_stored(stored))
    }

    /// Whether this release can read it.
    fn publish_stored(&self, stored: Stored) -> bool {
        let served = [Kind::Policy, Kind::Decisions].map(|kind| self.documents.revision(kind));
        let is_older = served
            .iter()
            .flatten()
            .any(|it| *it > stored.revisions.last);
        // The database went back in time, and what Envoys have is the newest there is: until a person says what holds, and
        // then until the leader has published that.
        if is_older || stored.documents.is_some() && stored.revisions.policy.is_none() {
            return true;
        }
        self.store.note_published(stored.revisions.last);
        let mut state = self.state.lock();
        self.take_up(&mut state, &stored);
        let Some(documents) = &stored.documents else {
            return true;
        };
        let Some(pair) = commit::republish(documents) else {
            error!(
                "the leader's published documents cannot be read: this ombre version may be older than the leader's"
            );
            return false;
        };
        let note = self.served_note();
        self.write_copies(&pair.without_queries());
        let revisions = (pair.policy.revision, pair.decisions.revision);
        pair.publish(&self.documents);
        self.metrics.policy_revision.set(revisions.0.get());
        self.metrics.decisions_revision.set(revisions.1.get());
        let compiled = match self.status().active {
            Some(active)
                if *active.files == stored.policies && active.compiled.slots == stored.slots =>
            {
                Ok(active.compiled)
            }
            _ => StoredFiles(&stored.policies)
                .load()
                .map(|loaded| Arc::new(Compiled::new(loaded, &stored.slots))),
        };
        let compiled = match compiled {
            Ok(compiled) => compiled,
            Err(problems) => {
                error!(%problems, "this ombre version cannot read the leader's policy: its documents are served unchanged");
                return false;
            }
        };
        self.provisional.follow(revisions.0, &compiled.policy);
        let table = table(documents);
        if let Some(table) = &table {
            compiled.adopt_lanes(&mut state.deciders, table, wall());
        }
        let mut decided = compiled.decide(&state.deciders, wall());
        // Overrides may have ended since.
        if let Some(table) = table {
            decided.table = table;
        }
        let active = ActivePolicy {
            compiled,
            revision: revisions.0,
            decisions_revision: revisions.1,
            decided: Arc::new(decided),
            deciders: Arc::new(state.deciders.clone()),
            overrides: Arc::new(stored.overrides),
            files: Arc::new(stored.policies),
            loaded_at: SystemTime::now(),
        };
        self.change_status(|status| status.activate(active));
        self.hear_notes(&note, |_| true);
        true
    }
}

pub(super) fn table(documents: &Documents) -> Option<DecisionTable> {
    let decisions = open(&documents.decisions).ok()?;
    DecisionTable::decode(decisions.body).ok()
}
