//! Decides what a judgement means for a build. With a deadline, users move towards the better build. Without one, a
//! step needs evidence in proportion to its new users, and every doubt waits for an operator.

use ombre_plan::share::Share;

use super::Member;
use super::promotion::SILENT;
use crate::checks::Extent;
use crate::duration::{Millis, Moment};
use crate::finding::{Finding, Level};
use crate::judge::{Assessment, Confidence, missing};
use crate::machine::{Course, Hold, Phase, Routing};
use crate::table::Answer;
use crate::tick::{Side, Sides};
use crate::triggers::relative::is_lower;

/// A doubtful build stays where it can be compared.
const COMPARABLE: Share = Share::whole_percent(50);
/// Up to this share, few affected users prove a fault. At twice the share, it takes twice as many.
const TELLING: Share = Share::whole_percent(25);
/// No caller is in a share that should have brought this many requests.
const EXPECTED: f64 = 8.0;

/// What the evidence says about a build that no finding rolls back.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Standing {
    Sound,
    /// No request has reached it.
    Unreached,
    /// More users would settle a doubt.
    Doubtful,
    /// Its responses have another size or latency, and harm nobody.
    Different,
    Held,
}

/// The next move of a release.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Wait,
    Step,
    /// A step ahead of the schedule.
    Hurry,
    /// A wait for traffic beyond the deadline.
    Park,
    Withdraw,
}

impl Member {
    /// Decides on the newest judgement, and returns its final assessment.
    pub(super) fn conclude(&mut self, holds: &[Hold], now: Moment) -> Option<Assessment> {
        let assessment = self.judgement.as_ref()?.assessment;
        let verdict = match assessment {
            _ if self.is_hopeless(now) => Verdict::Withdraw,
            Assessment::Unknown(_) | Assessment::Fired(_) | Assessment::SharedFault(_) => {
                Verdict::Wait
            }
            _ if self.time_left().is_some() => {
                let standing = self.standing(holds, now);
                if standing == Standing::Sound {
                    self.clock.doubted = Millis::ZERO;
                }
                self.decide(standing, holds, now)
            }
            _ if self.is_unreadable() => Verdict::Wait,
            _ if self.count_missing() == Some(0)
                && assessment == Assessment::Quiet(Confidence::Passing) =>
            {
                Verdict::Step
            }
            _ => return Some(assessment),
        };
        match verdict {
            Verdict::Park => self.clock.parked = Some(self.reached()),
            Verdict::Wait if self.time_left() == Some(Millis::ZERO) => {}
            _ => self.clock.parked = None,
        }
        self.course = match verdict {
            Verdict::Withdraw => Course::Withdraw,
            Verdict::Hurry if !self.terms.has_hold => Course::Hurry,
            _ => Course::Steady,
        };
        let judgement = self.judgement.as_mut()?;
        judgement.assessment = match (verdict, assessment) {
            (Verdict::Step | Verdict::Hurry, _) => Assessment::Quiet(Confidence::Clear),
            (_, Assessment::Quiet(_)) => Assessment::Quiet(Confidence::Open),
            _ => assessment,
        };
        Some(judgement.assessment)
    }

    /// The move of a release with a deadline. `docs/analysis.md` has this table in words.
    fn decide(&self, standing: Standing, holds: &[Hold], now: Moment) -> Verdict {
        use Standing::{Different, Doubtful, Sound, Unreached};

        let table = &self.stage.table;
        let share = self.release.phase.share();
        let next = self.spec.rules.step_after(share, self.release.target);
        let stays_comparable = next.is_some_and(|next| next <= COMPARABLE);
        let is_due = self.time_to_step() == Some(Millis::ZERO);
        let is_overdue = self.is_overdue() && !self.terms.is_return;
        let requests = self.requests(Side::Stable);
        let lacks_callers = requests as f64 * share.fraction() >= EXPECTED;
        // A fault that grows with the share needs time to show that.
        let has_lasted =
            now.since(self.release.raised.unwrap_or_default()) >= self.spec.settings.evidence.short;
        let has_served = self.judge.since_move(now).candidate.requests > 0;
        match (standing, self.fault_to_leave().map(|fault| fault.extent)) {
            // The last step moves no users, so it keeps its `hold`.
            (Sound, Some(_)) if next.is_none() => Verdict::Step,
            (Sound, Some(Extent::Outage)) if has_served => Verdict::Hurry,
            (Unreached, Some(Extent::Outage)) if next.is_some() && lacks_callers => Verdict::Hurry,
            (Sound, Some(_))
                if has_served
                    && has_lasted
                    && (stays_comparable || table.has_compared_endpoints()) =>
            {
                Verdict::Hurry
            }
            (Sound | Doubtful, None)
                if stays_comparable && next > Some(TELLING) && self.may_harm_few() =>
            {
                Verdict::Wait
            }
            (Sound, _) if is_due => Verdict::Step,
            (Sound, _) => Verdict::Wait,
            (Different, _) if self.terms.is_urgent => Verdict::Step,
            (Different, Some(_)) if is_overdue => Verdict::Step,
            (Unreached, _) if self.terms.awaits_traffic && is_overdue => {
                if next.is_some() && lacks_callers {
                    Verdict::Step
                } else {
                    Verdict::Park
                }
            }
            // The morning's traffic should meet the first share.
            (Unreached, _) if self.terms.awaits_traffic && requests == 0 => Verdict::Wait,
            _ if is_overdue
                && !self.is_better_overall()
                && !holds.contains(&Hold::StableBreaker) =>
            {
                Verdict::Withdraw
            }
            (Unreached, _) if next.is_some() && lacks_callers => Verdict::Step,
            (Unreached | Doubtful, _) if is_due && stays_comparable => Verdict::Step,
            _ => Verdict::Wait,
        }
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
        let only_differs =
            self.open_findings().all(Finding::is_harmless) && self.critical.are_proven();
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
