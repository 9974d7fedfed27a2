//! The transitions of jobs.

use std::mem::discriminant;

use ombre_plan::probe::ReadyCheck;
use ombre_plan::smoke::SmokeToken;

use super::event::{Applicant, Effect, Event, Milestone, Offer, Refusal, RollbackCause, Wait};
use super::facts::{Facts, Spare, Takeover};
use super::job::{Claim, Job, Kind, Outcome, Reach, SmokeTest, Stage, Target};
use super::{JobTable, OvertakenBuild, ReleasedBuild};
use crate::duration::{Millis, Moment};

/// A runner needs this long after its timeout to stop its command and leave.
const WIND_DOWN: Millis = Millis::from_secs(60);
/// A partition silences all runners at once. The first to return gives the others this long to do so too.
pub(super) const REGROUP: Millis = Millis::from_secs(10);
/// The longest wait for the last reports of a smoke test.
const REPORTS: Millis = Millis::from_secs(10);

/// An error is the effect that keeps the sender's command from going ahead.
type Handled<T = ()> = Result<T, Effect>;

/// One step of a table.
struct Step<'s> {
    table: &'s mut JobTable,
    facts: &'s Facts<'s>,
    now: Moment,
    effects: Vec<Effect>,
}

impl JobTable {
    /// Brings all jobs up to date with the facts, and then handles the event.
    pub fn step(&mut self, event: Event<'_>, facts: &Facts<'_>, now: Moment) -> Vec<Effect> {
        let mut step = Step {
            table: self,
            facts,
            now,
            effects: Vec::new(),
        };
        step.advance();
        let halt = step.handle(event).err();
        let mut effects = step.effects;
        effects.extend(halt);
        self.forget_oldest();
        effects
    }

    fn forget_oldest(&mut self) {
        let ended = self.jobs.iter().filter(|job| job.stage.has_ended());
        let mut excess = ended.count().saturating_sub(Self::MOST_QUEUED);
        self.jobs.retain(|job| {
            let is_forgotten = excess > 0 && job.stage.has_ended();
            excess -= usize::from(is_forgotten);
            !is_forgotten
        });
        let excess = self.overtaken.len().saturating_sub(Self::MOST_QUEUED + 1);
        self.overtaken.drain(..excess);
    }
}

