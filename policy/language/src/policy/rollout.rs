//! The `rollout` block: the candidate, its first share and its ramp.

use ombre_plan::outcomes::ExpectedChange;
use ombre_plan::share::Share;
use ombre_release::calendar::Calendar;
use ombre_release::duration::{Millis, Moment};
use ombre_release::machine::{
    GateMoment, GateRule, Outside, Ramp, Retry, RolloutQuorum, Serial, ShadowStep,
};
use ombre_release::samples::Sum;

use super::calendar::calendar;
use super::gate::{GatedStep, gates};
use super::names::check_name;
use super::version::find_version;
use crate::raw::{
    OnNoTraffic, RampMode, RawRollout, RawStep, RawVersion, RawWaitingStep, StepWait,
};
use crate::report::Field;

/// The `stage` that makes the candidate of a workload urgent.
pub const HOTFIX_STAGE: &str = "hotfix";
/// The default ramp, in percent.
const STEPS: [u8; 6] = [1, 5, 10, 25, 50, 100];
const HOLD: Millis = Millis::from_secs(300);
const WATCH: Millis = Millis::from_secs(120);
const RETURN: Millis = Millis::from_secs(30);
const URGENT_HOLD: Millis = Millis::from_secs(3);
/// At a cap, no watch on the canary follows, so a hotfix stays until hanging requests have timed out.
const URGENT_HOLD_AT_CAP: Millis = Millis::from_secs(30);
const ACK_TIMEOUT: Millis = Millis::from_secs(30);

/// A validated `rollout` block.
#[derive(Clone, Debug)]
pub(crate) struct Rollout {
    pub(crate) candidate: u8,
    pub(crate) weight: Share,
    /// Before the first of `steps`.
    pub(crate) shadow: Option<ShadowStep>,
    /// Ascending.
    pub(crate) steps: Vec<Share>,
    /// Those that a person looks at before the next one.
    pub(crate) approved_steps: Vec<Share>,
    pub(crate) calendar: Calendar,
    pub(crate) gates: Vec<GateRule>,
    pub(crate) hold: Millis,
    /// Whether the policy sets `hold`.
    pub(crate) has_hold: bool,
    pub(crate) within: Option<Millis>,
    pub(crate) on_no_traffic: Option<OnNoTraffic>,
    pub(crate) expected: Vec<ExpectedChange>,
    pub(crate) ramp: Ramp,
    pub(crate) quorum: Option<RolloutQuorum>,
    pub(crate) retry: Retry,
    pub(crate) group: Option<String>,
    /// Identifies the release if the candidate is a build in a slot.
    pub(crate) serial: Option<Serial>,
    pub(crate) is_scaled: bool,
    pub(crate) home: Option<String>,
    pub(crate) watch: Option<Millis>,
    pub(crate) is_return: bool,
    /// Whether its last step is a cap.
    pub(crate) has_cap: bool,
    pub(crate) is_rolling: bool,
    pub(crate) is_urgent: bool,
    pub(crate) is_smoke_tested: bool,
    pub(crate) stable_at_deployment: Option<Sum>,
    /// The users whose open pages follow the share in spite of their pins.
    pub(crate) moved_pages: Option<Share>,
    pub(crate) are_pins_suspended: bool,
    pub(crate) pins_pages: bool,
}

