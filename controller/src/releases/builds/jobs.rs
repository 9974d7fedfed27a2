//! Lets jobs take turns in order of arrival, and take over from one that has gone. Places are stored, and heartbeats are
//! not, so each job gets a new lease when a controller begins to lead.

use ombre_release::breaker::Circuit;
use ombre_release::builds::{Attendance, BuildCommand, HomeState, Slots};
use ombre_release::duration::{Millis, Moment};
use ombre_release::fleet::Member;
use ombre_release::machine::{Command, CommandRequest, Expected, PhaseName, Ramp};

use super::request::{BuildError, Intent, SignedRequest};
use crate::releases::Engine;
use crate::releases::sentences::builds::{Commanded, commanded};

/// A pipeline that has been silent for this long has ended.
const LEASE: Millis = Millis::from_secs(20);

/// Who has been heard, within one service.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::releases) enum Speaker {
    /// The pipeline of the lease, the candidate or the stable build.
    Running,
    /// The owner of a place in the queue.
    Waiting(String),
}

impl Engine {
    pub(super) fn hear(&mut self, service: &str, speaker: Speaker) {
        self.pipelines
            .insert((service.to_owned(), speaker), self.now());
    }

    /// Whether the pipeline of the lease, the candidate or the stable build may still be running.
    pub(super) fn has_pipeline(&self, service: &str, slots: &Slots) -> bool {
        let heard = self.last_heard(service, Speaker::Running);
        self.now().since(slots.changed_at().max(heard)) < LEASE
    }

    fn last_heard(&self, service: &str, speaker: Speaker) -> Moment {
        *self
            .pipelines
            .get(&(service.to_owned(), speaker))
            .unwrap_or(&self.started)
    }

    /// Takes the heartbeat of a job that waits for its verdict. It may be a rerun of one that has gone, also with `--urgent`.
    pub(super) async fn attend(&mut self, signed: &SignedRequest) -> Result<(), BuildError> {
        let service = &signed.service;
        let (compiled, mut slots) = self.slots(service)?;
        let build = signed.request.command.build();
        let is_candidate = slots.serial().is_some() && build == slots.spare.build.as_deref();
        if is_candidate
            || slots.is_away() && slots.can_undo() && build == slots.stable.build.as_deref()
        {
            self.hear(service, Speaker::Running);
            slots.jobs.running = Attendance::Present;
        }
        // Leaving a group would give the candidate other users.
        let is_alone = self
            .fleet
            .member(service)
            .is_some_and(|it| it.spec.rules.group.is_none() && !it.release.is_out());
        if is_candidate && is_alone && signed.options.is_urgent && !slots.jobs.is_urgent {
            slots.jobs.is_urgent = true;
            let entry = commanded(
                Commanded::Release,
                &slots,
                (&signed.actor, &signed.reason),
                self.now(),
            );
            return self
                .publish_builds(compiled, [(service.clone(), (slots, Some(entry)))].into())
                .await;
        }
        self.store_slots(service, slots).await
    }

    /// Stores what an answer means for later commands: the sender's place in the queue, and that there was an attempt.
    pub(super) async fn remember(
        &mut self,
        signed: &SignedRequest,
        answer: Result<Option<String>, BuildError>,
    ) -> Result<Option<String>, BuildError> {
        let SignedRequest {
            service, request, ..
        } = signed;
        let (_, mut slots) = self.slots(service)?;
        let is_attempt = match &request.command {
            BuildCommand::Undo => false,
            _ if signed.intent == Intent::StopLease => false,
            BuildCommand::Reserve { build: None } => !matches!(answer, Err(BuildError::Kept(..))),
            command => command.build() != slots.stable.build.as_deref(),
        };
        if is_attempt {
            slots.note_attempt();
        }
        let owner = &request.owner;
        let answer = match (answer, signed.queued_build(&slots)) {
            (answer @ Err(BuildError::Starting | BuildError::Unavailable(_)), _) => answer,
            (Err(error), Some(build)) if error.wait().is_some() && signed.can_wait => {
                signed.overtake(build, &mut slots);
                let place = slots.jobs.join(owner, build).ok_or(BuildError::QueueFull)?;
                self.hear(service, Speaker::Waiting(owner.clone()));
                Err(BuildError::Queued(place, error.into()))
            }
            (answer, _) => {
                slots.jobs.leave(owner);
                answer
            }
        };
        self.store_slots(service, slots).await?;
        answer
    }

