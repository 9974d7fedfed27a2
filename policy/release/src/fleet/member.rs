//! One release with its stages. This file answers the controller's questions about it, and [`tick`] runs the stages.

mod contract;
mod tick;

use std::collections::BTreeMap;

use ombre_plan::outcomes::ExpectedChange;

use super::room;
use crate::decide::{Inputs, Schedule};
use crate::diagnose::{self, Diagnosis};
use crate::duration::{Millis, Moment};
use crate::evidence::{Concern, Sides, StableFault};
use crate::finding::{Count, Finding, Level, Measure, Scope};
use crate::guardrail::GuardrailStatus;
use crate::judge::Judgement;
use crate::machine::{GateRule, Outside, Permit, PhaseName, Release, Saturation, StepHold};
use crate::observe::{Observations, outage};
use crate::rule::Rule;
use crate::samples::Ending;
use crate::settings::Terms;
use crate::spec::{Attempt, ReleaseSpec};
use crate::table::{Culprit, EndpointTable, Seen, Traffic};
use crate::trial::Trials;
use crate::trial::preemption::{self, WayBack};
use crate::view::ReleaseView;

/// A release with everything that a tick needs.
#[derive(Debug, Clone)]
pub struct Member {
    /// What is released.
    pub attempt: Attempt,
    /// Where it stands.
    pub release: Release,
    /// What the policy says about it.
    pub spec: ReleaseSpec,
    /// The last whole judgement.
    pub judgement: Option<Judgement>,
    /// What else the policy says about it.
    pub terms: Terms,
    service: String,
    pub(super) names: Option<Attempt>,
    declared: Vec<ExpectedChange>,
    pub(super) failing_caller: Option<String>,
    pub(super) stranded_peer: Option<String>,
    /// Since when this controller judges it.
    started: Moment,
    /// Since when this controller has seen the candidate with a share.
    pub(crate) has_users_since: Option<Moment>,
    /// When the evidence about its build was last stored.
    pub(super) recorded: Moment,
    pub(super) stages: Stages,
    rule: Option<Rule>,
    /// The decision that the state machine has yet to get. It ends with its tick.
    pub(super) decided: Option<Rule>,
    /// Why it does not fail back although a trigger fired.
    pub(super) deferred: Option<Permit>,
}

/// In the order of a tick. Each reads those before it, and writes only its own fields.
#[derive(Debug, Clone)]
pub(super) struct Stages {
    pub(super) observed: Observations,
    diagnosis: Diagnosis,
    trials: Trials,
    schedule: Schedule,
}

impl Member {
    pub(super) fn new(service: &str, release: Release, spec: ReleaseSpec, now: Moment) -> Self {
        let stages = Stages {
            observed: Observations::new(&release, &spec, now),
            diagnosis: Diagnosis::resume(&release),
            trials: Trials::default(),
            schedule: Schedule::resume(release.record.spent),
        };
        Self {
            attempt: spec.attempt.clone(),
            release,
            spec,
            judgement: None,
            terms: Terms::default(),
            service: service.to_owned(),
            names: None,
            declared: Vec::new(),
            failing_caller: None,
            stranded_peer: None,
            started: now,
            has_users_since: None,
            recorded: now,
            stages,
            rule: None,
            decided: None,
            deferred: None,
        }
    }

    /// Its service.
    #[must_use]
    pub fn service(&self) -> &str {
        &self.service
    }

    /// The names of its versions in messages. Slots are named for their builds.
    #[must_use]
    pub fn names(&self) -> &Attempt {
        self.names.as_ref().unwrap_or(&self.attempt)
    }

    /// What was seen of its build.
    #[must_use]
    pub fn seen(&self) -> Seen {
        self.observed().table().seen()
    }

    /// The kinds of requests that both versions have had. Unlike [`Self::seen`], it visits no endpoint.
    #[must_use]
    pub fn traffic(&self) -> Sides<Traffic> {
        self.observed().table().traffic
    }

    /// The changes that do not hold the release, each as a clause that begins with its endpoint.
    #[must_use]
    pub fn minor_changes(&self) -> Vec<String> {
        self.observed().table().minor_changes()
    }

    /// What both builds did at each endpoint, without warnings.
    #[must_use]
    pub fn endpoints(&self) -> EndpointTable {
        let table = self.observed().table();
        let judgement = self.judgement.as_ref();
        let exemplars = judgement
            .iter()
            .flat_map(|it| &it.breakdown)
            .flat_map(|it| &it.exemplars);
        let id = |name: &str| name.trim_start_matches("build ").to_owned();
        let names = if self.terms.is_return {
            &self.attempt
        } else {
            self.names()
        };
        let mut endpoints = EndpointTable {
            builds: Sides {
                candidate: id(&names.candidate),
                stable: id(&names.stable),
            },
            samples: exemplars.filter_map(|it| table.sample(it)).collect(),
            ..table.endpoints(
                judgement.map_or(&[], |it| &it.findings),
                &self.spec.settings.limits,
            )
        };
        self.describe_contract(&mut endpoints);
        endpoints
    }

