//! When the evidence about a build allows its next step. With a deadline, a build without doubts follows a schedule,
//! and any other is withdrawn when its time is up. Without one, a step needs evidence in proportion to its new users.

use ombre_plan::share::Share;

use super::Member;
use super::promotion::SILENT;
use crate::duration::{Millis, Moment};
use crate::finding::Level;
use crate::judge::{Assessment, Confidence, missing};
use crate::machine::{Hold, Phase, ResumeTo, Routing};
use crate::samples::Sample;
use crate::table::Answer;
use crate::tick::Side;

/// A doubtful build stays where it can be compared.
const COMPARABLE: Share = Share::whole_percent(50);
/// No caller is in a share that should have brought this many requests.
const EXPECTED: f64 = 8.0;
/// A candidate is cold while this fraction of its last [`RECENT`] requests takes clearly longer than stable's P95.
const COLD: f64 = 0.25;
const RECENT: f64 = 10.0;

/// The clock of a deadline.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Clock {
    pub(super) spent: Millis,
    pub(super) is_overdue: bool,
    ticked: Option<Moment>,
    coldness: f64,
}

/// What the evidence says about a build.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Standing {
    Sound,
    /// No request has reached it.
    Unreached,
    /// More users would settle a doubt.
    Doubtful,
    Held,
}

impl Member {
    /// The time that is left until the deadline, if the release has one and its ramp is under way.
    #[must_use]
    pub fn time_left(&self) -> Option<Millis> {
        let ramps = matches!(
            self.release.phase,
            Phase::Ramping { .. }
                | Phase::Suspect {
                    resume_to: ResumeTo::Ramping,
                    ..
                }
        );
        let left = self
            .terms
            .within?
            .get()
            .saturating_sub(self.clock.spent.get());
        (ramps && !self.release.promoted).then_some(Millis::new(left))
    }

    /// The time until the schedule has the next step. Each step gets time in proportion to the users that the next one
    /// adds, as far as that leaves every later step its `hold`.
    #[must_use]
    pub fn time_to_step(&self) -> Option<Millis> {
        let rules = &self.spec.rules;
        let after = |share: &Share| rules.step_after(*share, self.release.target);
        let next = after(&self.release.phase.share());
        // A step waits for a judgement.
        let delay = self.spec.settings.evidence.judge.as_secs_f64();
        let least = rules.hold.as_secs_f64() + delay;
        let end = rules.end(self.release.target).fraction();
        let ramp = (end - rules.weight.fraction()).max(f64::EPSILON);
        let spread = self.terms.within?.as_secs_f64() - least;
        let proportional = next.map_or(0.0, |next| least + spread * (end - next.fraction()) / ramp);
        let reserved = proportional.max(least * std::iter::successors(next, after).count() as f64);
        let seconds = self.time_left()?.as_secs_f64() - reserved - 1.5 * delay;
        Some(Millis::new((seconds * 1000.0) as u64))
    }

    /// Runs the clock for a tick, and returns its assessment with the confidence for a step.
    pub(super) fn pace(
        &mut self,
        assessment: Option<Assessment>,
        holds: &[Hold],
        now: Moment,
    ) -> Option<Assessment> {
        let elapsed = now.since(self.clock.ticked.replace(now).unwrap_or(now));
        self.clock.is_overdue = false;
        if self.time_left().is_none() {
            return self.by_evidence(assessment?).or(assessment);
        }
        let is_running = !self.is_clock_stopped(holds, now);
        // A longer gap is a stall of the controller.
        if is_running && elapsed <= self.spec.settings.evidence.stale {
            self.clock.spent = self.clock.spent.saturating_add(elapsed);
        }
        let standing = match assessment? {
            Assessment::Quiet(_) | Assessment::Idle => self.standing(holds, now),
            Assessment::Breached | Assessment::Held(_) => Standing::Held,
            _ => return assessment,
        };
        self.clock.is_overdue = is_running
            && standing != Standing::Sound
            && self.time_left() == Some(Millis::ZERO)
            && !holds.contains(&Hold::StableBreaker)
            && !self.terms.is_return;
        let confidence = match assessment? {
            Assessment::Quiet(_) | Assessment::Idle if self.may_step(standing) => Confidence::Clear,
            Assessment::Quiet(_) => Confidence::Open,
            _ => return assessment,
        };
        self.judgement.as_mut()?.assessment = Assessment::Quiet(confidence);
        Some(Assessment::Quiet(confidence))
    }