impl Rollout {
    pub(crate) fn validate(
        at: &Field<'_>,
        raw: &RawRollout,
        versions: &[RawVersion],
        default: Option<u8>,
    ) -> Option<Self> {
        let name = &raw.candidate;
        let candidate_at = at.key("candidate");
        let candidate = if name.is_empty() {
            at.error("releases nothing: name a version in `candidate`, or two in `slots`");
            None
        } else {
            find_version(&candidate_at, versions, name)
        };
        if raw.workload.is_some() && !at.place.file.starts_with("kubernetes:") {
            at.key("workload")
                .error("is written by ombre for a Kubernetes Release: remove it");
        }
        let watches_slot = raw.watch.is_some() && raw.workload.is_none();
        for (key, is_set) in [("home", raw.home.is_some()), ("watch", watches_slot)] {
            if is_set && raw.slots.is_none() {
                at.key(key)
                    .error("has no effect without `slots`: add that field, or remove this one");
            }
        }
        if let Some(group) = &raw.group {
            check_name(&at.key("group"), group);
        }
        if candidate.is_some() && candidate == default {
            candidate_at.error(format!(
                "`{name}` is the default version: name the one that is released"
            ));
        }
        let steps = match &raw.steps {
            Some(steps) => given_steps(&at.key("steps"), steps, raw),
            None => Steps {
                shares: STEPS.map(Share::whole_percent).into(),
                ..Steps::default()
            },
        };
        let gates = gates(&at.key("gates"), &raw.gates, &steps.gated);
        let calendar = calendar(at, raw);
        let weight_at = at.key("weight");
        let weight = weight_at.take(Share::percent(raw.weight.0))?;
        if weight == Share::ZERO && steps.shadow.is_some() {
            weight_at.error("what follows the shadow: use more than 0");
        }
        let later_steps = steps.shares.iter().filter(|step| **step > weight);
        let hold = hold(at, raw, later_steps.count() as u64 + 1);
        let expected = expected(&at.key("expect"), raw);
        let is_watched = raw.home.is_some() || raw.workload.is_some() && raw.within.is_some();
        let watch = is_watched.then(|| hold.saturating_mul(5).min(WATCH));
        let stage = versions.get(usize::from(candidate?))?.stage.as_deref();
        let is_hotfix = raw.workload.is_some() && stage == Some(HOTFIX_STAGE);
        let has_cap = raw.home.is_some() && steps.shares.last() < Some(&Share::FULL);
        let rollout = Self {
            candidate: candidate?,
            weight,
            shadow: steps.shadow,
            steps: steps.shares,
            approved_steps: steps.approved,
            gates,
            calendar,
            hold,
            has_hold: raw.hold.is_some(),
            within: raw.within,
            on_no_traffic: raw.on_no_traffic,
            expected,
            ramp: match raw.ramp {
                Some(RampMode::Manual) => Ramp::Manual,
                Some(RampMode::Automatic) | None => Ramp::Automatic,
            },
            quorum: quorum(at, raw),
            retry: raw.retry.unwrap_or_default(),
            group: raw.group.clone(),
            serial: raw.workload,
            is_scaled: raw.workload.is_some(),
            home: raw.home.clone(),
            watch: raw.watch.or(watch),
            is_return: false,
            has_cap,
            is_rolling: false,
            is_urgent: false,
            is_smoke_tested: false,
            stable_at_deployment: raw.workload.and(raw.stable_at_start),
            moved_pages: None,
            are_pins_suspended: false,
            pins_pages: raw.pin_pages.unwrap_or_default(),
        };
        Some(if is_hotfix {
            rollout.for_hotfix()
        } else {
            rollout
        })
    }
}

impl Rollout {
    /// Whether its share may expire. A return and a hotfix serve users better than the slot that would get them back.
    pub(crate) const fn may_expire(&self) -> bool {
        self.within.is_some() && !(self.is_return || self.is_urgent || self.is_rolling)
    }

    /// The ramp by which the users of a promoted build return home. It has steps only because home is cold.
    pub(crate) fn for_return(&self, is_judged: bool) -> Self {
        let within = self.hold.saturating_mul(2).min(RETURN);
        Self {
            weight: Share::whole_percent(if is_judged { 10 } else { 100 }),
            steps: [50, 100].map(Share::whole_percent).into(),
            hold: Millis::new(within.get() / 8),
            within: Some(within),
            ramp: Ramp::Automatic,
            is_return: true,
            has_cap: false,
            shadow: None,
            approved_steps: Vec::new(),
            calendar: Calendar::default(),
            gates: Vec::new(),
            group: None,
            watch: None,
            ..self.clone()
        }
    }