    /// Notes the jobs that have fallen silent.
    pub(in crate::releases) async fn expire_jobs(&mut self) {
        let Some(compiled) = self.compiled() else {
            return;
        };
        let now = self.now();
        self.pipelines.retain(|_, heard| now.since(*heard) < LEASE);
        let changes = compiled.slots.builds.iter().filter_map(|(service, slots)| {
            let mut jobs = slots.jobs.clone();
            jobs.expire(|owner| {
                now.since(self.last_heard(service, Speaker::Waiting(owner.to_owned()))) >= LEASE
            });
            let is_needed = slots.is_away() || slots.testable().is_some();
            if jobs.running == Attendance::Present
                && is_needed
                && !self.has_pipeline(service, slots)
            {
                jobs.running = Attendance::Gone;
            }
            (jobs != slots.jobs).then(|| {
                let mut slots = slots.clone();
                slots.jobs = jobs;
                (service.clone(), (slots, None))
            })
        });
        let changes = changes.collect();
        self.update_builds(compiled, changes).await;
    }

    /// Rolls back the candidate for the job whose turn it is, if that is urgent or no job would bring the candidate home.
    pub(super) async fn take_over(&mut self, signed: &SignedRequest) {
        let service = signed.service.as_str();
        let Some(own) = self.fleet.member(service) else {
            return;
        };
        let peers = self
            .fleet
            .peers(service)
            .filter(|(_, peer)| !peer.release.is_out());
        let is_urgent = signed.options.is_urgent;
        let may_go = |(name, member)| {
            self.is_dispensable(member) && (is_urgent || self.is_abandoned(name, member))
        };
        if !peers.chain([(service, own)]).all(may_go) {
            return;
        }
        let build = signed.request.command.build().unwrap_or_default();
        let reason = if is_urgent {
            format!("the urgent build {build} takes over")
        } else {
            format!("its job has gone, and build {build} takes over")
        };
        let request = CommandRequest {
            command: Command::Rollback { force: false },
            actor: signed.actor.clone(),
            reason,
            expected: Expected::default(),
            gate: None,
            key: None,
        };
        // A refusal is logged, and the job asks again.
        drop(self.command(service, request).await);
    }

    /// Whether its job has gone, and no operator has a say in it.
    fn is_abandoned(&self, service: &str, member: &Member) -> bool {
        let release = &member.release;
        let has_gone = self.slots(service).is_ok_and(|(_, slots)| {
            slots.jobs.running == Attendance::Gone
                && slots.home_state(Some(release)) == Some(HomeState::Serving)
        });
        let is_automatic = member.spec.rules.ramp == Ramp::Automatic
            && (release.promoted
                || matches!(
                    release.phase.name(),
                    PhaseName::Ramping | PhaseName::Suspect
                ))
            && release.paused.is_none()
            && release.approval.ready.is_none();
        has_gone && is_automatic
    }

    /// Whether its users lose nothing by going back to the stable build.
    fn is_dispensable(&self, member: &Member) -> bool {
        let release = &member.release;
        let is_stable_well = member.stable_fault().is_none()
            && release.stable_failed.is_none()
            && self.fleet.circuits(member).stable == Circuit::Closed;
        !member.terms.is_return
            && !release.is_out()
            && (is_stable_well || release.shared_fault.is_some())
    }
}

impl SignedRequest {
    /// The build of a job that has to wait for its turn. A return home needs none.
    pub(super) fn queued_build(&self, slots: &Slots) -> Option<&str> {
        let build = self.request.command.build()?;
        let is_job = matches!(self.intent, Intent::Lease | Intent::UndoLease);
        (is_job && slots.stable.build.as_deref() != Some(build)).then_some(build)
    }

    /// Refuses to release or to probe a build that would overwrite a later one. Its deployment is never interrupted.
    pub(super) fn check_order(&self, slots: &Slots) -> Result<(), BuildError> {
        let build = match &self.intent {
            Intent::Renew | Intent::Abandon => None,
            Intent::UndoTo(build) => Some(build.as_str()),
            _ => self.request.command.build(),
        };
        let Some(build) = build.filter(|it| slots.stable.build.as_deref() != Some(it)) else {
            return Ok(());
        };
        let later = slots
            .jobs
            .overtaker(&self.request.owner, build, self.request.retry);
        later.map_or(Ok(()), |later| {
            Err(BuildError::Overtaken(build.to_owned(), later.to_owned()))
        })
    }

    /// Takes the job out of the queue, if it is its turn.
    pub(super) fn take_turn(&self, slots: &mut Slots) -> Result<(), BuildError> {
        let Some(build) = self.queued_build(slots) else {
            return Ok(());
        };
        self.overtake(build, slots);
        if let Some(place) = slots.jobs.ahead_of(&self.request.owner).next() {
            return Err(BuildError::Ahead(place.build.clone()));
        }
        slots.jobs.start(&self.request.owner, build);
        Ok(())
    }

    /// Lets a hotfix or an undo that has just arrived go first.
    fn overtake(&self, build: &str, slots: &mut Slots) {
        let goes_first = self.options.is_urgent || self.intent == Intent::UndoLease;
        if goes_first && !slots.jobs.has(&self.request.owner) {
            let deploying = slots
                .lease()
                .filter(|it| it.build != slots.stable.build)
                .cloned();
            slots.jobs.overtake(build, deploying.as_ref());
        }
    }
}
