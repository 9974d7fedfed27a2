//! Collects the facts for a release's [verdict](crate::verdict), and hands that to the state machine.

use ombre_plan::share::Share;

use super::Member;
use super::promotion::SILENT;
use crate::triggers::Trigger;
use crate::verdict::{
    COMPARABLE, Facts, Progress, Question, Ramp, Rule, Standing, Verdict, decide,
};

use crate::duration::{Millis, Moment};
use crate::finding::{Finding, Level};
use crate::judge::{Assessment, Confidence, missing};
use crate::machine::{Course, Hold, Phase, Routing};
use crate::table::Answer;
use crate::tick::{Side, Sides};
use crate::triggers::relative::is_lower;

/// No caller is in a share that should have brought this many requests.
const EXPECTED: f64 = 8.0;
/// With this fraction of the deadline left, the share of a build without requests rises until it has some.
const LAST_CHANCE: f64 = 0.4;
/// This many requests within a deadline are more than a stray visit.
const STEADY: u64 = 3;

impl Member {
    /// The rule of the last verdict.
    #[must_use]
    pub const fn rule(&self) -> Option<Rule> {
        self.rule
    }

    /// Decides on the newest judgement, and returns its final assessment. `is_group_stranded` says whether the stable
    /// version of another member is out.
    pub(super) fn conclude(
        &mut self,
        holds: &[Hold],
        is_group_stranded: bool,
        now: Moment,
    ) -> Option<Assessment> {
        let facts = self.facts(holds, is_group_stranded, now)?;
        let rule = decide(&facts);
        if self.release.has_users() {
            self.rule = Some(rule);
        }
        self.set_clock(&facts, rule.verdict());
        self.course = match rule.verdict() {
            Verdict::Withdraw => Course::Withdraw,
            Verdict::Hurry if !self.terms.has_hold => Course::Hurry,
            Verdict::Evacuate => Course::Evacuate,
            Verdict::RollBack if rule == Rule::CandidateOut => Course::RollBack,
            _ => Course::Steady,
        };
        if rule.verdict() == Verdict::StepBack {
            self.begin_step_back(rule == Rule::Takeover, now);
        }
        let outage = self.stranded_on_candidate(now);
        let judgement = self.judgement.as_mut()?;
        if let (Rule::CandidateOut, Some(outage)) = (rule, outage) {
            judgement.findings.insert(0, outage);
            judgement.assess(self.spec.settings.guards.idle_stable);
        }
        judgement.assessment = match (rule.verdict(), judgement.assessment) {
            (Verdict::Step | Verdict::Hurry | Verdict::Evacuate, _) => {
                Assessment::Quiet(Confidence::Clear)
            }
            (verdict, _) if verdict == Verdict::StepBack || rule == Rule::SteppingBack => {
                Assessment::Breached
            }
            (verdict, Assessment::Quiet(_)) if verdict != Verdict::Keep => {
                Assessment::Quiet(Confidence::Open)
            }
            (_, assessment) => assessment,
        };
        Some(judgement.assessment)
    }

    fn set_clock(&mut self, facts: &Facts, verdict: Verdict) {
        if let (Progress::Scheduled(ramp), Assessment::Idle | Assessment::Quiet(_)) =
            (facts.progress, facts.assessment)
            && ramp.standing == Standing::Sound
        {
            self.clock.doubted = Millis::ZERO;
        }
        match verdict {
            Verdict::Park => self.clock.parked = Some(self.reached()),
            Verdict::Keep => {}
            Verdict::Wait if self.time_left() == Some(Millis::ZERO) => {}
            _ => self.clock.parked = None,
        }
    }

    fn facts(&mut self, holds: &[Hold], is_group_stranded: bool, now: Moment) -> Option<Facts> {
        let assessment = self.judgement.as_ref()?.assessment;
        let progress = if self.time_left().is_some() {
            Progress::Scheduled(self.ramp(holds, now))
        } else if self.is_unreadable() {
            Progress::Unreadable
        } else if self.count_missing() == Some(0)
            && assessment == Assessment::Quiet(Confidence::Passing)
        {
            Progress::Proven
        } else {
            Progress::Unproven
        };
        Some(Facts {
            assessment,
            stranded: self.stranded(assessment, is_group_stranded, now),
            is_hopeless: self.is_hopeless(now),
            is_rollback_withheld: holds.iter().any(|it| {
                matches!(
                    it,
                    Hold::Observing | Hold::StableFailed | Hold::StableBreaker
                )
            }),
            question: self.question(now),
            progress,
        })
    }

