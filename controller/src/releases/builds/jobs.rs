//! Lets jobs take turns in order of arrival, and take over from one that has gone. Places are stored, and heartbeats are
//! not, so each job gets a new lease when a controller begins to lead.

use ombre_release::breaker::Circuit;
use ombre_release::builds::{Attendance, BuildCommand, HomeState, Slots};
use ombre_release::duration::{Millis, Moment};
use ombre_release::fleet::Member;
use ombre_release::machine::{Command, CommandRequest, Expected, PhaseName, Ramp};
use tracing::debug;

use super::request::{BuildError, Intent, SignedRequest};
use crate::releases::Engine;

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

    /// Takes the heartbeat of a job that waits for its verdict. It may be a rerun of one that has gone.
    pub(super) async fn attend(&mut self, signed: &SignedRequest) -> Result<(), BuildError> {
        let (_, mut slots) = self.slots(&signed.service)?;
        if slots.serial().is_some()
            && signed.request.command.build() == slots.spare.build.as_deref()
        {
            self.hear(&signed.service, Speaker::Running);
            slots.jobs.running = Attendance::Present;
        }
        self.store_slots(&signed.service, slots).await
    }

    /// Stores what an answer means for later commands: the sender's place in the queue, and that there was an attempt.
    pub(super) async fn remember<T>(
        &mut self,
        signed: &SignedRequest,
        answer: Result<T, BuildError>,
    ) -> Result<T, BuildError> {
        let SignedRequest {
            service, request, ..
        } = signed;
        let (_, mut slots) = self.slots(service)?;
        let is_attempt = match &request.command {
            BuildCommand::Undo => false,
            BuildCommand::Reserve { build: None } => !matches!(answer, Err(BuildError::Kept(..))),
            command => command.build() != slots.stable.build.as_deref(),
        };
        if is_attempt {
            slots.note_attempt();
        }
        let answer = match (answer, signed.queued_build(&slots)) {
            (Err(BuildError::Starting), _) => Err(BuildError::Starting),
            (Err(error), Some(build)) if error.is_wait() && signed.can_wait => {
                let place = slots
                    .jobs
                    .join(&request.owner, build)
                    .ok_or(BuildError::QueueFull)?;
                self.hear(service, Speaker::Waiting(request.owner.clone()));
                Err(BuildError::Queued(place, error.into()))
            }
            (answer, _) => {
                slots
                    .jobs
                    .queue
                    .retain(|place| place.owner != request.owner);
                answer
            }
        };
        self.store_slots(service, slots).await?;
        answer
    }

    /// Drops the jobs that have fallen silent.
    pub(in crate::releases) async fn expire_jobs(&mut self) {
        let Some(compiled) = self.compiled() else {
            return;
        };
        let now = self.now();
        self.pipelines.retain(|_, heard| now.since(*heard) < LEASE);
        let changes = compiled.slots.builds.iter().filter_map(|(service, slots)| {
            let mut jobs = slots.jobs.clone();
            jobs.queue.retain(|place| {
                now.since(self.last_heard(service, Speaker::Waiting(place.owner.clone()))) < LEASE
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
        if let Err(error) = self.publish_builds(compiled, changes).await {
            debug!(%error, "cannot update the slots yet; retrying");
        }
    }

    /// Rolls back a candidate that no job would bring home, for the job whose turn it is.
    pub(super) async fn take_over(&mut self, signed: &SignedRequest) {
        let service = signed.service.as_str();
        let Some(own) = self.fleet.member(service) else {
            return;
        };
        let peers = self
            .fleet
            .peers(service)
            .filter(|(_, peer)| !peer.release.is_out());
        if !peers
            .chain([(service, own)])
            .all(|(name, member)| self.is_abandoned(name, member))
        {
            return;
        }
        let build = signed.request.command.build().unwrap_or_default();
        let request = CommandRequest {
            command: Command::Rollback { force: false },
            actor: signed.actor.clone(),
            reason: format!("its job has gone, and build {build} takes over"),
            expected: Expected::default(),
            gate: None,
            key: None,
        };
        // A refusal is logged, and the job asks again.
        drop(self.command(service, request).await);
    }

    /// Whether its job has gone, no operator has a say in it, and its users lose nothing by going home.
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
        let is_home_well = member.stable_fault().is_none()
            && release.stable_failed.is_none()
            && self.fleet.circuits(member).stable == Circuit::Closed;
        has_gone && is_automatic && is_home_well
    }
}

impl SignedRequest {
    /// The build of a job that has to wait for its turn. An undo and a return home go first.
    pub(super) fn queued_build(&self, slots: &Slots) -> Option<&str> {
        let build = self.request.command.build()?;
        (self.intent == Intent::Lease && self.is_new(slots)).then_some(build)
    }
}