    /// The ramp of a hotfix. Each step waits for a judgement, so only the last two remain, unless somebody has a say in one.
    /// It leaves its group, whose other candidates must not rise with it.
    pub(crate) fn for_hotfix(mut self) -> Self {
        if self.approved_steps.is_empty() && self.gates.is_empty() {
            self.steps.drain(..self.steps.len().saturating_sub(2));
        }
        let hold = match self.has_cap {
            true => URGENT_HOLD_AT_CAP,
            false => URGENT_HOLD,
        };
        Self {
            hold: self.hold.min(hold),
            within: self.within.or(Some(HOLD)),
            on_no_traffic: Some(OnNoTraffic::Promote),
            is_urgent: true,
            shadow: None,
            calendar: Calendar::default(),
            group: None,
            ..self
        }
    }

    /// The ramp of a build that an operator has forced onto home, which can carry all users.
    pub(crate) fn without_cap(mut self) -> Self {
        self.steps.push(Share::FULL);
        self.has_cap = false;
        self
    }

    /// The candidate while home is rolled. Its verdict is final, because home is no longer a reference or a way back.
    pub(crate) fn for_roll(self) -> Self {
        Self {
            ramp: Ramp::Unguarded,
            is_rolling: true,
            within: None,
            gates: Vec::new(),
            ..self
        }
    }

    /// Whether the candidate is compared with the stable version, and protected from itself.
    pub(crate) fn is_guarded(&self) -> bool {
        self.ramp != Ramp::Unguarded
    }

    /// The share with which a new candidate begins now: none while nothing may go forward, in the shadow, and until its
    /// gates open.
    pub(crate) fn beginning(&self, outside: Outside, now: Moment) -> Share {
        let mut gates = self.gates.iter();
        let is_held = self.shadow.is_some()
            || outside.blackout
            || self.calendar.closed(now).is_some()
            || gates.any(|gate| gate.opens.contains(&GateMoment::Rollout));
        if is_held { Share::ZERO } else { self.weight }
    }
}

/// The shortest time at each of so many steps, which must fit into the deadline.
fn hold(at: &Field<'_>, raw: &RawRollout, steps: u64) -> Millis {
    let Some(within) = raw.within else {
        if raw.on_no_traffic.is_some() {
            at.key("on_no_traffic")
                .error("has no effect without `within`: add that field, or remove this one");
        }
        return raw.hold.unwrap_or(HOLD);
    };
    let hold = raw
        .hold
        .unwrap_or(Millis::new(within.get() / (2 * steps).max(12)));
    let at = at.key("within");
    if within < Millis::from_secs(1) {
        at.error(format!(
            "{within} is too short to judge a build: write at least 1s, like `5m`"
        ));
    } else if hold.saturating_mul(steps) > within {
        at.error(format!(
            "{within} is too short for {steps} steps of {hold}: raise it, or remove `hold`"
        ));
    }
    hold
}

fn expected(at: &Field<'_>, raw: &RawRollout) -> Vec<ExpectedChange> {
    // The list of a workload joins those of its Release and its pod template.
    let lists = if raw.workload.is_some() { 2 } else { 1 };
    if raw.expect.len() > lists * ExpectedChange::MOST {
        at.error(format!(
            "has {} entries: use at most {}",
            raw.expect.len(),
            ExpectedChange::MOST
        ));
    }
    at.items(&raw.expect)
        .filter_map(|(at, text)| at.take(text.parse()))
        .collect()
}