    /// The service that calls this one, if its failures hold the release.
    #[must_use]
    pub fn failing_caller(&self) -> Option<&str> {
        let caller = self.failing_caller.as_deref();
        caller.filter(|_| self.view().is_held_by_caller())
    }

    /// The member of its release group whose stable version is out, so that the group is not rolled back.
    #[must_use]
    pub fn stranded_peer(&self) -> Option<&str> {
        self.stranded_peer.as_deref()
    }

    /// The endpoints that have the fault of a finding about a wider scope.
    #[must_use]
    pub fn culprits(&self, finding: &Finding) -> Vec<Culprit> {
        self.observed()
            .table()
            .culprits(finding, &self.spec.settings.limits)
    }

    /// The users that a finding affects at each version, if filters report them.
    #[must_use]
    pub fn affected_users(&self, finding: &Finding) -> Option<Sides<Count>> {
        self.observed().affected_users(self.view(), finding)
    }

    /// Why it does not fail back although a trigger fired: other services move, or too many fail at once.
    #[must_use]
    pub const fn deferred(&self) -> Option<Permit> {
        self.deferred
    }

    /// What holds its ramp although the totals are good. A candidate that has failed back, or is unused, has none.
    pub fn concerns(&self) -> impl Iterator<Item = Concern> {
        self.view().concerns()
    }

    /// How the requests that filters have reported for this release ended.
    #[must_use]
    pub const fn endings(&self) -> &Sides<BTreeMap<Ending, u64>> {
        self.observed().evidence.endings()
    }

    /// The values of its guardrails.
    #[must_use]
    pub fn guardrails(&self) -> &[GuardrailStatus] {
        &self.observed().guardrails.statuses
    }

    /// The gates that are to be asked now. Those that fail a candidate back are asked while it gets more users.
    pub fn gates_to_ask(&self, outside: Outside, now: Moment) -> impl Iterator<Item = &GateRule> {
        let (release, rules) = (&self.release, &self.spec.rules);
        let rises = release.waits
            || matches!(
                release.phase.name(),
                PhaseName::Ramping | PhaseName::Verifying | PhaseName::FailedBack
            );
        let hold = || release.step_hold(rules, self.outside(outside, now), now);
        let is_ready = rises && release.approval.asks_gates.is_some();
        let closed = match is_ready && matches!(hold(), Some(StepHold::Gate(_))) {
            true => release.closed_gates(rules, now),
            false => Vec::new(),
        };
        // After an abort a person decides, and while a person has switched fail-backs off, gates have no say either.
        let is_released = release.has_users()
            && !release.promoted
            && !release.is_failing_back()
            && release.phase.name() != PhaseName::Aborted
            && release.fails_back_by_itself(now);
        rules.gates.iter().filter(move |gate| {
            gate.fails_back && is_released || closed.contains(&gate.name.as_str())
        })
    }

    /// What is known from elsewhere, with the guardrails. Without users there is nothing that they could measure.
    #[must_use]
    pub fn outside(&self, outside: Outside, now: Moment) -> Outside {
        let has_users = self.release.has_users();
        let hold = || {
            self.observed()
                .guardrails
                .hold(&self.spec.rules.guardrails, now)
        };
        Outside {
            blackout: outside.blackout && !self.terms.is_urgent,
            guardrail: has_users.then(hold).flatten(),
            ..outside
        }
    }

    /// Whether the candidate is judged at all.
    #[must_use]
    pub fn is_judged(&self) -> bool {
        self.view().is_judged()
    }

    /// The rule of the last verdict.
    #[must_use]
    pub const fn rule(&self) -> Option<Rule> {
        self.rule
    }

    /// The declared changes that are in force: those of the policy, and those of the build.
    #[must_use]
    pub fn declared(&self) -> &[ExpectedChange] {
        &self.declared
    }

    /// Whether `ombre accept` would settle all that holds it.
    #[must_use]
    pub fn awaits_acceptance(&self) -> bool {
        let findings = self.judgement.iter().flat_map(|it| &it.findings);
        let mut holding = findings.filter(|it| it.level >= Level::Hold).peekable();
        holding.peek().is_some()
            && self.release.test().is_none()
            && holding.all(|it| it.is_acceptable() && it.measure != Measure::Failed)
    }

    /// The rates between which its slot has filled up, if that may be all that holds it.
    #[must_use]
    pub fn saturation(&self) -> Option<Saturation> {
        room::saturation(self.inputs(), self.observed().ticked)
    }

    /// Whether its slot may be full at its cap.
    #[must_use]
    pub fn is_queueing(&self) -> bool {
        room::is_queueing(self.inputs(), self.observed().ticked)
    }

    /// Whether a hotfix denies or throttles some requests, or drops a field, which may be what it is for.
    #[must_use]
    pub fn may_be_the_fix(&self, finding: &Finding) -> bool {
        diagnose::may_be_the_fix(self.view(), self.observed(), finding)
    }

