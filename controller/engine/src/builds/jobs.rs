//! Runs the [job machine](ombre_release::jobs) of each service: collects its facts, and carries out its effects.

use ombre_api::builds::BuildsStatus;
use ombre_release::builds::Slots;
use ombre_release::duration::{Millis, Moment};
use ombre_release::jobs::{Effect, Event, JobTable, RollbackCause};
use ombre_release::machine::{Command, CommandRequest, Expected, Release};
use ombre_status::jobs as sentences;
use ombre_status::roll::interruption_alert;

use super::Change;
use super::request::{AuthorizedRequest, BuildError};
use crate::release_log::Dismissal;
use crate::{CommandError, Engine, Handle, Message};

/// Filters have closed the streams of a refused build within this time, but for those that they leave open.
const CLOSING: Millis = Millis::from_secs(15);

/// An operator's request to end the jobs of a build.
#[derive(Debug)]
pub struct AuthorizedCancel {
    pub service: String,
    pub build: Option<String>,
    pub actor: String,
    pub reason: String,
}

/// A step of a service's jobs that is not stored yet.
pub(super) struct JobStep {
    table: JobTable,
    effects: Vec<Effect>,
    at: Moment,
}

impl JobStep {
    /// What keeps the sender's command from going ahead.
    pub(super) fn halt(&self) -> Option<&Effect> {
        let mut effects = self.effects.iter();
        effects.find(|it| matches!(it, Effect::Wait(_) | Effect::Refuse(_)))
    }

    /// The slots after a command that this step has let go ahead.
    pub(super) fn accompany(self, after: Slots) -> Slots {
        after.with_job_table(self.table)
    }

    /// The slots after this step alone, with its history entry. `None` if it changes nothing.
    fn change(&self, (service, slots): (&str, &Slots), by: Option<(&str, &str)>) -> Option<Change> {
        if self.table == *slots.job_table() {
            return None;
        }
        let after = if self.effects.contains(&Effect::FreeSlot) {
            slots.freed(self.at)
        } else if self.effects.contains(&Effect::ReserveSlot) {
            slots.reserved_again(&self.table, self.at)
        } else {
            slots.clone()
        };
        let entry = match slots.is_rolling() && self.effects.contains(&Effect::FreeSlot) {
            true => interruption_alert(service, &after, by, self.at),
            false => sentences::entry(slots, &after, &self.effects, by, self.at),
        };
        Some((after.with_job_table(self.table.clone()), entry))
    }

    fn rollback(&self) -> Option<RollbackCause> {
        self.effects.iter().find_map(|effect| match effect {
            Effect::RollBack(cause) => Some(*cause),
            _ => None,
        })
    }
}

impl Handle {
    /// Adds what a runner waits for: the jobs, the readiness of its slot, and the proof of a switch.
    pub fn add_progress(
        &self,
        service: &str,
        slots: &Slots,
        release: Option<&Release>,
        status: &mut BuildsStatus,
    ) {
        status.jobs = sentences::job_views(service, slots, release);
        if let Some((probing, _)) = slots.probe() {
            let signals = self.signals(service);
            status.readiness = signals.readiness(&probing, slots.deployed());
            status.probe_status = signals.last_status(&probing, slots.deployed());
            status.unready_envoys = signals.unready_envoys(&probing, slots.deployed());
            status.stale_build = signals.is_stale(&probing, slots.deployed());
            status.partly_ready = signals.is_partly_ready(&probing, slots.deployed());
            status.starting = signals.is_starting(&probing, slots.deployed());
        }
        let failed = slots.own(release).and_then(|it| it.failed);
        status.closing_streams = failed.is_some_and(|at| self.now().since(at) < CLOSING)
            && self.signals(service).has_streams(&slots.spare);
        let is_unproven = self.stable_trial(service).is_some_and(|it| !it.is_proven());
        status.on_trial = is_unproven && slots.is_on_trial(self.now());
    }

    /// Cancels jobs, and waits until that is stored. Returns what it has done.
    pub async fn cancel(&self, request: AuthorizedCancel) -> Result<String, BuildError> {
        let answer = self.ask(|reply| Message::Cancel(request, reply)).await;
        answer.map_err(|error| BuildError::Unavailable(error.to_string()))?
    }
}