    fn stranded(
        &self,
        assessment: Assessment,
        is_group_stranded: bool,
        now: Moment,
    ) -> Option<Side> {
        let may_rise = self.time_left().is_some()
            && !self.has_all_users()
            && self.release.failed.is_none()
            && self.release.reach.routing == Routing::Follows;
        let follows_group =
            is_group_stranded && self.availability.outage(Side::Candidate, now).is_none();
        match assessment {
            Assessment::Unknown(_) | Assessment::Fired(Trigger::Guardrail | Trigger::Misrouted) => {
                None
            }
            _ if self.stranded_on_candidate(now).is_some() => Some(Side::Candidate),
            _ => (may_rise && (follows_group || self.stranded_on_stable(now).is_some()))
                .then_some(Side::Stable),
        }
    }

    fn question(&self, now: Moment) -> Option<Question> {
        let may_begin =
            self.release.test().is_none() && self.release.may_fail_back(now, Trigger::Outage);
        if self.inquiry.running.is_some() {
            Some(Question::BeingAsked)
        } else if may_begin && self.is_takeover_pending(now) {
            Some(Question::ForTakeover)
        } else if may_begin && self.is_step_back_due(now) {
            Some(Question::AboutFault)
        } else {
            self.open_fault().map(|_| Question::Unanswered)
        }
    }

    fn ramp(&self, holds: &[Hold], now: Moment) -> Ramp {
        let (share, requests) = (self.release.phase.share(), self.requests(Side::Stable));
        let raised = self.release.raised.unwrap_or_default();
        let stable_fault = self.fault_to_leave().map(|fault| fault.extent);
        Ramp {
            standing: self.standing(holds, now),
            stable_fault,
            next: self.spec.rules.step_after(share, self.release.target),
            is_due: self.time_to_step() == Some(Millis::ZERO),
            is_overdue: self.is_overdue() && !self.terms.is_return,
            is_urgent: self.terms.is_urgent,
            awaits_traffic: self.terms.awaits_traffic,
            stable_has_traffic: requests > 0,
            expects_callers: requests as f64 * share.fraction() >= EXPECTED
                || self.is_short_of_time(requests),
            stays_slow: self.stays_slow(),
            has_served: self.judge.since_move(now).candidate.requests > 0,
            has_lasted: now.since(raised) >= self.spec.settings.evidence.short,
            has_compared_endpoints: stable_fault.is_some()
                && self.stage.table.has_compared_endpoints(),
            may_harm_few: self.may_harm_few(),
            is_needed: self.is_better_overall()
                || self.is_stable_out(now)
                || holds.contains(&Hold::StableBreaker),
        }
    }

    /// Whether the stable version has users, and the candidate has to get one of them now.
    fn is_short_of_time(&self, requests: u64) -> bool {
        // A workload can wait, and a stray request at night should not give it all of the morning's users.
        let least = if self.terms.awaits_traffic { STEADY } else { 1 };
        requests >= least && self.is_last_chance()
    }

    /// Whether the rest of the deadline is just long enough for one of a few users to come back.
    pub(crate) fn is_last_chance(&self) -> bool {
        let times = self.time_left().zip(self.terms.within);
        !self.awaits_traffic()
            && times.is_some_and(|(left, within)| {
                left.as_secs_f64() <= LAST_CHANCE * within.as_secs_f64()
            })
    }

    fn standing(&self, holds: &[Hold], now: Moment) -> Standing {
        let table = &self.stage.table;
        let level = self
            .judgement
            .as_ref()
            .map_or(Level::Clear, |it| it.level());
        let traffic = table.traffic.candidate;
        let successes = if self.needs_users() && traffic.is_hollow() {
            (0, traffic.real)
        } else {
            table.count(Side::Candidate, Answer::is_success).pair()
        };
        let failures = table.count(Side::Candidate, Answer::is_failure);
        let is_held = holds
            .iter()
            .any(|it| matches!(it, Hold::Guardrail | Hold::NoHost | Hold::CandidateBreaker))
            || self.release.reach.routing != Routing::Follows
            || self.is_blame_open()
            || self.is_unreadable();
        let only_differs = self
            .open_findings()
            .all(|it| it.is_harmless() || self.may_be_the_fix(it))
            && self.critical.are_proven();
        match successes {
            _ if is_held => Standing::Held,
            (1.., _) if level >= Level::Hold && only_differs => Standing::Different,
            _ if level >= Level::Hold => Standing::Held,
            (0, _) if failures.hits > 0 => Standing::Held,
            (0, _) if self.terms.is_return && self.since_raise(now).0 < SILENT => Standing::Held,
            _ if self.terms.is_return && level == Level::Clear => Standing::Sound,
            (_, 0) if self.terms.promotes_unreached => Standing::Sound,
            (_, 0) if self.has_only_smoke_test() && self.time_left() == Some(Millis::ZERO) => {
                Standing::Sound
            }
            (_, 0) => Standing::Unreached,
            (1.., _) if level == Level::Clear && self.critical.are_proven() => Standing::Sound,
            _ => Standing::Doubtful,
        }
    }

