//! Users who are on a version that is out, while the other one would serve them.

use ombre_plan::share::Share;

use super::Member;
use crate::availability::Run;
use crate::duration::{Millis, Moment};
use crate::finding::{Check, Count, Finding, Level};
use crate::tick::Side;
use crate::triggers::relative::Comparison;
use crate::wilson;

/// A shorter outage may be a restart. The triggers and the table act sooner where they are certain.
const RESTART: Millis = Millis::from_secs(10);
/// The evidence, in nats, for a step forward, and for a rollback, which ends the job.
const FOR_A_STEP: f64 = 6.0;
const FOR_A_ROLLBACK: f64 = 10.0;
/// A rollback that was reverted is repeated after this time at the earliest.
const AGAIN: Millis = Millis::from_secs(30);

impl Member {
    /// Whether the stable version loses most of its requests, and the candidate does not.
    pub(super) fn is_stable_out(&self, now: Moment) -> bool {
        self.availability.outage(Side::Stable, now).is_some()
            && self.availability.outage(Side::Candidate, now).is_none()
    }

    /// The same beyond doubt. One that loses about half may be overloaded by the candidate, which a test finds out.
    pub(super) fn is_stable_surely_out(&self, now: Moment) -> bool {
        let outage = self.availability.outage(Side::Stable, now);
        self.is_stable_out(now) && outage.is_some_and(|it| is_most(it.requests.lost()))
    }

    /// Whether the stable version has lost most of its requests since a test gave it more users.
    pub(super) fn has_stable_failed_since(&self, since: Moment) -> bool {
        self.terms.within.is_some()
            && self.is_stable_out(self.ticked)
            && is_most(self.availability.after(since).stable.lost())
    }

    /// Whether the stable version serves without a fault.
    pub(super) fn is_stable_well(&self, now: Moment) -> bool {
        let recent = self
            .availability
            .after(now.before(Millis::from_secs(5)))
            .stable;
        self.availability.serving(Side::Stable, now).is_some()
            && recent.all > 0
            && recent.lost().ratio() <= self.judge.error_limit()
    }

    /// Whether neither version has failed or delayed more than a few of its newest requests.
    #[must_use]
    pub fn are_both_well(&self, now: Moment) -> bool {
        let recent = self.judge.recent(now, None);
        let limits = self.spec.settings.limits;
        self.is_stable_well(now)
            && [recent.candidate, recent.stable].iter().all(|it| {
                Count::from(it.error_counts()).ratio() <= self.judge.error_limit()
                    && Count::from(it.slow_counts()).ratio() <= limits.slow
            })
    }

    /// Whether open pages should leave the stable version. `None` while its requests do not tell.
    pub(crate) fn suspends_pins(&self, now: Moment) -> Option<bool> {
        let is_out = match self.has_all_users() {
            // Only open pages reach it then, and they may send few requests.
            true => self.availability.has_just_failed(Side::Stable, now),
            false => self.lasting_outage(Side::Stable, now).is_some(),
        };
        if is_out && self.availability.outage(Side::Candidate, now).is_none() {
            return Some(true);
        }
        let serving = self.availability.serving(Side::Stable, now)?;
        (serving.duration() >= RESTART && self.is_stable_well(now)).then_some(false)
    }

    /// An outage that is as grave and as long as the policy's trigger asks, and longer than a restart.
    pub(super) fn lasting_outage(&self, side: Side, now: Moment) -> Option<Run> {
        let settings = &self.spec.settings;
        let (trigger, outage) = (settings.outage?, self.availability.outage(side, now)?);
        let least = settings
            .evidence
            .interval
            .saturating_mul(trigger.ticks.into())
            .max(RESTART);
        // A slow candidate may only be cold, which `sustained` allows for.
        let may_be_cold = side == Side::Candidate && outage.requests.are_late();
        (outage.duration() >= least
            && !may_be_cold
            && outage.requests.lost().ratio() >= trigger.errors)
            .then_some(outage)
    }

    /// The outage of the stable version, if its users would be better off on the candidate. Up to half of them go to one
    /// that has had no request, which is the only way to find out.
    pub(super) fn stranded_on_stable(&self, now: Moment) -> Option<Run> {
        self.terms.within.filter(|_| !self.spec.rules.sync_log)?;
        // A milder fault may be the candidate's doing, which a test finds out first.
        let outage = self
            .lasting_outage(Side::Stable, now)
            .filter(|it| is_most(it.requests.lost()))?;
        let own = self
            .availability
            .after(outage.first.max(now.before(RESTART)))
            .candidate;
        let is_worth_a_try =
            own.harmed().hits == 0 && self.release.phase.share() < Share::whole_percent(50);
        let is_better = self
            .availability
            .one_sided(Side::Stable, FOR_A_STEP, now)
            .is_some()
            && own.harmed().ratio() <= 0.5;
        (is_better || is_worth_a_try).then_some(outage)
    }

    /// The outage of the candidate, if the stable version serves meanwhile.
    pub(super) fn stranded_on_candidate(&self, now: Moment) -> Option<Finding> {
        let release = &self.release;
        let was_reverted = release.failed.is_some()
            && release
                .stable_failed
                .is_some_and(|it| now.since(it.since) < AGAIN);
        let may_move =
            release.has_users() && release.fails_back_by_itself(now) && !self.spec.rules.sync_log;
        self.terms.within.filter(|_| may_move && !was_reverted)?;
        let outage = self.lasting_outage(Side::Candidate, now)?;
        let lost = self
            .availability
            .one_sided(Side::Candidate, FOR_A_ROLLBACK, now)?;
        let finding = Finding::new(Check::Outage, Level::FailBack, outage.requests.measure());
        Some(
            finding
                .counting(lost.candidate, lost.stable)
                .fired(Comparison::Worse),
        )
    }
}

/// Whether surely more than half of the requests are hits.
fn is_most(count: Count) -> bool {
    wilson::lower(count.hits, count.trials) > 0.5
}