impl Step<'_> {
    fn handle(&mut self, event: Event<'_>) -> Handled {
        match event {
            Event::Tick => Ok(()),
            Event::Heard(id) => {
                self.revive(id);
                Ok(())
            }
            Event::Request(applicant, offer) => self.request(&applicant, offer),
            Event::Renew(id) => self.renew(id),
            Event::Deployed(id, check) => self.await_ready(id, check),
            Event::Test(id, token) => self.start_test(id, token),
            Event::Release(applicant) => self.release(&applicant),
            Event::ReleaseUnattended(applicant) => self.release_unattended(&applicant),
            Event::Switch(id) => self.switch(id),
            Event::Follow(applicant) => self.follow(&applicant),
            Event::Stop(applicant) => {
                self.stop(&applicant);
                Ok(())
            }
            Event::Leave(id) => self.leave(id),
            Event::Cancel { build, by } => self.cancel(build, by),
        }
    }

    // === Time and facts ===

    fn advance(&mut self) {
        let due = self
            .table
            .active()
            .map(|job| (job.id.clone(), self.due_stage(job)));
        for (id, stage) in Vec::from_iter(due) {
            self.enter(&id, stage);
        }
    }

    fn due_stage(&self, job: &Job) -> Stage {
        let facts = self.facts;
        let stage = match &job.stage {
            stage if stage.has_lease() && facts.spare != Spare::Reserved(&job.id) => {
                stage.ended(Outcome::Failed)
            }
            stage if stage.follows_release() => facts.stage_of(job.build.as_deref(), stage),
            Stage::Testing(test) => Stage::Testing(test.clone().with(&facts.smoke_answers)),
            stage => stage.clone(),
        };
        if stage.has_ended() {
            stage
        } else if !facts.liveness.has(&job.id) {
            stage.silenced()
        } else if job.deadline.is_some_and(|deadline| self.now >= deadline) {
            stage.interrupted(Outcome::TimedOut)
        } else {
            stage
        }
    }

    /// Gives a silent job its claim back, unless another job has needed it.
    fn revive(&mut self, id: &str) {
        let Some(job) = self.table.job(id) else {
            return;
        };
        let Stage::Ended(Outcome::Silent(claim)) = job.stage else {
            return;
        };
        let stage = match (claim, &self.facts.spare) {
            (Claim::Place, _) => Stage::Queued {
                returned: self.silent_beside(job).map(|_| self.now),
            },
            (Claim::Lease | Claim::StopLease, Spare::Free(since)) if *since <= job.since => {
                self.effects.push(Effect::ReserveSlot);
                match claim {
                    Claim::StopLease => Stage::Stopping(Outcome::Left),
                    _ => Stage::Deploying,
                }
            }
            (Claim::Lease | Claim::StopLease, _) => return,
            (Claim::Release, _) => self.facts.stage_of(job.build.as_deref(), &job.stage),
        };
        self.enter(id, stage);
    }

    // === The queue ===

    fn request(&mut self, applicant: &Applicant<'_>, offer: Offer) -> Handled {
        self.check(applicant)?;
        let stage = self.stage(applicant.id);
        let has_lease = stage.is_some_and(Stage::has_lease);
        let is_active = stage.is_some_and(|it| !it.has_ended());
        match (offer, applicant.build) {
            // The runner has missed the first answer.
            _ if has_lease => {}
            (Offer::Refused, _) if is_active => {
                self.enter(applicant.id, Stage::Ended(Outcome::Failed));
            }
            (Offer::Refused, _) => {}
            (Offer::NotNeeded, _) => self.attach(applicant),
            (_, Some(build)) if !self.facts.is_for_home(build) => {
                return self.take_turn(applicant, build, offer);
            }
            (Offer::Free, _) => self.admit(applicant, Stage::Deploying),
            (_, Some(_)) => self.admit(applicant, Stage::Draining(Target::Home)),
            (_, None) => {}
        }
        Ok(())
    }

    fn take_turn(&mut self, applicant: &Applicant<'_>, build: &str, offer: Offer) -> Handled {
        let id = applicant.id;
        let has_place = |job: &Job| job.id == id && job.has_build(build);
        if !self.table.queue().any(has_place) {
            self.join(applicant, build)?;
        }
        let place = self.table.queue().take_while(|job| job.id != id).count() + 1;
        let first = self.table.queue().next().filter(|job| job.id != id);
        let behind = first.or_else(|| self.awaited_runner(id));
        let behind = behind.map(|job| job.build.clone().unwrap_or_default());
        match (&behind, offer) {
            (None, Offer::Free) => {
                self.start(id, build);
                return Ok(());
            }
            (None, Offer::Draining) => self.enter(id, Stage::Draining(Target::Canary)),
            (None, _) => {
                self.enter(id, Stage::QUEUED);
                self.take_over(applicant);
            }
            (Some(_), _) if place > 1 => self.enter(id, Stage::QUEUED),
            (Some(_), _) => {}
        }
        Err(Effect::Wait(Wait::Turn { place, behind }))
    }

    fn join(&mut self, applicant: &Applicant<'_>, build: &str) -> Handled {
        self.table.jobs.retain(|job| job.id != applicant.id);
        if applicant.is_urgent || applicant.is_undo {
            self.overtake(build, kind_of(applicant));
        }
        if self.table.queue().count() >= JobTable::MOST_QUEUED {
            return Err(Refusal::QueueFull(JobTable::MOST_QUEUED).into());
        }
        self.admit(applicant, Stage::QUEUED);
        Ok(())
    }

    /// A silent job that may be about to return, because this one just has.
    fn awaited_runner(&self, id: &str) -> Option<&Job> {
        let Stage::Queued { returned } = self.stage(id)? else {
            return None;
        };
        let silent = self.table.jobs.iter().rfind(|job| job.stage.is_silent())?;
        (self.now.since((*returned)?) < REGROUP).then_some(silent)
    }

    /// Another job that fell silent at about the same time as this one.
    fn silent_beside(&self, job: &Job) -> Option<&Job> {
        self.table.jobs.iter().find(|other| {
            let gap = other
                .since
                .since(job.since)
                .max(job.since.since(other.since));
            other.id != job.id && other.stage.is_silent() && gap < REGROUP
        })
    }

    /// Ends every job that would release another build after this one. A deploy command is not interrupted for that.
    fn overtake(&mut self, build: &str, kind: Kind) {
        // Another job for the same build overwrites nothing, so it only loses its place. One that is as urgent keeps it,
        // or the two would overtake each other with every request.
        self.table.jobs.retain(|job| {
            let is_as_urgent = job.kind == kind || job.kind == Kind::Urgent;
            is_as_urgent || !(job.has_build(build) && job.stage.is_in_queue())
        });
        self.table.overtaken.retain(|it| it.build != build);
        let earlier = self.table.jobs.iter().filter_map(|job| {
            let is_unreleased = match &job.stage {
                Stage::Ended(Outcome::Silent(claim)) => {
                    matches!(claim, Claim::Place | Claim::Lease)
                }
                stage => stage.outcome().is_none() && !stage.follows_release(),
            };
            let own = job.build.as_deref()?;
            let stage = job.stage.interrupted(Outcome::Overtaken(build.to_owned()));
            (is_unreleased && own != build && Some(own) != self.facts.stable)
                .then(|| (job.id.clone(), own.to_owned(), stage))
        });
        for (id, own, stage) in Vec::from_iter(earlier) {
            self.enter(&id, stage);
            self.table.overtaken.push(OvertakenBuild {
                build: own,
                by: build.to_owned(),
            });
        }
    }

    /// Gives a job the lease. The silent ones before it have missed their turn.
    fn start(&mut self, id: &str, build: &str) {
        self.table.overtaken.retain(|it| it.build != build);
        for job in self.table.jobs.iter_mut().take_while(|job| job.id != id) {
            if let Stage::Ended(Outcome::Silent(Claim::Place | Claim::Lease)) = job.stage {
                job.stage = Stage::Ended(match job.has_build(build) {
                    true => Outcome::Failed,
                    false => Outcome::Overtaken(build.to_owned()),
                });
            }
        }
        self.enter(id, Stage::Deploying);
    }

    /// Has the candidate rolled back for the job whose turn it is.
    fn take_over(&mut self, applicant: &Applicant<'_>) {
        let Spare::Candidate(build, _) = self.facts.spare else {
            return;
        };
        let is_abandoned = self.table.is_orphaned(build, &self.facts.liveness);
        let cause = match self.facts.takeover {
            Takeover::Never => return,
            _ if applicant.is_urgent || applicant.is_undo => RollbackCause::Hotfix,
            Takeover::IfAbandoned if is_abandoned => RollbackCause::Abandoned,
            Takeover::ByHotfix | Takeover::IfAbandoned => return,
        };
        self.effects.push(Effect::RollBack(cause));
    }

    // === The lease ===

    fn renew(&self, id: &str) -> Handled {
        match self.stage(id) {
            Some(Stage::Ending(Outcome::Overtaken(_), None)) => Ok(()),
            _ => self.leased(id).map(drop),
        }
    }

    fn await_ready(&mut self, id: &str, check: ReadyCheck) -> Handled {
        match self.leased(id)? {
            Stage::Deploying => {
                let probed = check.url().map(Milestone::Probed);
                self.effects.extend(probed.map(Effect::Record));
            }
            Stage::AwaitingReady(_) => {}
            _ => return Ok(()),
        }
        self.enter(id, Stage::AwaitingReady(check));
        Ok(())
    }

    fn start_test(&mut self, id: &str, token: SmokeToken) -> Handled {
        if matches!(self.leased(id)?, Stage::Deploying | Stage::AwaitingReady(_)) {
            self.effects.push(Effect::Record(Milestone::Tested));
            self.enter(id, Stage::Testing(SmokeTest::new(token)));
        }
        Ok(())
    }

    /// Passes a job's smoke test, if it has one. Returns whether that is evidence for its build.
    fn conclude_test(&mut self, id: &str) -> Handled<bool> {
        let Some(Stage::Testing(mut test)) = self.stage(id).cloned() else {
            return Ok(false);
        };
        let ended = *test.ended.get_or_insert(self.now);
        if !self.facts.has_smoke_reports && self.now.since(ended) < REPORTS {
            self.enter(id, Stage::Testing(test));
            return Err(Effect::Wait(Wait::Reports));
        }
        match test.reach {
            Reach::Unanswered if test.has_failure => Err(Refusal::OnlyFailures.into()),
            Reach::Unanswered => Err(Refusal::Untested.into()),
            reach => Ok(reach == Reach::Served && !test.has_failure),
        }
    }

    fn stop(&mut self, applicant: &Applicant<'_>) {
        let before = self.table.job(applicant.id);
        let outcome = before.and_then(|job| job.stage.outcome().cloned());
        let build = before.and_then(|job| job.build.clone());
        let applicant = Applicant {
            build: build.as_deref(),
            ..*applicant
        };
        self.table.jobs.retain(|job| job.id != applicant.id);
        self.admit(
            &applicant,
            Stage::Stopping(outcome.unwrap_or(Outcome::Left)),
        );
    }

    // === The release ===

    fn release(&mut self, applicant: &Applicant<'_>) -> Handled {
        let has_failed = self.table.job(applicant.id).is_some_and(|job| {
            job.stage == Stage::Ended(Outcome::Failed) && job.build.as_deref() == applicant.build
        });
        if has_failed {
            return Err(Refusal::LeaseLost.into());
        }
        self.hand_over(applicant, true)?;
        let stage = match applicant.build == self.facts.stable {
            true => Stage::Returning,
            false => Stage::Ramping,
        };
        self.set(applicant.id, stage.clone());
        self.admit(applicant, stage);
        Ok(())
    }

    fn release_unattended(&mut self, applicant: &Applicant<'_>) -> Handled {
        self.hand_over(applicant, false)?;
        if self.stage(applicant.id).is_some_and(Stage::has_lease) {
            self.set(applicant.id, Stage::Ended(Outcome::Left));
        }
        Ok(())
    }

    /// Lets the release of a build begin.
    fn hand_over(&mut self, applicant: &Applicant<'_>, has_heartbeats: bool) -> Handled {
        self.check(applicant)?;
        if let Some(Stage::Ended(Outcome::Silent(Claim::Lease))) = self.stage(applicant.id) {
            return Err(Refusal::LeaseLost.into());
        }
        let is_smoke_tested = self.conclude_test(applicant.id)?;
        self.table.released = applicant.build.map(|build| ReleasedBuild {
            build: build.to_owned(),
            kind: kind_of(applicant),
            has_heartbeats,
            is_smoke_tested,
        });
        Ok(())
    }

    fn switch(&mut self, id: &str) -> Handled {
        self.leased(id)?;
        self.conclude_test(id)?;
        self.set(id, Stage::Switching);
        Ok(())
    }

    fn follow(&mut self, applicant: &Applicant<'_>) -> Handled {
        let job = self.table.job(applicant.id);
        match job.and_then(Job::refusal) {
            Some(Refusal::Overtaken { .. }) => return Ok(()),
            Some(refusal) => return Err(refusal.into()),
            None if job.is_none() => self.attach(applicant),
            None => {}
        }
        let Some(stage) = self.stage(applicant.id).filter(|it| it.follows_release()) else {
            return Ok(());
        };
        let is_candidate = matches!(stage, Stage::Ramping | Stage::Watching | Stage::Returning);
        let may_hurry = applicant.is_urgent && is_candidate && !self.facts.is_in_group;
        let released = self.table.released.as_mut();
        if let Some(released) = released.filter(|it| Some(&*it.build) == applicant.build) {
            released.has_heartbeats = true;
            if may_hurry && released.kind != Kind::Urgent {
                released.kind = Kind::Urgent;
                self.effects.push(Effect::Record(Milestone::Hurried));
            }
        }
        Ok(())
    }

    /// Lets a job follow a release that it has not started.
    fn attach(&mut self, applicant: &Applicant<'_>) {
        let before = self.stage(applicant.id);
        let stage = self
            .facts
            .stage_of(applicant.build, before.unwrap_or(&Stage::QUEUED));
        if !stage.has_ended() {
            self.admit(applicant, stage);
        } else if before.is_some_and(|it| !it.has_ended()) {
            self.enter(applicant.id, stage);
        }
    }

    // === The end ===

    fn leave(&mut self, id: &str) -> Handled {
        let stage = self.stage(id).ok_or(Refusal::LeaseLost)?;
        self.enter(id, stage.ended(Outcome::Left));
        Ok(())
    }

    fn cancel(&mut self, build: Option<&str>, by: &str) -> Handled {
        let table = &*self.table;
        let ramping = self.facts.ramping();
        let running = table.active().find(|job| !job.stage.is_in_queue());
        let first = || table.queue().next()?.build.as_deref();
        let build = match (build, running) {
            (None, Some(job)) => job.build.as_deref(),
            _ => build.or(ramping).or_else(first),
        };
        let own = table
            .jobs
            .iter()
            .filter(|job| job.build.as_deref() == build);
        let own = own.filter(|job| !job.stage.has_ended() || job.stage.is_silent());
        let (cancelled, rolls_back) = (
            Vec::from_iter(own.cloned()),
            ramping.is_some() && ramping == build,
        );
        if cancelled.is_empty() && !rolls_back {
            return Err(Refusal::NoJob.into());
        }
        for Job {
            id, build, stage, ..
        } in cancelled
        {
            self.enter(&id, stage.interrupted(Outcome::Cancelled(by.to_owned())));
            let stage = stage.name();
            self.effects
                .push(Effect::Record(Milestone::Cancelled { build, stage }));
        }
        if rolls_back {
            self.effects
                .push(Effect::RollBack(RollbackCause::Cancelled));
        }
        Ok(())
    }

    // === One job ===

    fn stage(&self, id: &str) -> Option<&Stage> {
        Some(&self.table.job(id)?.stage)
    }

    fn check(&self, applicant: &Applicant<'_>) -> Handled {
        let refusal = self.table.refusal(applicant, self.facts.stable);
        refusal.map_or(Ok(()), |refusal| Err(refusal.into()))
    }

    /// The stage of a job that may go on with its lease.
    fn leased(&self, id: &str) -> Handled<&Stage> {
        let job = self.table.job(id).ok_or(Refusal::LeaseLost)?;
        match job.refusal() {
            None if job.stage.has_lease() => Ok(&job.stage),
            refusal => Err(refusal.unwrap_or(Refusal::LeaseLost).into()),
        }
    }

    /// Moves a runner's job to a stage, or starts a new job there.
    fn admit(&mut self, applicant: &Applicant<'_>, stage: Stage) {
        let id = applicant.id;
        let is_own = |job: &Job| job.id == id && job.build.as_deref() == applicant.build;
        if self.table.active().any(is_own) {
            return self.enter(id, stage);
        }
        self.table.jobs.retain(|job| job.id != id);
        let deadline = |timeout| self.now.after(timeout).after(WIND_DOWN);
        self.table.jobs.push(Job {
            id: id.to_owned(),
            build: applicant.build.map(str::to_owned),
            kind: kind_of(applicant),
            stage,
            since: self.now,
            deadline: applicant.timeout.map(deadline),
        });
    }

    /// Moves a job to a stage, and frees the slot if that ends its lease.
    fn enter(&mut self, id: &str, stage: Stage) {
        let had_lease = self.stage(id).is_some_and(Stage::has_lease);
        if had_lease && !stage.has_lease() && self.facts.spare == Spare::Reserved(id) {
            self.effects.push(Effect::FreeSlot);
        }
        self.set(id, stage);
    }

    /// The same for a job whose lease passes to its release.
    fn set(&mut self, id: &str, stage: Stage) {
        if let Some(job) = self.table.jobs.iter_mut().find(|job| job.id == id) {
            if discriminant(&job.stage) != discriminant(&stage) {
                job.since = self.now;
            }
            job.stage = stage;
        }
    }
}

const fn kind_of(applicant: &Applicant<'_>) -> Kind {
    match (applicant.is_urgent, applicant.is_undo) {
        (true, _) => Kind::Urgent,
        (false, true) => Kind::Undo,
        (false, false) => Kind::Normal,
    }
}