    /// Whether users have met a fault that the stable version has not shown, and a quarter of the deadline is still left
    /// for the last steps.
    fn may_harm_few(&self) -> bool {
        let has_time = self.time_left().map(|left| left.saturating_mul(4)) > self.terms.within;
        let is_own = |finding: &Finding| {
            let users = self.affected_users(finding);
            !finding.is_harmless() && users.is_some_and(|it| it.stable.hits == 0)
        };
        // All GraphQL operations share an endpoint, so the successes of the others soon clear the doubt about a rare one.
        let Sides { candidate, stable } = self.stage.table.traffic;
        let has_own_errors = candidate.graphql_errors > 0 && stable.graphql_errors == 0;
        has_time && !self.terms.is_urgent && (has_own_errors || self.open_findings().any(is_own))
    }

    /// Whether the build's smoke test is the only traffic that either version has had.
    #[must_use]
    pub fn has_only_smoke_test(&self) -> bool {
        self.terms.is_smoke_tested
            && self.requests(Side::Candidate) == 0
            && self.requests(Side::Stable) == 0
    }

    /// The requests of a version that count as traffic.
    pub(super) fn requests(&self, side: Side) -> u64 {
        let table = &self.stage.table;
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
    fn needs_users(&self) -> bool {
        self.terms.needs_users && self.fault_to_leave().is_none()
    }

    /// Whether every call may have failed, for all that is known. More users would not settle that.
    fn is_unreadable(&self) -> bool {
        let table = &self.stage.table;
        let traffic = table.traffic.candidate;
        // A compressed GraphQL response has a status, which is enough for a policy that asks for no more.
        let has_status = table.count(Side::Candidate, Answer::is_success).hits > traffic.probes;
        traffic.unreadable > 0 && traffic.served == 0 && (self.needs_users() || !has_status)
    }

    /// Whether the stable version has got worse, or may have the candidate's fault too.
    pub(super) fn is_blame_open(&self) -> bool {
        let settings = &self.spec.settings;
        // With all users, the reference is the past. Only the step back has seen the present.
        let is_idle_alike = self.release.phase.share() == Share::FULL && self.has_stepped_back();
        let is_shared = |it: &Finding| {
            let stable = it.reference.ratio();
            let is_alike = settings.guards.relative.times * stable > it.candidate.ratio()
                || stable > settings.limits.errors
                    && !is_lower(it.reference.pair(), it.candidate.pair());
            is_idle_alike && !it.is_harmless()
                || it.level == Level::Suspect && !it.is_acceptable() && is_alike
        };
        self.worse_stable().is_some() || self.open_findings().any(is_shared)
    }

    fn open_findings(&self) -> impl Iterator<Item = &Finding> {
        let findings = self.judgement.iter().flat_map(|it| &it.findings);
        findings.filter(|finding| finding.level > Level::Clear)
    }

    /// Lets all requests of the build count for a step that passes by itself, and returns how many more it needs. The
    /// policy's limit is proven for a step that adds half of the users, and a proportionally higher one for a smaller step.
    fn count_missing(&mut self) -> Option<u64> {
        let Phase::Ramping { share, .. } = self.release.phase else {
            return None;
        };
        let next = self.spec.rules.step_after(share, self.release.target);
        let added = next.map_or(1.0, |next| next.fraction() - share.fraction());
        let judgement = self.judgement.as_mut().filter(|it| it.route.is_none())?;
        let trial = judgement
            .trial
            .as_mut()
            .filter(|it| it.sum.absent == 0 && it.sum.timed > 0 && self.stage.table.is_sampled)?;
        let failures = self.stage.table.count(Side::Candidate, Answer::is_failure);
        let allowed = trial.errors_allowed * (COMPARABLE.fraction() / added).max(1.0);
        let least = self
            .spec
            .settings
            .verify
            .requests
            .saturating_sub(trial.sum.requests);
        if trial.confidence == Confidence::Passing || least > 0 {
            trial.missing = trial
                .missing
                .min(missing(failures.pair(), allowed).max(least));
        }
        Some(trial.missing)
    }
}
