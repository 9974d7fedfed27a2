//! The policy's rules for moving a release.

use ombre_plan::share::Share;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::decision::Serial;
use super::gate_rule::GateRule;
use super::phase::Phase;
use crate::calendar::Calendar;
use crate::duration::{Millis, Moment};
use crate::guardrail::Guardrail;
use crate::settings::{FailBackSteps, Guards, Settings, Verify};

/// The rules for moving one release.
#[derive(Debug, Clone, PartialEq)]
pub struct MovePolicy {
    /// The share that a new candidate starts with.
    pub weight: Share,
    /// Who raises the share.
    pub ramp: Ramp,
    /// The conditions and limits of moves.
    pub guards: Guards,
    /// The way back of a candidate that still works for most.
    pub fail_back: FailBackSteps,
    /// What a verification needs.
    pub verify: Verify,
    /// The longest time from the freeze to the switch.
    pub drain_timeout: Millis,
    /// Whether the candidate's writes must be drained.
    pub sync_log: bool,
    /// Whether the service has a verification channel.
    pub has_verification: bool,
    /// What comes before the first users.
    pub shadow: Option<ShadowStep>,
    /// The shares of the ramp, ascending. It ends at the last one.
    pub steps: Vec<Share>,
    /// The steps that a person looks at before the next one.
    pub approved_steps: Vec<Share>,
    /// When the candidate may get a higher share.
    pub calendar: Calendar,
    /// Addresses that have a word on steps.
    pub gates: Vec<GateRule>,
    /// What other systems measure, with its limits.
    pub guardrails: Vec<Guardrail>,
    /// The shortest time at each step.
    pub hold: Millis,
    /// How many Envoys must run a step before the next one. `None` for no such condition.
    pub quorum: Option<RolloutQuorum>,
    /// Who gives a failed candidate its next try.
    pub retry: Retry,
    /// The release group.
    pub group: Option<String>,
    /// Whether filters skip the candidate during its outage.
    pub has_local_breaker: bool,
    /// Identifies the release if the candidate is a build in a slot.
    pub serial: Option<Serial>,
    /// Whether ombre runs the candidate's pods, whose number then limits its share.
    pub is_scaled: bool,
}

/// Who gives a failed candidate its next try.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Retry {
    /// An automatic ramp retries it after the cool-down.
    #[default]
    Automatic,
    /// It stays out until an operator retries it.
    Manual,
}

/// A step before the first users: the candidate gets copies of requests, and nobody sees its answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShadowStep {
    /// The share of the users whose requests are copied.
    pub share: Share,
    /// The shortest time.
    pub hold: Millis,
}

/// Who raises the candidate's share.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ramp {
    /// Ombre raises it step by step while the evidence is good.
    #[default]
    Automatic,
    /// An operator raises it by commands. Ombre still rolls back automatically.
    Manual,
    /// A person raises it, and nothing is judged: the service has no `degrade` block.
    Unguarded,
}

/// How many Envoys must run a step before the next one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RolloutQuorum {
    /// The least share of the Envoys that serve.
    pub least: Share,
    /// How long a step may stay below this share before an alert.
    pub timeout: Millis,
}

impl MovePolicy {
    /// The rules of a `degrade` block and these steps. Sorts the steps, and drops those of 0.
    #[must_use]
    pub fn new(settings: &Settings, mut steps: Vec<Share>, hold: Millis) -> Self {
        steps.retain(|step| *step > Share::ZERO);
        steps.sort_unstable();
        steps.dedup();
        Self {
            weight: Share::ZERO,
            ramp: Ramp::Automatic,
            guards: settings.guards.clone(),
            fail_back: settings.fail_back.clone(),
            verify: settings.verify,
            drain_timeout: settings.drain.timeout,
            sync_log: settings.sync_log.is_some(),
            has_verification: true,
            shadow: None,
            steps,
            approved_steps: Vec::new(),
            calendar: Calendar::default(),
            gates: Vec::new(),
            guardrails: Vec::new(),
            hold,
            quorum: None,
            retry: Retry::Automatic,
            group: None,
            has_local_breaker: false,
            serial: None,
            is_scaled: false,
        }
    }

    /// The verification by copies of requests that begins now. Without a shadow step there are none.
    pub(super) fn shadowing(&self, now: Moment) -> Phase {
        Phase::verifying(self.shadow.map_or(Share::ZERO, |shadow| shadow.share), now)
    }

    /// The step after `share` on the way to `target`; `None` at the end of the ramp or past it.
    #[must_use]
    pub fn step_after(&self, share: Share, target: Share) -> Option<Share> {
        let end = self.end(target);
        (share < end).then(|| {
            let next = self.steps.iter().find(|step| **step > share);
            next.copied().unwrap_or(end).min(end)
        })
    }

    /// Where the ramp ends: at the last step, or at a lower share that a person or the policy's weight gave.
    #[must_use]
    pub fn end(&self, target: Share) -> Share {
        let last = self.steps.last().copied();
        match target {
            Share::FULL => last.unwrap_or(target),
            target => target,
        }
    }
}
