//! Carries out what the fleet proposes: each change is stored, then published, then the rest follows.

use std::collections::{BTreeMap, BTreeSet};

use ombre_language::decisions::{CandidateDecision, diverted};
use ombre_plan::document::Revision;
use ombre_release::fleet::Proposal;
use ombre_release::machine::{Action, CommandRefusal, Event, PhaseName, Release};
use ombre_status::{LastMove, MoveContext, history_entries};
use ombre_store::{EntryKind, HistoryEntry, NewEntry, StoredRelease};
use serde_json::json;
use tracing::{info, warn};

use super::runtime::Runtime;
use super::{BusEvent, Engine};

/// What became of an event.
pub(super) enum StepOutcome {
    /// It was carried out; a command may have been refused.
    Done(Option<CommandRefusal>),
    /// This member of the group has refused the command.
    PeerRefused(String, CommandRefusal),
    /// It could not be stored, and nothing follows from it.
    NotStored(String),
}

impl Engine {
    /// Steps one release by an event and carries out what follows.
    pub(super) async fn step(&mut self, service: &str, event: Event) -> StepOutcome {
        let circumstances = self.circumstances(Some(service));
        let proposals = self.fleet.step_with_group(service, &event, &circumstances);
        let Some(first) = proposals.first() else {
            return StepOutcome::Done(None);
        };
        let outcome = match first.refusal() {
            Some(refusal) if first.service != service => {
                StepOutcome::PeerRefused(first.service.clone(), refusal)
            }
            refusal => StepOutcome::Done(refusal),
        };
        if self.carry_out(proposals).await == 0 {
            let error = self.store.error().unwrap_or_default();
            return StepOutcome::NotStored(error);
        }
        self.handle.events.send_recording(|| {
            let event =
                json!({ "service": service, "event": event, "circumstances": circumstances });
            json!({ "at": circumstances.now, "event": event })
        });
        outcome
    }

    /// Carries out proposals, and returns how many of them could be stored. All are published together.
    pub(super) async fn carry_out(&mut self, proposals: Vec<Proposal>) -> usize {
        let mut stored = Vec::with_capacity(proposals.len());
        let mut is_urgent = false;
        let is_aborted = |release: &Release| release.phase.name() == PhaseName::Aborted;
        for batch in self.batches(proposals) {
            // An abort gives writes back to the version that owns them: a full disk must not refuse them
            // for ever. Where another controller may lead, it decides that.
            let aborts = !self.store.is_shared()
                && batch.iter().all(|proposal| {
                    is_aborted(&proposal.after) && !proposal.before.as_ref().is_some_and(is_aborted)
                });
            if self.store_proposals(&batch, aborts).await {
                batch
                    .iter()
                    .for_each(|proposal| self.fleet.accept(proposal));
                self.is_unpublished = true;
                is_urgent |= aborts;
                stored.extend(batch);
            } else {
                batch
                    .iter()
                    .for_each(|proposal| self.fleet.discard(proposal));
            }
        }
        // A sync log stops being applied before writes are let in again.
        for proposal in &stored {
            let stops = |action: &Action| matches!(action, Action::StopDrain { .. });
            if proposal.actions.iter().any(stops) {
                self.sync_logs.stop_drain(&proposal.service).await;
            }
        }
        let publishes = |action: &Action| matches!(action, Action::Publish(_));
        let publishing = |proposal: &&Proposal| proposal.actions.iter().any(publishes);
        if stored.iter().any(|proposal| publishing(&proposal)) {
            let revision = self.publish(is_urgent).await;
            for proposal in stored.iter().filter(publishing) {
                if let Some(runtime) = self.runtimes.get_mut(&proposal.service) {
                    runtime.published = revision;
                }
            }
        }
        for proposal in &stored {
            for action in &proposal.actions {
                self.perform(proposal, action).await;
            }
        }
        stored.len()
    }

