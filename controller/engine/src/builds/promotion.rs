//! Lets the slots follow their releases. A promoted build becomes stable only if nothing would stay behind on the old slot.

use ombre_api::new_entry::FinalVerdict;
use ombre_release::builds::Slots;
use ombre_release::duration::{Millis, Moment};
use ombre_status::history_entries::final_verdict;
use tracing::warn;

use super::{Changes, Jobs, sentences};
use crate::Engine;

impl Jobs<'_> {
    /// What was seen of a service's candidate.
    pub(super) fn final_verdict(&self, service: &str) -> Option<FinalVerdict> {
        final_verdict(
            self.fleet.member(service)?,
            self.runtimes.get(service)?.counters.omissions(),
        )
    }

    /// What a promoted build waits for beside its watch.
    pub(crate) fn swap_obstacle(&self, service: &str) -> Option<String> {
        let member = self
            .fleet
            .member(service)
            .filter(|it| it.release.promoted)?;
        let runtime = self.runtimes.get(service)?;
        if let Some(slot) = self.overridden_slot(service) {
            Some(format!("the override of {slot} ends"))
        } else if self.now().since(runtime.overridden) < member.terms.watch {
            Some("it has been watched without the override".to_owned())
        } else {
            self.sync_logs
                .lacks_changes(service, runtime.metrics.moved)
                .then(|| "its store has applied the sync log".to_owned())
        }
    }

    /// A slot that an operator has frozen or rerouted. A swap would hand that override to another build.
    pub(super) fn overridden_slot(&self, service: &str) -> Option<String> {
        let active = self.publisher.status().active?;
        let Slots { stable, spare, .. } = active.compiled.slots.builds.get(service)?;
        let own = active.deciders.overrides.services.get(service)?;
        let is_frozen = |slot| {
            own.frozen
                .get(slot)
                .is_some_and(|it| self.clock.wall() < it.until)
        };
        [&stable.name, &spare.name]
            .into_iter()
            .find(|slot| own.degraded.contains_key(*slot) || is_frozen(*slot))
            .cloned()
    }
}

impl Engine {
    /// Makes the builds stable whose watch is over, and that were promoted at least this long ago. Those of a group become
    /// stable together. Slots that Envoys know better are recovered instead.
    pub(crate) async fn finish_builds(&mut self, ago: Millis) {
        let Some(compiled) = self.compiled() else {
            return;
        };
        let now = self.now();
        self.note_overrides(now);
        let outside = self.outside(self.blackout().as_ref());
        // A rollback, retry or admission that the slots have yet to record.
        let pending = |service: &str| {
            let member = self.fleet.member(service)?;
            let slots = compiled.slots.builds.get(service)?;
            slots
                .following(&member.release, now)
                .map(|slots| super::change::awaiting_admission(&compiled, service, slots))
                .or_else(|| slots.admitted(member, outside, now))
        };
        let promoted = |service: &str| {
            let member = self.fleet.member(service)?;
            let slots = compiled
                .slots
                .builds
                .get(service)?
                .promoted(&member.release, now)?;
            let is_shown = now.since(self.runtimes.get(service)?.metrics.moved) >= ago;
            let is_watched = member.watch_left(now, outside.blackout).is_none();
            (is_shown && is_watched && self.jobs().swap_obstacle(service).is_none())
                .then_some(slots)
        };
        let followed = compiled.slots.builds.keys().filter_map(|service| {
            if let Some(slots) = pending(service) {
                return Some((service.clone(), (slots, None)));
            }
            let slots = promoted(service)?;
            let mut peers = self.fleet.peers(service);
            // An undo takes along only the members that swapped in the same pass.
            let swaps = |name| pending(name).is_none() && promoted(name).is_some();
            let is_group_done = peers.all(|(name, peer)| peer.release.has_ended() || swaps(name));
            let entry = sentences::stabilized(&slots, self.jobs().final_verdict(service), now);
            is_group_done.then(|| (service.clone(), (slots, Some(entry))))
        });
        let mut changes = if self.jobs().is_starting() {
            Changes::new()
        } else {
            followed.collect()
        };
        for note in self.publisher.newer_notes() {
            let slots = compiled.policy.slots_of(&note.service, &compiled.slots);
            if let Some(slots) = slots.and_then(|slots| slots.recovered(&note, now)) {
                let text = sentences::recovered(&note.service, &slots);
                warn!(service = note.service, "{text}");
                changes.insert(
                    note.service,
                    (slots, Some(sentences::alert("state_lost", &text, now))),
                );
            }
        }
        self.update_builds(compiled, changes).await;
    }

    fn note_overrides(&mut self, now: Moment) {
        let promoted = self.fleet.members().filter(|(_, it)| it.release.promoted);
        for (service, _) in promoted {
            if self.jobs().overridden_slot(service).is_some()
                && let Some(runtime) = self.runtimes.get_mut(service)
            {
                runtime.overridden = now;
            }
        }
    }
}
