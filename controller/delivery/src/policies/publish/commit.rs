//! Stores a change, then publishes it: the order that makes every revision survive a crash.

use std::collections::BTreeMap;
use std::sync::Arc;

use ombre_plan::decisions::DecisionTable;
use ombre_plan::document::{Kind, open};
use ombre_plan::plan::{Plan, slot_note};
use ombre_release::builds::Slots;
use ombre_runtime::store::access::StoreUnavailable;
use ombre_store::{
    Documents, NewEntry, OverrideEntry, OverridesPart, PolicyPart, PublishedChange, Revisions,
    sealed,
};
use tracing::warn;

use super::{ActivePolicy, Publisher, State};
use crate::policies::published::SealedPair;

/// New overrides, and what the history says of the change.
pub(super) struct OverridesChange {
    pub(super) entries: Vec<OverrideEntry>,
    pub(super) history: BTreeMap<String, Vec<NewEntry>>,
}

/// What a change replaces beside the decisions.
pub(super) struct Change {
    /// Whether the policy is another one, or has another revision.
    pub(super) is_policy: bool,
    pub(super) overrides: Option<OverridesChange>,
    /// Publish it even if it cannot be stored.
    pub(super) urgent: bool,
}

impl Change {
    /// Another policy, with the overrides as they are.
    pub(super) const fn of_policy(urgent: bool) -> Self {
        Self {
            is_policy: true,
            overrides: None,
            urgent,
        }
    }
}

impl Publisher {
    /// Stores and publishes `active` under these revisions.
    ///
    /// # Errors
    /// When it cannot be stored and is not urgent; then nothing changes.
    pub(super) fn commit(
        &self,
        state: &mut State,
        mut active: ActivePolicy,
        revisions: Revisions,
        change: Change,
    ) -> Result<(), StoreUnavailable> {
        let (plan, table) = (&active.compiled.plan, &active.decided.table);
        let pair = SealedPair::new(plan, table, active.revision, revisions.decisions);
        let mut builds = active.compiled.slots.builds.values();
        let redacted = builds
            .any(Slots::is_checked)
            .then(|| pair.without_queries());
        let kept = redacted.as_ref().unwrap_or(&pair);
        // Followers serve their Envoys from the database.
        let shared = if self.store.is_shared() { &pair } else { kept };
        let policy = &active.compiled.policy;
        // A policy that could not be stored before is stored with it.
        let is_policy = change.is_policy || state.is_unstored;
        let stored = self.store.write(|store| {
            store.save_published(&PublishedChange {
                revisions,
                policy: is_policy.then(|| PolicyPart {
                    slots: &active.compiled.slots,
                    files: &active.files,
                    document: &shared.policy.bytes,
                }),
                overrides: change.overrides.as_ref().map(|change| OverridesPart {
                    entries: &change.entries,
                    history: &change.history,
                }),
                decisions: &pair.decisions.bytes,
            })
        });
        state.is_unstored = match stored {
            Ok(()) => false,
            // Where another controller may lead, everything is stored first.
            Err(_) if change.urgent && !self.store.is_shared() => true,
            Err(error) => return Err(error),
        };
        state.revisions = revisions;
        if change.is_policy {
            state.slots = active.compiled.slots.clone();
        }
        if let Some(change) = change.overrides {
            state.overrides = change.entries;
        }
        self.write_copies(kept);
        if is_policy && self.store.is_shared() {
            self.provisional.follow(active.revision, policy);
        }
        self.store.note_published(revisions.last);
        pair.publish(&self.documents);
        self.metrics.policy_revision.set(active.revision.get());
        self.metrics
            .decisions_revision
            .set(revisions.decisions.get());
        active.decisions_revision = revisions.decisions;
        active.deciders = Arc::new(state.deciders.clone());
        active.overrides = Arc::new(state.overrides.clone());
        for problem in &active.decided.without_effect {
            warn!(%problem, "an override has no effect under this policy");
        }
        self.change_status(|status| status.activate(active));
        Ok(())
    }

    /// Copies for a start with a damaged store. They are no condition for anything.
    pub(super) fn write_copies(&self, pair: &SealedPair) {
        for (kind, document) in [
            (Kind::Policy, &pair.policy),
            (Kind::Decisions, &pair.decisions),
        ] {
            let is_new = self.documents.revision(kind) != Some(document.revision);
            if is_new && let Err(error) = sealed::write(self.store.dir(), kind, &document.bytes) {
                warn!(%error, kind = kind.name(), "the copy of a document cannot be written");
            }
        }
    }
}

/// The documents of an earlier run, the policy with the newest decisions inside. `None` when they are
/// damaged or do not belong together.
pub(super) fn republish(documents: &Documents) -> Option<SealedPair> {
    let policy = open(&documents.policy).ok()?;
    let decisions = open(&documents.decisions).ok()?;
    let table = DecisionTable::decode(decisions.body).ok()?;
    let (plan, _) = Plan::decode(policy.body).ok()?;
    let plan = plan.with_slot_note(slot_note(policy.body).to_owned());
    if decisions.policy_revision != policy.revision {
        return None;
    }
    let (policy, decisions) = (policy.revision, decisions.revision);
    Some(SealedPair::new(&plan, &table, policy, decisions))
}
