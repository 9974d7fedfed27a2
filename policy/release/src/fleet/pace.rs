//! The clock of a deadline: the schedule of the steps, and the waits that stop it.

use ombre_plan::share::Share;

use super::Member;
use crate::duration::{Millis, Moment};
use crate::finding::Check;
use crate::machine::{Hold, Phase, PhaseName, ResumeTo};
use crate::samples::Sample;
use crate::slowness::{Bounds, Development};
use crate::tick::Sides;
use crate::verdict::COMPARABLE;

/// A release is stalled after waits of this length, or of half its deadline, that nobody has asked for.
const LONGEST_WAIT: Millis = Millis::from_secs(240);

/// The clock of a deadline.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Clock {
    pub(super) spent: Millis,
    /// The time since the build was last free of doubts, without the waits.
    pub(super) doubted: Millis,
    waited: Millis,
    time: Time,
    ticked: Option<Moment>,

    /// While the release waits for traffic after its deadline: the versions that have had some. The first request of
    /// another one starts the deadline again.
    pub(super) parked: Option<Sides<bool>>,
}

/// How time passes for a release.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Time {
    /// It counts towards the deadline, or the watch.
    #[default]
    Running,
    /// The release waits as its policy or an operator wants.
    Stopped,
    /// It waits for evidence, or for a fault to end.
    Waiting,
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

    /// Whether time does not count towards the deadline now, because the release waits.
    #[must_use]
    pub fn is_deadline_paused(&self) -> bool {
        self.clock.time != Time::Running
    }

    /// The time until the schedule has the next step. Each step gets time in proportion to the users that the next one
    /// adds, as far as that leaves every later step its `hold`.
    #[must_use]
    pub fn time_to_step(&self) -> Option<Millis> {
        if self.terms.is_urgent {
            return self.time_left().and(Some(Millis::ZERO));
        }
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

    /// Runs the clock for a tick.
    pub(super) fn run_clock(&mut self, holds: &[Hold], now: Moment) {
        let elapsed = now.since(self.clock.ticked.replace(now).unwrap_or(now));
        self.has_users_since = self
            .release
            .has_users()
            .then(|| self.has_users_since.unwrap_or(now));
        if self
            .clock
            .parked
            .is_some_and(|reached| reached != self.reached())
        {
            self.clock = Clock::default();
        }
        self.clock.time = self.time(holds, now);
        let left = self.time_left();
        let clock = &mut self.clock;
        // A longer gap is a stall of the controller.
        if elapsed > self.spec.settings.evidence.stale || clock.time == Time::Stopped {
            return;
        }
        if clock.time == Time::Running && left.is_some() {
            clock.spent = clock.spent.saturating_add(elapsed);
            clock.doubted = clock.doubted.saturating_add(elapsed);
        }
        if clock.time == Time::Waiting || left == Some(Millis::ZERO) {
            clock.waited = clock.waited.saturating_add(elapsed);
        }
    }

    /// Whether the deadline has passed. A doubt that has only just come up gets a window's time to go away.
    pub(super) fn is_overdue(&self) -> bool {
        let (Some(within), Some(Millis::ZERO)) = (self.terms.within, self.time_left()) else {
            return false;
        };
        let grace = self
            .spec
            .settings
            .evidence
            .window
            .min(Millis::new(within.get() / 2));
        let is_late = self.clock.spent >= within.saturating_add(grace.saturating_mul(4));
        // One of a few users has been moved, and may take minutes to come back.
        let awaits_user = self.reached()
            == Sides {
                candidate: false,
                stable: true,
            }
            && self.release.phase.share() > COMPARABLE;
        self.clock.time == Time::Running && (self.clock.doubted > grace && !awaits_user || is_late)
    }

    /// Whether no request has reached the candidate by its deadline, and it stays until one does.
    #[must_use]
    pub fn awaits_traffic(&self) -> bool {
        self.clock.parked.is_some() && self.time_left().is_some()
    }

    pub(super) fn reached(&self) -> Sides<bool> {
        Sides::of(|side| self.requests(side) > 0)
    }

    /// Whether it has waited for so long that its pipeline should end.
    pub(super) fn is_stalled(&self) -> bool {
        let half = Millis::new(self.terms.within.unwrap_or_default().get() / 2);
        let waits = match self.clock.time {
            Time::Running => self.time_left() == Some(Millis::ZERO),
            Time::Stopped => false,
            Time::Waiting => true,
        };
        waits && !self.awaits_traffic() && self.clock.waited >= half.max(LONGEST_WAIT)
    }

    fn time(&self, holds: &[Hold], now: Moment) -> Time {
        let release = &self.release;
        let is_wanted = |hold: &Hold| match hold {
            Hold::Approval => release.approval.ready.is_some(),
            Hold::Gate => release.approval.asks_gates.is_some(),
            Hold::Capacity => self.time_to_step() == Some(Millis::ZERO),
            hold => matches!(
                hold,
                Hold::Manual | Hold::Locked | Hold::Paused | Hold::Closed | Hold::Group
            ),
        };
        let is_wait = |hold: &Hold| {
            matches!(
                hold,
                Hold::Observing
                    | Hold::SharedFault
                    | Hold::UnknownEvidence
                    | Hold::Propagation
                    | Hold::TooFewEnvoys
                    | Hold::UnseenEnvoys
                    | Hold::Test
                    | Hold::Failed
                    | Hold::StableFailed
            )
        };
        let waits = match release.phase.name() {
            _ if self.terms.within.is_none()
                || !release.has_users()
                || holds.iter().any(is_wanted) =>
            {
                return Time::Stopped;
            }
            _ if self.time_left().is_some() => {
                let newest = self.judge.recent(now, None).newest_stable;
                holds.iter().any(is_wait)
                    || self.is_cold(now)
                    || newest.absent > 0
                    || self.is_blame_open()
            }
            PhaseName::Stable => self.watch_left(now, false) == Some(Millis::ZERO),
            _ => !release.has_ended() || release.failed.is_some(),
        };
        if waits { Time::Waiting } else { Time::Running }
    }

    /// Whether the candidate is still warming up. The steps of a short deadline would leave it too little time for that.
    pub(super) fn is_cold(&self, now: Moment) -> bool {
        let raised = self.release.raised.unwrap_or_default();
        self.slowness.is_cold() && now.since(raised) <= self.spec.rules.guards.warmup
    }

    pub(super) fn watch_warmup(&mut self, candidate: &Sample) {
        let (Some(_), Sample::Counted(counts)) = (self.terms.within, candidate) else {
            return;
        };
        let bounds = Bounds {
            stable: self.judgement.as_ref().and_then(|it| it.latency?.stable),
            limit: self.spec.settings.limits.latency,
            warmup: self.spec.rules.guards.warmup,
            raised: self.release.raised.unwrap_or_default(),
        };
        match self.slowness.observe(&counts.latency, bounds, self.ticked) {
            Some(Development::WarmedUp) => {
                self.stage.table.forget_latencies();
                self.begin_step(self.release.phase.name());
            }
            // Judge in this tick, because each second slows more requests.
            Some(Development::Lasting) => self.judge.follow(Moment::default()),
            None => {}
        }
    }

    /// Whether it stays much slower than the stable version, and nobody has accepted that or asked to wait.
    pub(super) fn stays_slow(&self) -> bool {
        let mut findings = self.judgement.iter().flat_map(|it| &it.findings);
        self.slowness.is_lasting()
            && self.clock.time != Time::Stopped
            && !self.terms.is_return
            && findings.any(|it| it.check == Check::Latency)
    }
}