    /// Publishes what all releases decide, and returns the revision under which filters have it.
    pub(super) async fn publish(&mut self, urgent: bool) -> Option<Revision> {
        let dormant = self.fleet.dormant();
        let dormant = dormant.map(|(service, attempt, release)| {
            let decision = CandidateDecision::of(attempt, release);
            (service.to_owned(), decision)
        });
        let members = self.fleet.members().map(|(service, member)| {
            let decision = CandidateDecision::of(&member.attempt, &member.release);
            (service.to_owned(), decision)
        });
        let decisions: BTreeMap<String, CandidateDecision> = dormant.chain(members).collect();
        let diversions = self.fleet.members();
        let diversions = diversions
            .filter_map(|(service, member)| Some((service.to_owned(), diverted(&member.release)?)))
            .collect();
        let published = self
            .publisher
            .run(move |publisher| publisher.publish_with_diversions(decisions, diversions, urgent));
        let revision = published.await.flatten();
        self.is_unpublished = revision.is_none();
        // A release that began under this policy has the share that the policy was published with.
        for runtime in self.runtimes.values_mut() {
            runtime.published = runtime.published.or(revision);
        }
        revision
    }

    /// The proposals of a release group are stored together, so that a crash cannot leave half of it failed back.
    fn batches(&self, proposals: Vec<Proposal>) -> Vec<Vec<Proposal>> {
        let (mut alone, mut groups) = (Vec::new(), BTreeMap::<&String, Vec<Proposal>>::new());
        for proposal in proposals {
            match self
                .fleet
                .member(&proposal.service)
                .and_then(|member| member.spec.rules.group.as_ref())
            {
                Some(group) => groups.entry(group).or_default().push(proposal),
                None => alone.push(vec![proposal]),
            }
        }
        alone.into_iter().chain(groups.into_values()).collect()
    }

    /// Stores proposals with their history, and what could not be stored before. Whether they hold now: those
    /// that `must` hold do so even if they cannot be stored.
    async fn store_proposals(&mut self, proposals: &[Proposal], must: bool) -> bool {
        let mut changes = Vec::new();
        for proposal in proposals {
            let Some(runtime) = self.runtimes.get(&proposal.service) else {
                return false;
            };
            changes.extend(self.change_of(proposal, runtime));
        }
        if changes.is_empty() {
            return true;
        }
        let kept = changes.clone();
        let mut written = match self
            .store
            .write_async(move |store| store.save_releases(&kept))
            .await
        {
            Ok(written) => written.into_iter(),
            Err(_) if must => Vec::new().into_iter(),
            Err(_) => return false,
        };
        for (record, entries) in changes {
            let (mut events, unwritten) = match written.next() {
                Some(written) => (written, Vec::new()),
                None => (
                    entries
                        .iter()
                        .map(|entry| entry.numbered(&record.service, 0))
                        .collect(),
                    entries,
                ),
            };
            let Some(runtime) = self.runtimes.get_mut(&record.service) else {
                continue;
            };
            // These were sent when they happened.
            events.drain(..runtime.unwritten.len().min(events.len()));
            let moves = [EntryKind::Begun, EntryKind::Transition].map(EntryKind::name);
            if let Some(moved) = events.iter().rfind(|entry| moves.contains(&&*entry.kind)) {
                runtime.last_move = LastMove::of(moved);
            }
            (runtime.awaited, runtime.unwritten, runtime.stored) =
                (record.awaited, unwritten, Some(record.attempt));
            self.send_events(events);
        }
        true
    }