impl Engine {
    /// Lets the jobs of all services follow their releases, and ends those that are silent or late.
    pub(crate) async fn follow_jobs(&mut self) {
        let Some(compiled) = self.compiled() else {
            return;
        };
        let mut changes = Vec::new();
        for (service, slots) in &compiled.slots.builds {
            if slots.job_table().active().next().is_some() {
                let step = self.step_jobs(service, slots, Event::Tick);
                changes.extend(
                    step.change((service, slots), None)
                        .map(|it| (service.clone(), it)),
                );
            }
        }
        self.update_builds(compiled, changes.into_iter().collect())
            .await;
    }

    pub async fn cancel(&mut self, request: &AuthorizedCancel) -> Result<String, BuildError> {
        let AuthorizedCancel {
            service,
            build,
            actor,
            reason,
        } = request;
        self.reconcile().await;
        let (_, slots) = self.jobs().slots(service)?;
        let event = Event::Cancel {
            build: build.as_deref(),
            by: actor,
        };
        let step = self.step_jobs(service, &slots, event);
        self.store_step(service, &step, (actor, reason)).await?;
        if let Some(halt) = step.halt() {
            return Err(BuildError::of_halt(halt, None));
        }
        if step.rollback().is_some() {
            let reason = Dismissal::Cancelled(reason).to_string();
            let rolled_back = self.roll_back(service, actor, reason).await;
            rolled_back.map_err(BuildError::NotRolledBack)?;
        }
        let hold = self
            .release(service)
            .and_then(|it| sentences::hold(service, it));
        Ok(sentences::cancelled(service, &slots, &step.effects)
            + &hold.map(|it| format!("; {it}")).unwrap_or_default())
    }

    /// Handles an event that changes only the jobs, and their lease.
    pub(super) async fn report(
        &mut self,
        request: &AuthorizedRequest,
        event: Event<'_>,
    ) -> Result<(), BuildError> {
        let (_, slots) = self.jobs().slots(&request.service)?;
        let step = self.step_jobs(&request.service, &slots, event);
        self.carry_out_step(request, &step).await?;
        step.halt()
            .map_or(Ok(()), |halt| Err(BuildError::of_halt(halt, None)))
    }

    pub(super) fn step_jobs(&mut self, service: &str, slots: &Slots, event: Event<'_>) -> JobStep {
        let now = self.now();
        self.runners.heartbeats.observe(now);
        let mut facts = slots.job_facts(
            self.release(service),
            &self.handle.signals(service),
            self.runners.heartbeats.liveness(service),
        );
        if let Some(member) = self.fleet.member(service) {
            facts.takeover = self.jobs().takeover(service, member, slots);
            facts.is_in_group = member.spec.rules.group.is_some();
        }
        let mut table = slots.job_table().into_owned();
        let effects = table.step(event, &facts, now);
        JobStep {
            table,
            effects,
            at: now,
        }
    }

    /// Stores a runner's step, and starts the takeover that it asks for.
    pub(super) async fn carry_out_step(
        &mut self,
        request: &AuthorizedRequest,
        step: &JobStep,
    ) -> Result<(), BuildError> {
        let AuthorizedRequest { service, actor, .. } = request;
        self.store_step(service, step, (actor, &request.reason))
            .await?;
        match step.rollback() {
            Some(cause) => self.take_over(request, cause).await,
            None => Ok(()),
        }
    }

    pub(super) async fn store_step(
        &mut self,
        service: &str,
        step: &JobStep,
        by: (&str, &str),
    ) -> Result<(), BuildError> {
        let (compiled, slots) = self.jobs().slots(service)?;
        let change = step.change((service, &slots), Some(by));
        let changes = change.map(|change| (service.to_owned(), change));
        self.publish_builds(compiled, changes.into_iter().collect())
            .await
    }

    pub(super) async fn roll_back(
        &mut self,
        service: &str,
        actor: &str,
        reason: String,
    ) -> Result<(), CommandError> {
        let request = CommandRequest {
            command: Command::Rollback { force: false },
            actor: actor.to_owned(),
            reason,
            expected: Expected::default(),
            gate: None,
            key: None,
        };
        self.command(service, request).await
    }
}
