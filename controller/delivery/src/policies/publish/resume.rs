//! Goes on from the store: after a start, and after a backup was restored.

use std::sync::Arc;

use ombre_language::decisions::CandidateDecision;
use ombre_language::decisions::diverted;
use ombre_plan::document::{Kind, open};
use ombre_release::builds::SlotNote;
use ombre_runtime::clock::wall;
use ombre_runtime::files::StoredFiles;
use ombre_runtime::store::access::StoreUnavailable;
use ombre_store::{Documents, StoreError, Stored, sealed};
use tracing::{error, warn};

use super::{Publisher, State, commit, follow};
use crate::policies::compiled::{Compiled, Deciders};
use crate::policies::overrides;

impl Publisher {
    /// The first [`Publisher::open`]. `None` while another controller leads, or the store has a problem that may pass, such
    /// as a full disk: then the sealed copies are served.
    ///
    /// # Errors
    /// What an operator has to fix: another process uses the directory, or the schema is not that of this release.
    pub fn start(&self) -> Result<Option<Stored>, StoreError> {
        let copies = sealed::read(self.store.dir());
        if let Some(revision) = copies.as_ref().and_then(Documents::newest) {
            self.store.note_published(revision);
        }
        match self.open() {
            Ok(stored) => return Ok(Some(stored)),
            Err(
                error @ (StoreError::InUse(_)
                | StoreError::Later { .. }
                | StoreError::NotMigrated(_)),
            ) => return Err(error),
            // The copies on this machine may be older than what Envoys have from the leader.
            Err(StoreError::Standby(_)) => {}
            Err(_) => copies.iter().for_each(|copies| self.serve_copies(copies)),
        }
        Ok(None)
    }

    /// Opens the store, and goes on from what is there: the last good policy is active at once, with the
    /// decisions that held.
    ///
    /// # Errors
    /// When the store cannot be opened or read.
    pub fn open(&self) -> Result<Stored, StoreError> {
        // Nothing is published between the two.
        let mut state = self.state.lock();
        let stored = self.store.open()?;
        self.resume(&mut state, stored.clone());
        self.change_status(|status| status.reloads += 1);
        Ok(stored)
    }

    /// Goes on from contents that another process put into the store.
    ///
    /// # Errors
    /// When they cannot be read.
    pub fn reload(&self) -> Result<Stored, StoreUnavailable> {
        let mut state = self.state.lock();
        let stored = self.store.read(|store| store.load())?;
        self.resume(&mut state, stored.clone());
        self.change_status(|status| status.reloads += 1);
        Ok(stored)
    }

    /// From now on the next change starts from these contents.
    pub(super) fn take_up(&self, state: &mut State, stored: &Stored) {
        let releases = stored.releases.values().map(|record| {
            let decision = CandidateDecision::of(&record.attempt, &record.release);
            (record.service.clone(), decision)
        });
        let diversions = stored.releases.values();
        let diversions = diversions
            .filter_map(|record| Some((record.service.clone(), diverted(&record.release)?)));
        state.deciders = Deciders {
            diversions: diversions.collect(),
            releases: releases.collect(),
            overrides: overrides::of(&stored.overrides),
            ..Deciders::default()
        };
        state.revisions = stored.revisions;
        state.overrides.clone_from(&stored.overrides);
        state.slots.clone_from(&stored.slots);
    }

    fn resume(&self, state: &mut State, stored: Stored) {
        self.take_up(state, &stored);
        // A backup may be older than what Envoys have.
        let served = [Kind::Policy, Kind::Decisions].map(|kind| self.documents.revision(kind));
        let served = served.into_iter().flatten().max().unwrap_or_default();
        state.revisions.last = state.revisions.last.max(served);
        if stored.policies.is_empty() {
            return;
        }
        match StoredFiles(&stored.policies).load() {
            Ok(loaded) => {
                // The store may have gone back in time under this controller.
                for note in SlotNote::parse_all(&self.served_note()) {
                    let slots = loaded.policy.slots_of(&note.service, &state.slots);
                    let slots = slots.and_then(|slots| slots.recovered(&note, wall()));
                    state
                        .slots
                        .builds
                        .extend(slots.map(|slots| (note.service, slots)));
                }
                let compiled = Compiled::new(loaded, &state.slots);
                if let Some(table) = stored.documents.as_ref().and_then(follow::table) {
                    compiled.adopt_lanes(&mut state.deciders, &table, wall());
                }
                // Under the revisions of the last run where nothing changed, else above them.
                let served = |kind| self.documents.revision(kind);
                let revisions = &mut state.revisions;
                if served(Kind::Policy) > revisions.policy.map(|policy| policy.revision) {
                    revisions.policy = None;
                }
                let kept = stored.documents.as_ref();
                // One that followed serves the newest ones already.
                let newest = stored.revisions.decisions;
                let kept = kept.filter(|_| served(Kind::Decisions).is_none_or(|it| it == newest));
                let kept = kept.and_then(|documents| open(&documents.decisions).ok());
                let kept = kept.map(|document| document.body.to_vec());
                // It is urgent, and so it is published also if it cannot be stored.
                let _ = self.activate(
                    state,
                    compiled,
                    stored.policies,
                    kept,
                    commit::Change::of_policy(true),
                );
            }
            Err(problems) => {
                error!(%problems, "this ombre version cannot read the stored policy: its documents are served unchanged");
                self.change_status(|status| status.unreadable = Arc::new(stored.policies));
                if let Some(documents) = &stored.documents {
                    self.serve_copies(documents);
                }
            }
        }
    }

    /// Serves documents as they are, without a policy that could be changed.
    pub(crate) fn serve_copies(&self, documents: &Documents) {
        match commit::republish(documents) {
            Some(pair) => pair.publish(&self.documents),
            None => warn!("the copies of the published documents cannot be read"),
        }
    }
}
