//! Frees a slot for the next job while a build has users on the canary. They go to home if that does no worse.
//! Otherwise they stay: a hotfix then gets home, and any other job is refused.

use ombre_plan::share::Share;
use ombre_release::builds::{HomeState, Slots, Usage};
use ombre_release::fleet::{Member, WayBack};
use ombre_release::jobs::{Event, RollbackCause, Stage, Takeover, Target};
use ombre_release::machine::{PhaseName, Ramp, Release};
use ombre_status::builds::{Commanded, alert, commanded};
use ombre_status::jobs as sentences;
use ombre_store::NewEntry;

use super::{AuthorizedRequest, BuildError, Intent, Jobs};
use crate::Engine;
use crate::release_log::Dismissal;

impl Jobs<'_> {
    /// Which job may ask for a candidate's rollback. That takes its whole group along.
    pub(super) fn takeover(&self, service: &str, own: &Member, slots: &Slots) -> Takeover {
        let running = self
            .fleet
            .peers(service)
            .filter(|(_, peer)| !peer.release.is_out());
        let of_peers = running.map(|(name, peer)| {
            let slots = self.slots(name).ok().map(|(_, slots)| slots);
            let orphaned = slots
                .as_ref()
                .filter(|it| self.runners.is_orphaned(name, it));
            takeover_of(peer, orphaned)
        });
        of_peers.fold(takeover_of(own, Some(slots)), Takeover::min)
    }

    /// An override would pass to another build, and with a sync log the other slot may lack writes.
    pub(super) fn may_swap(&self, service: &str) -> bool {
        let spec = self
            .compiled
            .and_then(|it| it.policy.planned_release_of(service));
        spec.is_some_and(|it| !it.rules.sync_log) && self.overridden_slot(service).is_none()
    }
}

impl Engine {
    /// Takes the canary from a candidate. The job asks again until that is decided.
    pub(super) async fn take_over(
        &mut self,
        request: &AuthorizedRequest,
        cause: RollbackCause,
    ) -> Result<(), BuildError> {
        let AuthorizedRequest { service, actor, .. } = request;
        let (now, build) = (
            self.now(),
            request.request.command.build().unwrap_or_default(),
        );
        // A small canary cannot take the users of a failing home, so a hotfix needs it in any case.
        let has_cap = self
            .fleet
            .member(service)
            .is_some_and(|it| it.terms.has_cap);
        if has_cap && cause == RollbackCause::Hotfix
            || self.fleet.request_takeover(service, now) == WayBack::Safe
        {
            // A refusal is logged, and the job asks again.
            drop(
                self.roll_back(service, actor, Dismissal::Replaced(build).to_string())
                    .await,
            );
            return Ok(());
        }
        // Below 100%, the better build first gets the rest of the users, if its ramp goes on.
        let is_settled = |it: &Release| {
            it.phase.share() == Share::FULL
                || it.has_passed_cap()
                || it.failed.is_some()
                || it.record.stalled
        };
        let keeps_users =
            |it: &Member| is_settled(&it.release) && it.way_back(now) == WayBack::Worse;
        if !self.fleet.member(service).is_some_and(keeps_users) {
            return Ok(());
        }
        let (_, slots) = self.jobs().slots(service)?;
        if cause == RollbackCause::Abandoned {
            let text = sentences::not_taken_over(service, &slots, self.release(service), build);
            return self.dismiss(request, &slots, text).await;
        }
        if !self.jobs().may_swap(service) {
            return Ok(());
        }
        let entry = alert("stable_failed", &sentences::yielded(&slots, build), now);
        self.swap_slots(service, slots.yielded(now), entry).await
    }

    /// An undo to the build that is still stable needs no deployment. It only preempts the candidate.
    pub(super) async fn undo_candidate(
        &mut self,
        request: &AuthorizedRequest,
    ) -> Result<(), BuildError> {
        let (_, slots) = self.jobs().slots(&request.service)?;
        let build = request.request.command.build();
        let is_running = !slots.is_return()
            && slots
                .own(self.release(&request.service))
                .is_some_and(|it| !it.is_out());
        let is_new_job = slots
            .job_table()
            .active()
            .all(|job| job.id != request.request.owner);
        if request.intent != Intent::UndoLease
            || build.is_none()
            || build != slots.stable.build.as_deref()
            || !is_running
            || !is_new_job
        {
            return Ok(());
        }
        self.take_over(request, RollbackCause::Hotfix).await?;
        Err(BuildError::RollingBack(slots.spare.to_string()))
    }