    /// Whether the build's smoke test is the only traffic that either version has had.
    #[must_use]
    pub fn has_only_smoke_test(&self) -> bool {
        self.inputs().has_only_smoke_test()
    }

    /// Whether neither version has failed or delayed more than a few of its newest requests.
    #[must_use]
    pub fn are_both_well(&self, now: Moment) -> bool {
        outage::are_both_healthy(self.view(), self.observed(), now)
    }

    /// The fault of the stable version that the candidate does not have. Only a release with a deadline looks for one.
    #[must_use]
    pub fn stable_fault(&self) -> Option<&StableFault> {
        self.stages.diagnosis.stable.fault(self.observed())
    }

    /// Whether it fixes a fault that the stable version had when it last had users, and may still get the rest of them.
    #[must_use]
    pub fn is_needed(&self, now: Moment) -> bool {
        self.release.failed.is_none()
            && (self.inputs().stable_fault().is_some()
                || outage::is_stable_out(self.observed(), now))
    }

    /// A fault that keeps the build from replacing the stable one, because that may not have it.
    #[must_use]
    pub fn open_fault(&self) -> Option<&Finding> {
        self.stages
            .trials
            .faults
            .unexcused(self.view(), self.observed())
    }

    /// The users who fared no better on the stable version in a test. With a deadline, they do not hold the ramp.
    pub fn excused_users(&self) -> impl Iterator<Item = u32> {
        self.view().excused_users()
    }

    /// What is known of the stable version for a takeover.
    #[must_use]
    pub fn way_back(&self, now: Moment) -> WayBack {
        preemption::way_back(
            self.view(),
            self.observed(),
            &self.stages.diagnosis,
            &self.stages.trials,
            now,
        )
    }

    pub(super) fn way_home(&self, now: Moment) -> Option<WayBack> {
        preemption::way_home(self.way_back(now), &self.stages.trials)
    }

    /// The rest of the watch, once the build is promoted. It is zero while failed requests, a pause or a blackout prolong
    /// it, and `None` when it is over.
    #[must_use]
    pub fn watch_left(&self, now: Moment, is_blackout: bool) -> Option<Millis> {
        self.stages
            .trials
            .watch_left(self.view(), self.observed(), now, is_blackout)
    }

    /// The time that is left until the deadline, if the release has one and its ramp is under way.
    #[must_use]
    pub fn time_left(&self) -> Option<Millis> {
        self.schedule().time_left(self.view())
    }

    /// The time until the schedule has the next step. Each step gets time in proportion to the users that the next one
    /// adds, as far as that leaves every later step its `hold`.
    #[must_use]
    pub fn time_to_step(&self) -> Option<Millis> {
        self.schedule().time_to_step(self.view())
    }

    /// Whether time does not count towards the deadline now, because the release waits.
    #[must_use]
    pub fn is_deadline_paused(&self) -> bool {
        !self.schedule().is_running()
    }

    /// Whether no request has reached the candidate by its deadline, and it stays until one does.
    #[must_use]
    pub fn awaits_traffic(&self) -> bool {
        self.schedule().awaits_traffic(self.view())
    }

    /// Whether the rest of the deadline is just long enough for one of a few users to come back.
    pub(crate) fn is_last_chance(&self) -> bool {
        self.schedule().is_last_chance(self.view())
    }

    /// Whether open pages should leave the stable version. `None` while its requests do not tell.
    pub(crate) fn suspends_pins(&self, now: Moment) -> Option<bool> {
        let has_all_users = self.stages.trials.has_all_users(self.view());
        outage::suspends_pins(self.view(), self.observed(), has_all_users, now)
    }

    /// Whether the stable version failed most requests when it last had users, and the candidate serves them.
    pub(super) fn replaces_outage(&self, now: Moment) -> bool {
        let is_outage =
            |it: &StableFault| it.scope == Scope::All && it.requests.stable.ratio() > 0.5;
        self.release.has_users() && self.is_needed(now) && self.stable_fault().is_none_or(is_outage)
    }

    /// Whether it has waited for so long that its pipeline should end.
    pub(super) fn is_stalled(&self) -> bool {
        self.schedule().is_stalled(self.view())
    }

    pub(super) fn view(&self) -> ReleaseView<'_> {
        ReleaseView {
            service: &self.service,
            release: &self.release,
            spec: &self.spec,
            terms: &self.terms,
            declared: &self.declared,
            has_failing_caller: self.failing_caller.is_some(),
            has_stranded_peer: self.stranded_peer.is_some(),
            judgement: self.judgement.as_ref(),
            started: self.started,
        }
    }

    pub(super) fn inputs(&self) -> Inputs<'_> {
        Inputs {
            view: self.view(),
            observed: &self.stages.observed,
            diagnosis: &self.stages.diagnosis,
            trials: &self.stages.trials,
        }
    }

    pub(super) const fn observed(&self) -> &Observations {
        &self.stages.observed
    }

    pub(super) const fn schedule(&self) -> &Schedule {
        &self.stages.schedule
    }
}