/// How many Envoys must run a step before the next one.
fn quorum(at: &Field<'_>, raw: &RawRollout) -> Option<RolloutQuorum> {
    let Some(least) = raw.min_acked else {
        if raw.ack_timeout.is_some() {
            let at = at.key("ack_timeout");
            at.error("has no effect without `min_acked`: add that field, or remove this one");
        }
        return None;
    };
    let at = at.key("min_acked");
    let least = at.take(Share::percent(least.0))?;
    if least == Share::ZERO {
        at.error("0 has no effect: use more than 0, or remove the field");
    }
    Some(RolloutQuorum {
        least,
        timeout: raw.ack_timeout.unwrap_or(ACK_TIMEOUT),
    })
}

/// A step in the shadow. Only the evidence ends it.
fn shadow(at: &Field<'_>, raw: &RawWaitingStep, share: Share, hold: Millis) -> Option<ShadowStep> {
    if raw.wait.is_some() || raw.gate.is_some() {
        at.error("nothing but the evidence ends a shadow: remove `wait` and `gate`, or use a gate with `before: rollout`");
    }
    if share == Share::ZERO {
        at.key("shadow")
            .error("0 has no effect: use more than 0, or remove the step");
        return None;
    }
    Some(ShadowStep {
        share,
        hold: raw.r#for.unwrap_or(hold),
    })
}

/// The shares of the ramp, and what their next steps wait for.
#[derive(Default)]
struct Steps<'r> {
    shadow: Option<ShadowStep>,
    shares: Vec<Share>,
    approved: Vec<Share>,
    gated: Vec<GatedStep<'r>>,
}

fn given_steps<'r>(at: &Field<'r>, raw: &'r [RawStep], rollout: &RawRollout) -> Steps<'r> {
    let hold = rollout.hold.unwrap_or(HOLD);
    let mut steps = Steps::default();
    for (number, (at, step)) in at.items(raw).enumerate() {
        let (percent, waiting) = match step {
            RawStep::Share(percent) => (percent, None),
            RawStep::Waiting(step) => match (&step.weight, step.shadow) {
                (Some(weight), None) => (weight, Some(step)),
                (None, Some(percent)) if number == 0 => {
                    let share = at.key("shadow").take(Share::percent(percent.0));
                    steps.shadow = share.and_then(|share| shadow(&at, step, share, hold));
                    continue;
                }
                (None, Some(_)) => {
                    at.error("a shadow comes before all users: make it the first step");
                    continue;
                }
                _ => {
                    at.error("write either `weight` or `shadow`");
                    continue;
                }
            },
        };
        if waiting.is_some_and(|step| step.r#for.is_some()) {
            at.key("for")
                .error("is for a `shadow`; the time of the other steps is `hold`");
        }
        let Some(share) = at.take(Share::percent(percent.0)) else {
            return Steps::default();
        };
        steps.shares.push(share);
        let is_approved = waiting.is_some_and(|step| step.wait == Some(StepWait::Person));
        steps.approved.extend(is_approved.then_some(share));
        let gate = waiting.and_then(|step| step.gate.as_deref());
        steps.gated.extend(gate.map(|gate| GatedStep {
            at: at.key("gate"),
            share,
            gate,
        }));
    }
    if steps.shadow.is_some() && steps.shares.is_empty() {
        steps.shares = STEPS.map(Share::whole_percent).into();
    }
    let shares = &steps.shares;
    let rising = shares.is_sorted_by(|one, next| one < next) && !shares.contains(&Share::ZERO);
    let gated = steps.gated.iter().map(|step| step.share);
    let mut waiting = steps.approved.iter().copied().chain(gated);
    // The deployment to home follows a cap.
    let is_last =
        |share| shares.last() == Some(&share) && (share == Share::FULL || rollout.home.is_none());
    if !rising || shares.is_empty() {
        at.error("must ascend from more than 0, for instance `[1, 5, 10, 25, 50, 100]`");
    } else if waiting.any(is_last) {
        at.error("end with a step that waits, and no step comes after it: add one, or remove `wait` and `gate`");
    }
    steps
}
