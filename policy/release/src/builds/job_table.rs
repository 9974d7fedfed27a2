//! Joins the slots to the jobs that deploy to them.

use std::borrow::Cow;

use ombre_plan::probe::ProbeOptions;

use super::{ChangeKind, Jobs, Probing, RESERVATION, Reservation, Signals, Slots, Usage};
use crate::duration::Moment;
use crate::jobs::{Facts, JobTable, Liveness, Spare, Stage, Takeover};
use crate::machine::Release;

impl Slots {
    /// Their jobs. Those that a controller before 0.4.0 has stored are translated.
    #[must_use]
    pub fn job_table(&self) -> Cow<'_, JobTable> {
        match &self.job_table {
            Some(table) => Cow::Borrowed(table),
            None => Cow::Owned(self.jobs.to_table(self)),
        }
    }

    /// These slots with other jobs.
    #[must_use]
    pub fn with_job_table(mut self, table: JobTable) -> Self {
        self.jobs = Jobs::default();
        self.probing.take_if(|it| !it.includes_stable);
        if table.holder().is_some() && matches!(self.usage, Usage::Reserved(_)) {
            self.last.kind = ChangeKind::Leased;
        }
        self.job_table = Some(table);
        self
    }

    /// These slots with the reservation of the job that has the lease, for a runner that has returned.
    #[must_use]
    pub fn reserved_again(&self, table: &JobTable, now: Moment) -> Self {
        let mut next = self.next(ChangeKind::Other, now);
        let Some(job) = table.holder() else {
            return next;
        };
        let reservation = Reservation {
            owner: job.id.clone(),
            build: job.build.clone(),
            until: now.after(RESERVATION),
        };
        match next.deployment_mut() {
            Some(deployment) => deployment.reservation = Some(reservation),
            None => next.usage = Usage::Reserved(reservation),
        }
        next
    }

    /// What filters probe: the slot of a job that waits for it, or both slots while the canary may have died.
    #[must_use]
    pub fn probe(&self) -> Option<(Probing, ProbeOptions)> {
        let table = self.job_table();
        let of_job = table.holder().and_then(|job| match &job.stage {
            Stage::AwaitingReady(check) => {
                let (request, options) = check.call()?;
                Some((Probing::of_spare(request, job.since), options))
            }
            _ => None,
        });
        of_job.or_else(|| Some((self.probing.clone()?, ProbeOptions::default())))
    }

    /// Whether a probe or a smoke test is running.
    #[must_use]
    pub fn is_checked(&self) -> bool {
        self.probe().is_some() || self.job_table().smoke_token().is_some()
    }

    /// Whether the candidate is a hotfix.
    #[must_use]
    pub fn has_hotfix(&self) -> bool {
        let build = self.spare.build.as_deref();
        build.is_some_and(|build| self.job_table().is_hotfix(build))
    }

    /// The facts for a step of their jobs, under which no job takes over. `release` is that of the service.
    #[must_use]
    pub fn job_facts(
        &self,
        release: Option<&Release>,
        signals: &Signals,
        liveness: Liveness,
    ) -> Facts<'_> {
        let table = self.job_table();
        let test = table.holder().and_then(|job| match &job.stage {
            Stage::Testing(test) => Some(test),
            _ => None,
        });
        Facts {
            // To its job, a build that is being rolled is stable already, and has yet to reach home.
            stable: self.rolled_build().or(self.stable.build.as_deref()),
            is_away: self.is_away() || self.is_rolling(),
            roll: self.roll_state(release),
            spare: self.spare_for_jobs(self.own(release)),
            liveness,
            smoke_answers: test.map_or_else(Vec::new, |it| signals.smoke_answers(&it.token)),
            has_smoke_reports: test
                .and_then(|it| it.ended)
                .is_some_and(|ended| signals.is_complete_since(ended)),
            takeover: Takeover::Never,
            is_in_group: false,
        }
    }

    fn spare_for_jobs(&self, release: Option<&Release>) -> Spare<'_> {
        let build = self.spare.build.as_deref();
        match (&self.usage, build) {
            _ if let Some(reservation) = self.reservation() => Spare::Reserved(&reservation.owner),
            _ if self.is_rolling() => Spare::Free(self.last.at),
            (Usage::Free | Usage::Reserved(_), _) => Spare::Free(self.last.at),
            (Usage::Previous, _) => Spare::Previous(build),
            (Usage::Candidate { .. }, Some(build)) if !release.is_some_and(Release::is_out) => {
                let stage = match release {
                    _ if self.is_return() => Stage::Returning,
                    Some(release) if release.promoted => Stage::Watching,
                    _ => Stage::Ramping,
                };
                Spare::Candidate(build, stage)
            }
            (Usage::Candidate { .. }, _) => Spare::Failed,
        }
    }
}
