//! What a fail-back waits for: every Envoy refuses writes, those that were under way have ended, the sync log is
//! applied, and every Envoy is prepared for the switch.

use ombre_release::machine::{DecisionId, Event, PhaseName, WriteOwner};

use super::Engine;

impl Engine {
    /// Continues the fail-backs whose last decision every Envoy has confirmed.
    pub(super) async fn confirm_fail_backs(&mut self) {
        for service in self.in_phase(&[PhaseName::Freezing, PhaseName::Preparing]) {
            let runtime = self.runtimes.get(&service);
            let Some(member) = self.fleet.member(&service) else {
                continue;
            };
            let is_confirmed = runtime.is_some_and(|runtime| {
                self.unconfirmed(runtime).is_empty()
                    && self.bypassing_freeze(member, runtime).is_empty()
            });
            let decision_id = member.release.decision_id;
            if member.release.phase.name() == PhaseName::Freezing {
                self.confirm_freeze(&service, decision_id, is_confirmed)
                    .await;
            } else if is_confirmed {
                self.confirm_switch(&service, decision_id).await;
            }
        }
    }

    /// Whether a switch waits for nothing but Envoys, which refuse writes for as long as it takes.
    pub(super) fn is_switching(&self) -> bool {
        !self.in_phase(&[PhaseName::Preparing]).is_empty()
    }

    fn in_phase(&self, phases: &[PhaseName]) -> Vec<String> {
        let members = self.fleet.members();
        let members = members.filter(|(_, it)| phases.contains(&it.release.phase.name()));
        members.map(|(service, _)| service.to_owned()).collect()
    }

    /// Reads the end of the sync log, once writes that were forwarded before the freeze have had time to end.
    async fn confirm_freeze(&mut self, service: &str, decision_id: DecisionId, is_confirmed: bool) {
        let now = self.now();
        let (Some(member), Some(runtime)) =
            (self.fleet.member(service), self.runtimes.get_mut(service))
        else {
            return;
        };
        let settle = member.spec.settings.drain.settle;
        runtime.confirmed = is_confirmed.then(|| runtime.confirmed.unwrap_or(now));
        let since = runtime.confirmed;
        if since.is_none_or(|since| now.since(since) < settle) {
            return;
        }
        let log = service.to_owned();
        if let Ok(freeze_seq) = self
            .store
            .read_async(move |store| store.log_top(&log))
            .await
        {
            let event = Event::Frozen {
                decision_id,
                freeze_seq,
            };
            self.step(service, event).await;
        }
    }

    /// Switches, or asks again if a confirmation may be false.
    async fn confirm_switch(&mut self, service: &str, decision_id: DecisionId) {
        if !self.may_hide_refusal(service) {
            self.step(service, Event::Prepared { decision_id }).await;
        } else if let Some(Some(revision)) = self.publisher.run(|it| it.republish()).await
            && let Some(runtime) = self.runtimes.get_mut(service)
        {
            runtime.published = Some(revision);
        }
    }

    /// The sync log was applied to its end, or cannot be. Remembered until what follows is stored.
    pub(super) async fn drained(
        &mut self,
        service: &str,
        decision_id: DecisionId,
        applied: Option<u64>,
    ) {
        let event = match applied {
            Some(applied_seq) => Event::Drained {
                decision_id,
                applied_seq,
            },
            None => Event::DrainFailed { decision_id },
        };
        self.sync_logs.note_end(service, decision_id, &event);
        self.step(service, event).await;
    }

    /// Repeats an end that could not be stored, and applies what no rollback waits for.
    pub(super) async fn continue_sync_logs(&mut self) {
        for service in self.in_phase(&[PhaseName::Draining]) {
            if let Some(event) = self.sync_logs.end_of_drain(&service) {
                self.step(&service, event).await;
            }
        }
        self.replicate().await;
    }

    /// Whether the candidate has writes that the stable version lacks.
    pub(super) fn owns_writes(&self, service: &str) -> bool {
        self.fleet.member(service).is_some_and(|member| {
            let has_log = member.spec.settings.sync_log.is_some();
            has_log && member.release.phase.owner() != WriteOwner::Stable
        })
    }

    /// Brings the stores up to date that no rollback is draining.
    pub(super) async fn replicate(&mut self) {
        if let Some(compiled) = self.compiled() {
            self.sync_logs
                .replicate(&compiled.policy, &self.fleet)
                .await;
            *self.handle.late_stores.write() = self.sync_logs.late();
        }
    }
}
