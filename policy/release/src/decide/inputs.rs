//! What the earlier stages know, and the questions that both the facts and the schedule ask of it.

use ombre_plan::share::Share;

use crate::checks::StableFault;
use crate::diagnose::{Diagnosis, pods};
use crate::duration::Moment;
use crate::finding::{Check, Count, Finding, Level, Measure, Scope};
use crate::machine::{ResumeTo, Starvation};
use crate::observe::Observations;
use crate::table::Answer;
use crate::tick::{Side, Sides};
use crate::trial::Trials;
use crate::triggers::Trigger;
use crate::triggers::relative::is_lower;
use crate::view::ReleaseView;

/// A version that has had no users for a while has missed a part of a shared fault, so their ratios may be this far apart.
const SIMILAR: f64 = 5.0;

/// A release with the stages before the decision.
#[derive(Clone, Copy)]
pub(crate) struct Inputs<'a> {
    pub(crate) view: ReleaseView<'a>,
    pub(crate) observed: &'a Observations,
    pub(crate) diagnosis: &'a Diagnosis,
    pub(crate) trials: &'a Trials,
}

impl<'a> Inputs<'a> {
    /// The fault of the stable version, if the candidate is not to blame for it.
    pub(crate) fn stable_fault(self) -> Option<&'a StableFault> {
        self.diagnosis
            .stable
            .confirmed_fault(self.view, self.observed)
    }

    /// Whether the step that would deploy the build to home is held. The canary's process may be what makes home fail,
    /// for example by taking all connections to their database, and a second one would leave no way back.
    pub(crate) fn is_home_held(self) -> bool {
        let Self { view, trials, .. } = self;
        let is_at_last_step = view.is_at_cap() || trials.has_all_users(view);
        is_at_last_step
            && view.terms.has_home
            && view.release.phase.resume_to() == ResumeTo::Ramping
            && !(view.terms.is_urgent || view.terms.is_return || view.release.promoted)
            && self.diagnosis.stable.new_fault().is_some()
    }

    /// The reason for a trial without the candidate's pods, if one may begin.
    pub(crate) fn starvation(self, now: Moment) -> Option<Starvation> {
        let release = self.view.release;
        let may_begin = release.test().is_none() && release.may_fail_back(now, Trigger::Test);
        pods::starvation(self.view, self.observed, &self.diagnosis.stable).filter(|_| may_begin)
    }

    /// Whether the clients of long-lived streams have not met the build, although it has had its last share for a while.
    pub(crate) fn lacks_streams(self, now: Moment) -> bool {
        let Self { view, observed, .. } = self;
        let release = view.release;
        let has_last_share = view.is_at_cap() || self.trials.has_all_users(view);
        let is_late = release.promoted
            || release.has_passed_cap()
            || has_last_share && view.time_since_raise(now) >= view.spec.settings.evidence.short;
        is_late
            && !(view.terms.is_smoke_tested || view.terms.is_return)
            && observed.has_had_streams.stable
            && !observed.has_had_streams.candidate
    }

    /// Whether the build's smoke test is all the traffic that it could get: the stable version has had no user either, or
    /// none since the build has had 100%, or too few for the cap to include one.
    pub(crate) fn has_only_smoke_test(self) -> bool {
        let has_traffic = self.has_traffic();
        let table = self.observed.table();
        let has_all_it_can_get =
            self.view.share() == Share::FULL || self.view.is_at_cap() && !table.has_crowd();
        let is_stable_idle = has_all_it_can_get && !table.load.stable.has_others;
        self.view.terms.is_smoke_tested
            && !has_traffic.candidate
            && (!has_traffic.stable || is_stable_idle)
    }

    pub(super) fn has_traffic(self) -> Sides<bool> {
        Sides::of(|side| self.requests(side) > 0)
    }

    /// The requests of a version that count as traffic.
    pub(super) fn requests(self, side: Side) -> u64 {
        let table = self.observed.table();
        let probes = if self.needs_users() {
            table.traffic[side].probes
        } else {
            0
        };
        table
            .count(side, Answer::is_failure)
            .trials
            .saturating_sub(probes)
    }

    /// Whether only real requests speak for the build. Probes suffice to leave a stable version that fails them.
    pub(super) fn needs_users(self) -> bool {
        self.view.terms.needs_users && self.stable_fault().is_none()
    }

    /// Whether every call may have failed, for all that is known. More users would not settle that.
    pub(super) fn is_unreadable(self) -> bool {
        let table = self.observed.table();
        let traffic = table.traffic.candidate;
        // A compressed GraphQL response has a status, which is enough for a policy that asks for no more.
        let has_status = table.count(Side::Candidate, Answer::is_success).hits > traffic.probes;
        traffic.unreadable > 0 && traffic.served == 0 && (self.needs_results() || !has_status)
    }

    /// Whether the status of an unreadable response proves nothing. It suffices where only a policy's own error may be hidden.
    pub(super) fn needs_results(self) -> bool {
        let is_unreadable = self.observed.table().traffic.candidate.unreadable > 0;
        self.needs_users() && !(is_unreadable && self.view.terms.has_json_errors)
    }

    /// Whether the stable version has got worse, or may have the candidate's fault too.
    pub(super) fn has_unattributed_fault(self) -> bool {
        let settings = &self.view.spec.settings;
        // With all users, the reference is the past. Only the trial has seen the present.
        let was_shared_in_trial =
            self.view.share() == Share::FULL && self.view.release.has_lowered_in_vain();
        let may_be_shared = |it: &Finding| {
            let stable = it.reference.ratio();
            let is_similar = settings.guards.relative.times * stable > it.candidate.ratio()
                || stable > settings.limits.errors
                    && !is_lower(it.reference.pair(), it.candidate.pair());
            was_shared_in_trial && !it.is_harmless()
                || it.level == Level::Suspect && !it.is_acceptable() && is_similar
        };
        self.diagnosis
            .stable
            .regression(self.view, self.observed)
            .is_some()
            || self.open_findings().any(may_be_shared)
    }

    /// Whether all that speaks against the candidate are errors or delays that the stable version has had too, if not at
    /// the same time. That is no reason to withdraw it.
    pub(super) fn has_only_shared_doubts(self) -> bool {
        let Self { view, observed, .. } = self;
        let limit = view.spec.settings.limits.latency;
        let has_hit_stable = |users: Sides<Count>| {
            users.stable.hits > 1 && SIMILAR * users.stable.ratio() >= users.candidate.ratio()
        };
        // The versions meet a fault at different times if one has all users, or a trial has shown that it comes and goes.
        let may_differ_by_time = view.share() == Share::FULL || view.release.has_lowered_in_vain();
        let is_shared = |finding: &Finding| match finding.measure {
            Measure::Above(latency) if latency < limit => false,
            Measure::Failed | Measure::Above(_) if may_differ_by_time => {
                let whole = finding.clone().within(Scope::All);
                let is_hit = match finding.measure {
                    Measure::Failed => Answer::is_failure,
                    _ => |it| it == Answer::Slow,
                };
                let requests = Sides::of(|side| observed.table().count(side, is_hit));
                // Users are counted only while the candidate has a clear excess.
                let users = observed.affected_users(view, &whole);
                has_hit_stable(users.unwrap_or(requests))
            }
            // Its trial is about to show who has caused the slowdown.
            Measure::Above(_) if finding.level == Level::Test => finding.check == Check::Baseline,
            Measure::Failed | Measure::Above(_) => {
                finding.check == Check::Baseline && finding.level == Level::Watch
            }
            _ => false,
        };
        self.open_findings().next().is_some() && self.open_findings().all(is_shared)
    }

    pub(super) fn open_findings(self) -> impl Iterator<Item = &'a Finding> {
        self.view
            .findings()
            .iter()
            .filter(|finding| finding.level > Level::Clear)
    }
}
