//! One release with everything that a tick needs: its judges, its guardrails, and what they found.

use std::collections::BTreeMap;

use super::concerns::ConcernAlerts;
use super::critical::CriticalRoutes;
use super::declarations::Declarations;
use super::full_share::Inquiry;
use super::hosts::HostWatch;
use super::pace::Clock;
use super::routing::RoutingWatch;
use super::test_watch::TestWatch;
use super::{Attempt, ReleaseSpec};
use crate::availability::Availability;
use crate::breaker::Watched;
use crate::duration::Moment;
use crate::evidence::{Concern, EvidenceStage, Sides, StableFault};
use crate::finding::{Count, Finding};
use crate::guardrail::{GuardrailStatus, Guardrails, Reading};
use crate::judge::{Assessment, Judge, Judgement};
use crate::machine::{
    Course, GateRule, OLDEST_EVIDENCE, Outside, Permit, PhaseName, Ramp, Release, StepHold,
};
use crate::samples::Ending;
use crate::settings::Terms;
use crate::table::{Culprit, EndpointTable, Seen, Table};
use crate::verdict::Rule;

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
    pub(super) service: String,
    pub(super) names: Option<Attempt>,
    /// Since when this controller judges it.
    pub(super) started: Moment,
    /// Since when this controller has seen the candidate with a share.
    pub(crate) has_users_since: Option<Moment>,
    pub(super) clock: Clock,
    pub(super) declarations: Declarations,
    /// What the verdict of this tick asks for beside its assessment.
    pub(super) course: Course,
    pub(super) rule: Option<Rule>,
    pub(super) availability: Availability,
    pub(super) inquiry: Inquiry,
    /// When a job last asked for its slot.
    pub(super) takeover_requested: Option<Moment>,
    pub(super) stable_fault: Option<StableFault>,
    /// Since when the candidate's responses have been empty or wrongly typed.
    pub(super) misshapen: Option<Moment>,
    /// When the evidence about its build was last stored.
    pub(super) recorded: Moment,
    pub(super) stage: EvidenceStage,
    pub(super) judge: Judge,
    /// Also gets the requests that the rollout did not decide, which can show an outage.
    pub(super) whole: Judge,
    /// The breakers of its own requests: the candidate's and the stable version's.
    pub(super) breakers: [Watched; 2],
    pub(super) alerts: ConcernAlerts,
    pub(super) critical: CriticalRoutes,
    pub(super) guardrails: Guardrails,
    pub(super) ticked: Moment,
    pub(super) hosts: HostWatch,
    pub(super) routing: RoutingWatch,
    pub(super) test: TestWatch,
    /// Whether the stable version had requests when all of them were judged last.
    pub(super) stable_serves: bool,
    /// Why it does not fail back although a trigger fired.
    pub(super) deferred: Option<Permit>,
}

impl Member {
    pub(super) fn new(service: &str, release: Release, spec: ReleaseSpec, now: Moment) -> Self {
        let mut judge = Judge::new(spec.settings.clone());
        let step = release.evidence.as_ref();
        let step = step.filter(|step| now.since(step.at) <= OLDEST_EVIDENCE);
        judge.resume(step, release.stable_before, release.baseline.as_ref());
        let mut member = Self {
            attempt: spec.attempt.clone(),
            release,
            terms: Terms::default(),
            service: service.to_owned(),
            names: None,
            started: now,
            has_users_since: None,
            clock: Clock::default(),
            declarations: Declarations::default(),
            course: Course::Steady,
            rule: None,
            availability: Availability::default(),
            inquiry: Inquiry::default(),
            takeover_requested: None,
            stable_fault: None,
            misshapen: None,
            recorded: now,
            stage: EvidenceStage::default(),
            judge,
            whole: Judge::of_outages(&spec.settings),
            breakers: Default::default(),
            alerts: ConcernAlerts::default(),
            critical: CriticalRoutes::default(),
            guardrails: Guardrails::default(),
            spec,
            judgement: None,
            ticked: now,
            hosts: HostWatch::default(),
            routing: RoutingWatch::default(),
            stable_serves: false,
            deferred: None,
            test: TestWatch::default(),
        };
        member.stage.table = Table::restore(member.release.record.table.clone());
        member.clock.spent = member.release.record.spent;
        member.begin_parts();
        member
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
        self.stage.table.seen()
    }

    /// What both builds did at each endpoint, without warnings.
    #[must_use]
    pub fn endpoints(&self) -> EndpointTable {
        let table = &self.stage.table;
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
        EndpointTable {
            builds: Sides {
                candidate: id(&names.candidate),
                stable: id(&names.stable),
            },
            samples: exemplars.filter_map(|it| table.sample(it)).collect(),
            ..table.endpoints(
                judgement.map_or(&[], |it| &it.findings),
                &self.spec.settings.limits,
            )
        }
    }

    /// The endpoints that have the fault of a finding about a wider scope.
    #[must_use]
    pub fn culprits(&self, finding: &Finding) -> Vec<Culprit> {
        self.stage
            .table
            .culprits(finding, &self.spec.settings.limits)
    }

    /// The users that a finding affects at each version, if filters report them.
    #[must_use]
    pub fn affected_users(&self, finding: &Finding) -> Option<Sides<Count>> {
        let (entry, answer, _) = self.stage.table.cell_of(finding, &self.spec.settings)?;
        Some(entry.users(answer)).filter(|users| users.candidate.hits > 0)
    }

    /// Why it does not fail back although a trigger fired: other services move, or too many fail at once.
    #[must_use]
    pub const fn deferred(&self) -> Option<Permit> {
        self.deferred
    }

    /// What holds its ramp although the totals are good. A candidate that has failed back, or is unused, has none.
    pub fn concerns(&self) -> impl Iterator<Item = Concern> {
        let is_tried = matches!(
            self.release.phase.name(),
            PhaseName::Stable | PhaseName::Ramping | PhaseName::Verifying
        );
        let is_good =
            |it: &&Judgement| matches!(it.assessment, Assessment::Quiet(_) | Assessment::Idle);
        let judgement = self.judgement.as_ref().filter(is_good);
        let judgement = judgement.filter(|_| is_tried && !self.release.is_idle());
        judgement.into_iter().flat_map(Judgement::concerns)
    }

    /// How the requests that filters have reported for this release ended.
    #[must_use]
    pub const fn endings(&self) -> &Sides<BTreeMap<Ending, u64>> {
        self.stage.endings()
    }

    pub(super) fn suspects_outage(&self) -> bool {
        self.judge.suspects_outage() || self.stage.fails_undecided() && self.whole.suspects_outage()
    }

    /// The values of its guardrails.
    #[must_use]
    pub fn guardrails(&self) -> &[GuardrailStatus] {
        &self.guardrails.statuses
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
        let hold = || self.guardrails.hold(&self.spec.rules.guardrails, now);
        Outside {
            blackout: outside.blackout && !self.terms.is_urgent,
            guardrail: has_users.then(hold).flatten(),
            ..outside
        }
    }

    /// Whether the candidate is judged at all.
    #[must_use]
    pub fn is_judged(&self) -> bool {
        self.spec.rules.ramp != Ramp::Unguarded
    }

    /// Takes over what other systems measured.
    pub(super) fn observe(&mut self, new: Option<&BTreeMap<String, Reading>>, now: Moment) {
        let users = Sides {
            candidate: self.release.has_users(),
            stable: self.stable_serves,
        };
        let rules = &self.spec.rules.guardrails;
        self.guardrails.observe(rules, new, users, now);
    }
}
