//! What a fail-back waits for: every Envoy refuses writes, those that were under way have ended, the sync log is
//! applied, and every Envoy is prepared for the switch.

use ombre_language::policy::SyncTarget;
use ombre_release::machine::{DecisionId, Event, PhaseName, WriteOwner};
use tracing::{info, warn};

use super::runtime::Drain;
use super::sync_log_applier::SyncLogApplier;
use super::{Engine, Message};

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
        if let Ok(freeze_seq) = self.read_store(move |store| store.log_top(&log)).await {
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
        let drain = self
            .runtimes
            .get_mut(service)
            .and_then(|it| it.drain.as_mut());
        if let Some(drain) = drain.filter(|it| it.decision_id == decision_id) {
            drain.ended = Some(event.clone());
        }
        self.step(service, event).await;
    }

    /// Repeats an end that could not be stored, and applies what no rollback waits for.
    pub(super) async fn continue_sync_logs(&mut self) {
        for service in self.in_phase(&[PhaseName::Draining]) {
            let drain = self.runtimes.get(&service).and_then(|it| it.drain.as_ref());
            if let Some(event) = drain.and_then(|it| it.ended.clone()) {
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

    /// Gives up what waits in a sync log, as a person commanded.
    pub(super) async fn give_up(&mut self, service: &str) {
        let Some(target) = self.drain_target(service) else {
            return;
        };
        let given_up = self.write_store(move |store| {
            store.advance(
                &target.service,
                target.version.as_deref(),
                store.log_top(&target.service)?,
            )
        });
        if let Err(error) = given_up.await {
            warn!(%service, %error, "cannot discard the sync log: its writes will still be applied");
        }
    }

    /// Applies the sync log of a fail-back, unless that runs already.
    pub(super) async fn start_drain(
        &mut self,
        service: &str,
        decision_id: DecisionId,
        freeze_seq: u64,
    ) {
        // This stops the replication to the stable version.
        self.replicate().await;
        let (Some(target), Some(runtime)) =
            (self.drain_target(service), self.runtimes.get_mut(service))
        else {
            return;
        };
        if runtime
            .drain
            .as_ref()
            .is_some_and(|it| it.decision_id == decision_id)
        {
            return;
        }
        runtime.stop_applier().await;
        info!(%service, until = freeze_seq, "applying the sync log");
        let outbox = self.outbox.clone();
        let service = service.to_owned();
        let on_end = async move |result: Result<u64, String>| {
            drop(
                outbox
                    .send(Message::Drained(service, decision_id, result.ok()))
                    .await,
            )
        };
        let applier = SyncLogApplier::start(target, freeze_seq, &self.client, &self.store, on_end);
        runtime.drain = Some(Drain {
            decision_id,
            applier,
            ended: None,
        });
    }

    /// An edit of the policy waits for the rollback, which keeps the target of its own release meanwhile.
    fn drain_target(&self, service: &str) -> Option<SyncTarget> {
        self.runtimes.get(service)?.sync_target.clone()
    }
}
