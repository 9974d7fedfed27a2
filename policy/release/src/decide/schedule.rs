//! The clock of a deadline: when each step is due, and the waits that stop the clock.

use ombre_plan::share::Share;

use super::inputs::Inputs;
use super::verdict::{COMPARABLE, Facts, Progress, Standing};
use crate::duration::{Millis, Moment};
use crate::judge::Assessment;
use crate::machine::{Hold, Phase, PhaseName, ResumeTo};
use crate::rule::Verdict;
use crate::tick::Sides;
use crate::view::ReleaseView;

/// Unplanned waits stall a release after this time, or after half its deadline if that is longer. It outlasts the
/// restart of a dependency, but does not hold a pipeline through an incident.
const STALL_TIMEOUT: Millis = Millis::from_secs(240);
/// The fraction of the deadline that one of a few users gets to come back: two minutes of the default.
const LAST_CHANCE: f64 = 0.4;

/// At a cap, an older fault of the stable version shortens the release once it has lasted this long. A restart must not send an
/// untested build to home.
const MIN_STABLE_FAULT: Millis = Millis::from_secs(60);

/// The clock of one release.
#[derive(Debug, Clone, Default)]
pub(crate) struct Schedule {
    spent: Millis,
    /// The time since the build was last free of doubts, without the waits.
    in_doubt: Millis,
    waited: Millis,
    /// The time since the stable version was last free of faults that are older than the build.
    stable_faulty: Millis,
    state: ClockState,
    ticked: Option<Moment>,
    /// While the release waits for traffic after its deadline: the versions that have had some. The first request of
    /// another one starts the deadline again.
    parked: Option<Sides<bool>>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum ClockState {
    /// Time counts towards the deadline, or the watch.
    #[default]
    Running,
    /// The release waits as its policy or an operator wants.
    Stopped,
    /// It waits for evidence, or for a fault to end.
    Waiting,
}

impl Schedule {
    pub(crate) fn resume(spent: Millis) -> Self {
        Self {
            spent,
            ..Self::default()
        }
    }

    pub(crate) const fn spent(&self) -> Millis {
        self.spent
    }

    pub(crate) fn is_running(&self) -> bool {
        self.state == ClockState::Running
    }

    pub(super) fn has_stable_fault_lasted(&self) -> bool {
        self.stable_faulty >= MIN_STABLE_FAULT
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.state == ClockState::Stopped
    }

    /// The time until the deadline, if the release has one and its ramp is under way.
    pub(crate) fn time_left(&self, view: ReleaseView<'_>) -> Option<Millis> {
        let is_ramping = matches!(
            view.release.phase,
            Phase::Ramping { .. }
                | Phase::Suspect {
                    resume_to: ResumeTo::Ramping,
                    ..
                }
        );
        let left = view.terms.within?.get().saturating_sub(self.spent.get());
        (is_ramping && !view.release.promoted).then_some(Millis::new(left))
    }

    /// Each step gets time in proportion to the users that the next one adds, as far as that leaves every later step its
    /// `hold`.
    pub(crate) fn time_to_step(&self, view: ReleaseView<'_>) -> Option<Millis> {
        let left = self.time_left(view)?;
        if view.terms.is_urgent {
            return Some(Millis::ZERO);
        }
        let rules = &view.spec.rules;
        let after = |share: &Share| rules.step_after(*share, view.release.target);
        let next = after(&view.share());
        // A step waits for a judgement.
        let delay = view.spec.settings.evidence.judge.as_secs_f64();
        let min_step = rules.hold.as_secs_f64() + delay;
        let end = view.release.final_share(rules).fraction();
        let ramp = (end - rules.weight.fraction()).max(f64::EPSILON);
        let spread = view.terms.within?.as_secs_f64() - min_step;
        let proportional = next.map_or(0.0, |next| {
            min_step + spread * (end - next.fraction()) / ramp
        });
        let reserved =
            proportional.max(min_step * std::iter::successors(next, after).count() as f64);
        let seconds = left.as_secs_f64() - reserved - 1.5 * delay;
        Some(Millis::new((seconds * 1000.0) as u64))
    }

    /// Whether no request has reached the candidate by its deadline, and it stays until one does.
    pub(crate) fn awaits_traffic(&self, view: ReleaseView<'_>) -> bool {
        self.parked.is_some() && self.time_left(view).is_some()
    }

    /// Whether the rest of the deadline is just long enough for one of a few users to come back.
    pub(crate) fn is_last_chance(&self, view: ReleaseView<'_>) -> bool {
        let times = self.time_left(view).zip(view.terms.within);
        !self.awaits_traffic(view)
            && times.is_some_and(|(left, within)| {
                left.as_secs_f64() <= LAST_CHANCE * within.as_secs_f64()
            })
    }

    /// Whether the release has waited for so long that its pipeline should end.
    pub(crate) fn is_stalled(&self, view: ReleaseView<'_>) -> bool {
        let half = Millis::new(view.terms.within.unwrap_or_default().get() / 2);
        self.is_waiting(view)
            && !self.awaits_traffic(view)
            && self.waited >= half.max(STALL_TIMEOUT)
    }