    fn is_clock_stopped(&self, holds: &[Hold], now: Moment) -> bool {
        let approval = &self.release.approval;
        let stops = |hold: &Hold| match hold {
            Hold::Approval => approval.ready.is_some(),
            Hold::Gate => approval.asks_gates.is_some(),
            Hold::Capacity => self.time_to_step() == Some(Millis::ZERO),
            // These are about the build.
            Hold::Time
            | Hold::Evidence
            | Hold::Guardrail
            | Hold::NoHost
            | Hold::CandidateBreaker => false,
            hold => hold.stops_step() || *hold == Hold::StableFailed,
        };
        let newest = self.judge.recent(now, None).newest_stable;
        holds.iter().any(stops) || self.is_cold(now) || newest.absent > 0
    }

    fn standing(&self, holds: &[Hold], now: Moment) -> Standing {
        let findings = self.judgement.iter().flat_map(|it| &it.findings);
        let level = findings.map(|it| it.level).max().unwrap_or(Level::Clear);
        let successes = self
            .stage
            .table
            .count(Side::Candidate, |answer| answer >= Answer::Redirect);
        let failures = self.stage.table.count(Side::Candidate, Answer::is_failure);
        let is_held = holds
            .iter()
            .any(|it| matches!(it, Hold::Guardrail | Hold::NoHost | Hold::CandidateBreaker))
            || self.release.reach.routing != Routing::Follows;
        match successes.pair() {
            _ if is_held || level >= Level::Hold => Standing::Held,
            (0, _) if failures.hits > 0 => Standing::Held,
            (0, _) if self.terms.is_return && self.since_raise(now).0 < SILENT => Standing::Held,
            _ if self.terms.is_return && level == Level::Clear => Standing::Sound,
            (_, 0) if self.terms.promotes_unreached => Standing::Sound,
            (_, 0) => Standing::Unreached,
            (1.., _) if level == Level::Clear && self.critical.are_proven() => Standing::Sound,
            _ => Standing::Doubtful,
        }
    }

    fn may_step(&self, standing: Standing) -> bool {
        let share = self.release.phase.share();
        let next = self.spec.rules.step_after(share, self.release.target);
        let is_due = self.time_to_step() == Some(Millis::ZERO);
        let stays_comparable = next.is_some_and(|next| next <= COMPARABLE);
        let others = self.stage.table.count(Side::Stable, |_| false).trials;
        match standing {
            Standing::Sound => is_due,
            Standing::Unreached if others as f64 * share.fraction() >= EXPECTED => next.is_some(),
            Standing::Unreached | Standing::Doubtful => is_due && stays_comparable,
            Standing::Held => false,
        }
    }

    /// Lets all requests of the build count for a step that passes by itself. The policy's limit is proven for a step
    /// that adds half of the users, and a proportionally higher one for a smaller step.
    fn by_evidence(&mut self, assessment: Assessment) -> Option<Assessment> {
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
        (trial.missing == 0 && assessment == Assessment::Quiet(Confidence::Passing)).then(|| {
            judgement.assessment = Assessment::Quiet(Confidence::Clear);
            judgement.assessment
        })
    }

    /// Whether the candidate is still warming up. The steps of a short deadline would leave it too little time for that.
    pub(super) fn is_cold(&self, now: Moment) -> bool {
        let raised = self.release.raised.unwrap_or_default();
        self.clock.coldness > COLD && now.since(raised) <= self.spec.rules.guards.warmup
    }

    pub(super) fn watch_warmup(&mut self, candidate: &Sample) {
        let (Some(_), Sample::Counted(counts)) = (self.terms.within, candidate) else {
            return;
        };
        let stable = self.judgement.as_ref().and_then(|it| it.latency?.stable);
        let limit = self.spec.settings.limits.latency.get() as f64;
        let usual = stable.map_or(limit, |stable| 1.5 * stable.p95_ms + 20.0);
        let slow = counts.latency.above(usual * 1000.0) as f64;
        self.clock.coldness =
            (RECENT * self.clock.coldness + slow) / (RECENT + counts.timed as f64);
    }
}