    /// Undoes a build that was left on the canary, for a hotfix. Like any undo, that is reverted if home does worse.
    pub(super) async fn vacate_canary(
        &mut self,
        request: &AuthorizedRequest,
    ) -> Result<(), BuildError> {
        let (service, now) = (&request.service, self.now());
        let (compiled, slots) = self.jobs().slots(service)?;
        let is_hotfix =
            request.intent == Intent::Lease && request.options.is_urgent && request.is_new(&slots);
        let is_due = is_hotfix
            && !request.request.force
            && slots.is_away()
            && slots.usage == Usage::Previous
            && !(slots.is_spare_failing(now)
                || self.runners.is_expected_home(service, &slots, self.now()))
            && slots
                .after(&request.request, self.release(service), now)
                .is_ok_and(|it| it.is_some())
            && super::moved_with(&compiled, service).is_empty()
            && self.jobs().may_swap(service);
        if !is_due {
            return Ok(());
        }
        let after = slots.switched(now);
        let entry = commanded(
            Commanded::Undo,
            &after,
            (&request.actor, &request.reason),
            now,
        );
        self.swap_slots(service, after, entry).await
    }

    /// Ends the job that has lost home to a hotfix, if that has stalled there. After a failed hotfix the job resumes,
    /// unless its own build is failing: the preemption has cut its watch short.
    pub(super) async fn end_preempted_job(
        &mut self,
        request: &AuthorizedRequest,
    ) -> Result<(), BuildError> {
        let (service, owner) = (&request.service, &request.request.owner);
        let (_, slots) = self.jobs().slots(service)?;
        let table = slots.job_table();
        let waiting = table
            .active()
            .find(|job| job.id == *owner && job.stage == Stage::Draining(Target::Home));
        let hotfix = slots
            .own(self.release(service))
            .filter(|_| slots.is_away() && !slots.is_return());
        let Some((job, hotfix)) = waiting.zip(hotfix) else {
            return Ok(());
        };
        let failing = self
            .handle
            .stable_trial(service)
            .and_then(|it| it.failing());
        let text = match (hotfix.failed, failing) {
            _ if hotfix.record.stalled && !hotfix.is_out() => {
                sentences::behind_stalled_hotfix(service, &slots)
            }
            // A job that began after the failure is an operator's rerun.
            (Some(failed), Some(count)) if job.since <= failed => {
                sentences::not_resumed(service, &slots, count)
            }
            _ => return Ok(()),
        };
        self.dismiss(request, &slots, text).await
    }

    /// Takes the requesting job out of the queue, and fails it with a message for its operator.
    async fn dismiss(
        &mut self,
        request: &AuthorizedRequest,
        slots: &Slots,
        text: String,
    ) -> Result<(), BuildError> {
        let service = &request.service;
        let step = self.step_jobs(service, slots, Event::Leave(&request.request.owner));
        self.store_step(service, &step, (&request.actor, &request.reason))
            .await?;
        Err(BuildError::NeedsOperator(text))
    }

    async fn swap_slots(
        &mut self,
        service: &str,
        after: Slots,
        entry: NewEntry,
    ) -> Result<(), BuildError> {
        let (compiled, _) = self.jobs().slots(service)?;
        self.publish_builds(
            compiled,
            [(service.to_owned(), (after, Some(entry)))].into(),
        )
        .await
    }
}

/// Which job may ask for one member's rollback. Without `slots`, only a hotfix may.
fn takeover_of(member: &Member, slots: Option<&Slots>) -> Takeover {
    let release = &member.release;
    let needs_job =
        slots.is_some_and(|it| it.home_state(Some(release)) == Some(HomeState::Serving));
    let is_stuck =
        release.shared_fault.is_some() || release.stable_failed.is_some() || release.record.stalled;
    if member.terms.is_return && !is_stuck || release.is_out() {
        Takeover::Never
    } else if needs_job && is_automatic(member) {
        Takeover::IfAbandoned
    } else {
        Takeover::ByHotfix
    }
}

/// Whether a release goes on without an operator.
pub(super) fn is_automatic(member: &Member) -> bool {
    let release = &member.release;
    member.spec.rules.ramp == Ramp::Automatic
        && (release.promoted
            || release.has_passed_cap()
            || matches!(
                release.phase.name(),
                PhaseName::Ramping | PhaseName::Suspect
            ))
        && release.paused.is_none()
        && release.approval.ready.is_none()
}