    /// Whether the deadline has passed. A doubt that has only just come up gets a window's time to go away.
    pub(super) fn is_overdue(&self, inputs: Inputs<'_>) -> bool {
        let view = inputs.view;
        let (Some(within), Some(Millis::ZERO)) = (view.terms.within, self.time_left(view)) else {
            return false;
        };
        let grace = view
            .spec
            .settings
            .evidence
            .window
            .min(Millis::new(within.get() / 2));
        let is_late = self.spent >= within.saturating_add(grace.saturating_mul(4));
        // One of a few users has been moved, and may take minutes to come back.
        let has_traffic = inputs.has_traffic();
        let awaits_user = has_traffic.stable && !has_traffic.candidate && view.share() > COMPARABLE;
        self.is_running() && (self.in_doubt > grace && !awaits_user || is_late)
    }

    /// Runs the clock for one tick.
    pub(crate) fn advance(&mut self, inputs: Inputs<'_>, holds: &[Hold], now: Moment) {
        let view = inputs.view;
        let elapsed = now.since(self.ticked.replace(now).unwrap_or(now));
        if self
            .parked
            .is_some_and(|had_traffic| had_traffic != inputs.has_traffic())
        {
            *self = Self::default();
        }
        self.state = self.next_state(inputs, holds, now);
        if view.release.record.is_home_held && !inputs.is_home_held() {
            self.waited = Millis::ZERO;
        }
        // A longer gap is a stall of the controller.
        if elapsed > view.spec.settings.evidence.stale {
            return;
        }
        self.stable_faulty = match inputs.stable_fault() {
            Some(fault) if fault.predates_deployment(view.terms) => {
                self.stable_faulty.saturating_add(elapsed)
            }
            _ => Millis::ZERO,
        };
        if self.is_waiting(view) {
            self.waited = self.waited.saturating_add(elapsed);
        }
        if self.is_running() && self.time_left(view).is_some() {
            self.spent = self.spent.saturating_add(elapsed);
            self.in_doubt = self.in_doubt.saturating_add(elapsed);
        }
    }

    /// Follows the verdict of this tick.
    pub(super) fn follow(&mut self, inputs: Inputs<'_>, facts: &Facts, verdict: Verdict) {
        if let (
            Progress::Scheduled(ramp) | Progress::AtCap { ramp, .. },
            Assessment::Idle | Assessment::Quiet(_),
        ) = (facts.progress, facts.assessment)
            && ramp.standing == Standing::Sound
        {
            self.in_doubt = Millis::ZERO;
        }
        match verdict {
            Verdict::Park => self.parked = Some(inputs.has_traffic()),
            Verdict::Keep => {}
            Verdict::Wait if self.time_left(inputs.view) == Some(Millis::ZERO) => {}
            _ => self.parked = None,
        }
    }

    /// Whether time passes that nobody has planned for.
    fn is_waiting(&self, view: ReleaseView<'_>) -> bool {
        match self.state {
            ClockState::Running => self.time_left(view) == Some(Millis::ZERO),
            ClockState::Stopped => false,
            ClockState::Waiting => true,
        }
    }

    fn next_state(&self, inputs: Inputs<'_>, holds: &[Hold], now: Moment) -> ClockState {
        let Inputs {
            view,
            observed,
            trials,
            ..
        } = inputs;
        let release = view.release;
        let is_held_as = |state| {
            holds
                .iter()
                .any(|hold| self.state_during(view, hold) == state)
        };
        if !view.has_deadline() || !release.has_users() || is_held_as(ClockState::Stopped) {
            return ClockState::Stopped;
        }
        let waits = if self.time_left(view).is_some() {
            is_held_as(ClockState::Waiting)
                || observed.is_cold(view, now)
                || observed.judge.recent(now, None).newest_stable.absent > 0
                || inputs.has_unattributed_fault()
                || inputs.is_home_held()
                || release.suspension().is_some()
                || view.is_held_by_caller()
        } else if release.phase.name() == PhaseName::Stable {
            trials.watch_left(view, observed, now, false) == Some(Millis::ZERO)
        } else {
            !release.has_ended() || release.failed.is_some()
        };
        if waits {
            ClockState::Waiting
        } else {
            ClockState::Running
        }
    }

    fn state_during(&self, view: ReleaseView<'_>, hold: &Hold) -> ClockState {
        let approval = &view.release.approval;
        match hold {
            Hold::Approval if approval.ready.is_some() => ClockState::Stopped,
            Hold::Gate if approval.asks_gates.is_some() => ClockState::Stopped,
            Hold::Capacity if self.time_to_step(view) == Some(Millis::ZERO) => ClockState::Stopped,
            Hold::Manual | Hold::Locked | Hold::Paused | Hold::Closed | Hold::Group => {
                ClockState::Stopped
            }
            Hold::Observing
            | Hold::SharedFault
            | Hold::UnknownEvidence
            | Hold::Propagation
            | Hold::TooFewEnvoys
            | Hold::UnseenEnvoys
            | Hold::Test
            | Hold::Failed
            | Hold::StableFailed => ClockState::Waiting,
            _ => ClockState::Running,
        }
    }
}