    /// What the store lacks of a proposal.
    fn change_of(
        &self,
        proposal: &Proposal,
        runtime: &Runtime,
    ) -> Option<(StoredRelease, Vec<NewEntry>)> {
        let known = MoveContext {
            member: self.fleet.member(&proposal.service),
            last: &runtime.last_move,
            now: self.now(),
        };
        let mut new_entries = history_entries::of(proposal, &known);
        if let Some(blame) = self.handle.blame(&proposal.service) {
            history_entries::name_callee(&mut new_entries, &blame);
        }
        let entries = [runtime.unwritten.clone(), new_entries].concat();
        let is_known = proposal.before.as_ref() == Some(&proposal.after)
            && runtime.stored.as_ref() == Some(&proposal.attempt);
        if is_known && entries.is_empty() {
            return None;
        }
        let record = StoredRelease {
            service: proposal.service.clone(),
            attempt: proposal.attempt.clone(),
            awaited: self.awaited(proposal, &runtime.awaited),
            release: proposal.after.clone(),
        };
        Some((record, entries))
    }

    /// Stores the releases that moved while the store could not be written.
    pub(super) async fn store_late(&mut self) {
        let late = self.runtimes.iter().filter_map(|(service, runtime)| {
            let member = self.fleet.member(service)?;
            let record = StoredRelease {
                service: service.clone(),
                attempt: member.attempt.clone(),
                awaited: runtime.awaited.clone(),
                release: member.release.clone(),
            };
            (!runtime.unwritten.is_empty()).then(|| (record, runtime.unwritten.clone()))
        });
        for (record, entries) in late.collect::<Vec<_>>() {
            let service = record.service.clone();
            let stored = self
                .store
                .write_async(move |store| store.save_release(&record, &entries));
            if stored.await.is_ok()
                && let Some(runtime) = self.runtimes.get_mut(&service)
            {
                runtime.unwritten.clear();
            }
        }
    }

    /// The Envoys that must confirm a fail-back: all that served since it began. After it, while one of them does
    /// not run its end.
    fn awaited(&self, proposal: &Proposal, known: &[String]) -> Vec<String> {
        let release = &proposal.after;
        if !release.is_failing_back() {
            return match release.unconfirmed {
                Some(_) => known.to_vec(),
                None => Vec::new(),
            };
        }
        let before = proposal.before.as_ref();
        let known = known
            .iter()
            .filter(|_| before.is_some_and(Release::is_failing_back));
        let serving = self.envoys.live().into_iter();
        let serving = serving.map(|envoy| envoy.id.to_string());
        let all: BTreeSet<String> = serving.chain(known.cloned()).collect();
        all.into_iter().collect()
    }

    async fn perform(&mut self, proposal: &Proposal, action: &Action) {
        let service = &proposal.service;
        match action {
            Action::Alert(alert) => {
                if let Some(runtime) = self.runtimes.get_mut(service) {
                    runtime.metrics.alert(*alert);
                }
                warn!(%service, ?alert, "release needs attention");
            }
            Action::Notify(transition) => {
                if let Some(runtime) = self.runtimes.get_mut(service) {
                    runtime
                        .metrics
                        .transition(transition, &proposal.after.phase);
                    let was_withdrawn = proposal
                        .before
                        .as_ref()
                        .is_some_and(|it| it.record.inconclusive);
                    if proposal.after.record.inconclusive && !was_withdrawn {
                        runtime.metrics.withdrawal();
                    }
                }
                let (from, to) = (transition.from, transition.to);
                let (from_share, share) = (transition.from_share, transition.to_share);
                info!(%service, %from, %to, %from_share, %share, "release transition");
            }
            Action::StartDrain {
                decision_id,
                freeze_seq,
            } => {
                // This stops the replication to the stable version.
                self.replicate().await;
                self.sync_logs
                    .start_drain(service, *decision_id, *freeze_seq)
                    .await;
            }
            // Stopped, published and forgotten together with the others of the tick.
            Action::StopDrain { .. }
            | Action::Publish(_)
            | Action::ForgetEvidence
            | Action::Promoted
            | Action::ReportTest
            | Action::Refuse(_) => {}
        }
    }

    pub(super) fn send_events(&self, entries: Vec<HistoryEntry>) {
        for entry in entries {
            if let Ok(data) = serde_json::to_value(&entry) {
                self.handle.events.send(BusEvent::event(&entry.kind, data));
            }
        }
    }
}
