//! The stored state of one release.

use ombre_plan::share::Share;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::approval::StepApproval;
use super::decision::{DecisionId, Frozen, MovedBy, ReleaseDecision, Serial};
use super::earlier::EarlierRelease;
use super::phase::{Phase, PhaseName, ResumeTo, WriteOwner};
use super::reach::{Contact, Reach};
use super::record::BuildRecord;
use super::rules::{MovePolicy, Ramp};
use super::trial_record::{Probe, Test};
use crate::duration::{Millis, Moment};
use crate::finding::Subject;
use crate::judge::{Baseline, StepEvidence, TrialSpan};
use crate::ppm::Ppm;
use crate::samples::Sum;
use crate::schema::Percent;
use crate::triggers::Trigger;

/// One release, as it is stored: JSON by serde.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Release {
    /// Its phase.
    pub phase: Phase,
    /// The share that the ramp ends at, also after a fail-back.
    #[schemars(with = "Percent")]
    pub target: Share,
    /// The number of its newest decision.
    pub decision_id: DecisionId,
    /// Who moved the share last.
    pub moved_by: MovedBy,
    /// The releases of the same service before this one, newest first. A candidate that comes back goes on there.
    #[serde(default)]
    pub earlier: Vec<EarlierRelease>,
    /// The newest weight of the policy that this release followed or a command overruled.
    #[schemars(with = "Percent")]
    pub weight: Share,
    /// An edit of the policy's weight that is not followed.
    pub pending_edit: Option<PendingEdit>,
    /// Whether it had all users and kept them, and has them still.
    #[serde(default)]
    pub promoted: bool,
    /// Whether it has not begun: the release before it was paused or locked, nothing may go forward yet, or its candidate has
    /// no host.
    #[serde(default)]
    pub waits: bool,
    /// Whether it has never had users.
    #[serde(default)]
    pub untried: bool,
    /// Whether requests reach its candidate.
    #[serde(default, skip_serializing_if = "Reach::is_default")]
    pub reach: Reach,
    /// Automatic fail-backs within the last day.
    pub trips: Vec<Moment>,
    /// When the fault of a fail-back was last seen to follow its users to the stable version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acquitted: Option<Moment>,
    /// A person paused the ramp. A candidate that fails is still failed back.
    pub paused: Option<Pause>,
    /// A person switched automatic fail-backs off until then.
    #[serde(default)]
    pub unguarded_until: Option<Moment>,
    /// Too many trips locked the ramp at this time, until a person unlocks it.
    pub locked: Option<Moment>,
    /// The stable version could not take over.
    #[serde(default)]
    pub stable_failed: Option<StableFailed>,
    /// The share that the candidate had, if it went only a part of the way back. It gets that again when the stable version
    /// fails more than it does.
    #[serde(default)]
    #[schemars(with = "Option<Percent>")]
    pub lowered_from: Option<Share>,
    /// When the candidate's share rose last.
    #[serde(default)]
    pub raised: Option<Moment>,
    /// How long it has had this share.
    #[serde(default)]
    pub step: Option<StepTime>,
    /// What people said about the next step.
    #[serde(default)]
    pub approval: StepApproval,
    /// Both versions fail since then.
    pub shared_fault: Option<Moment>,
    /// The evidence is unknown since then.
    pub unknown: Option<Moment>,
    /// Whether an alert was raised for `unknown`.
    pub unknown_alerted: bool,
    /// Too few Envoys run the current step of the ramp, or not all of them the end of a fail-back.
    pub unconfirmed: Option<Unconfirmed>,
    /// The evidence of the candidate's step, written down once a minute for a restart.
    #[serde(default)]
    pub evidence: Option<StepEvidence>,
    /// What the stable version did while it last had traffic, if it has none now.
    #[serde(default)]
    pub stable_before: Option<Sum>,
    /// The last good step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub baseline: Option<Baseline>,
    /// The tests of the last day, the newest last.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tests: Vec<Test>,
    /// A fault at 100 % that may be the stable version's too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub probe: Option<Probe>,
    /// The differences that an operator has accepted for this build.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub accepted: Vec<Subject>,
    /// After a restart nothing but an outage causes a move before this time.
    pub observe_until: Option<Moment>,
    /// When it failed back, if it stays out until an operator retries it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<Moment>,
    /// The member of its group whose fail-back it followed last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub followed: Option<String>,
    /// Identifies it if its candidate is a build in a slot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub serial: Option<Serial>,
    /// The evidence about its build, and the clock of its deadline.
    #[serde(default, skip_serializing_if = "BuildRecord::is_empty")]
    pub record: BuildRecord,
}

/// The time of one share, whatever interrupts the ramp meanwhile.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StepTime {
    /// Since when.
    pub since: Moment,
    /// Whether a person was asked because it takes long.
    pub asked: bool,
}

/// An edit of the policy's weight that changes nothing until a person resolves it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PendingEdit {
    /// The policy's weight.
    #[schemars(with = "Percent")]
    pub weight: Share,
    /// When the policy was read.
    pub since: Moment,
    /// Whether it is followed when releases may go forward again.
    #[serde(default)]
    pub in_time: bool,
}

/// A stable version that failed when it got the candidate's traffic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StableFailed {
    /// When.
    pub since: Moment,
    /// Its failure rate.
    pub failure_rate: Ppm,
    /// For so long it is not asked again, unless clients are worse off than with it.
    #[serde(default)]
    pub pause: Millis,
}

/// A person's stop of the ramp.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Pause {
    /// Who paused it.
    pub actor: String,
    /// Why.
    pub reason: String,
    /// Since when.
    pub since: Moment,
}

/// Too few Envoys run a decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Unconfirmed {
    /// Since when.
    pub since: Moment,
    /// Whether an alert was raised for it.
    pub alerted: bool,
}

impl Release {
    /// The release of a new candidate. It starts with the policy's weight. If the ramp is automatic and the
    /// weight is neither 0 nor 100 %, the share rises by itself from there. With a shadow step that comes first.
    #[must_use]
    pub fn begin(policy: &MovePolicy, now: Moment) -> Self {
        let share = policy.weight;
        let has_shadow = policy.shadow.is_some();
        let phase = match has_shadow {
            true => policy.shadowing(now),
            false => Phase::first(policy, now),
        };
        Self {
            untried: phase.share() == Share::ZERO,
            phase,
            target: Share::FULL,
            decision_id: DecisionId::FIRST,
            moved_by: MovedBy::Policy,
            earlier: Vec::new(),
            weight: share,
            pending_edit: None,
            promoted: false,
            waits: has_shadow,
            reach: Reach {
                contact: Contact::Unseen,
                ..Reach::default()
            },
            trips: Vec::new(),
            acquitted: None,
            paused: None,
            unguarded_until: None,
            locked: None,
            stable_failed: None,
            lowered_from: None,
            raised: Some(now),
            step: Some(StepTime::begin(now)),
            approval: StepApproval::default(),
            shared_fault: None,
            unknown: None,
            unknown_alerted: false,
            unconfirmed: None,
            evidence: None,
            stable_before: None,
            baseline: None,
            tests: Vec::new(),
            probe: None,
            accepted: Vec::new(),
            observe_until: None,
            failed: None,
            followed: None,
            serial: policy.serial,
            record: BuildRecord {
                has_default_json: true,
                ..BuildRecord::default()
            },
        }
    }

    /// This new release waits without traffic until the service's releases may move again.
    pub(crate) fn wait(&mut self) {
        self.phase = Phase::Stable { share: Share::ZERO };
        self.waits = true;
    }

    /// This new release of a candidate that was released before goes on where it stood.
    pub(crate) fn go_on(&mut self, earlier: &EarlierRelease, now: Moment) {
        self.phase = match &earlier.phase {
            failed @ Phase::FailedBack { .. } => failed.clone(),
            Phase::Verifying { shadow, .. } => Phase::verifying(*shadow, now),
            // Its evidence is gone, and so its hold begins again.
            phase => Phase::on(phase.resume_to(), phase.share(), now),
        };
        (self.target, self.moved_by) = (earlier.target, earlier.moved_by);
        self.waits = false;
        self.untried = earlier.untried;
        self.failed = earlier.failed;
    }

    /// What Envoys do in this state.
    #[must_use]
    pub fn decision(&self) -> ReleaseDecision {
        // Open pages and testers would reach a candidate without pods.
        let has_no_pods = self.suspension().is_some();
        ReleaseDecision {
            decision_id: self.decision_id,
            share: if has_no_pods {
                Share::ZERO
            } else {
                self.phase.share()
            },
            degraded: has_no_pods || self.phase.owner() == WriteOwner::Stable,
            shadow: match self.phase {
                Phase::Verifying { shadow, .. } => shadow,
                _ => Share::ZERO,
            },
            frozen: match &self.phase {
                Phase::Freezing { fail_back } | Phase::Draining { fail_back, .. } => {
                    Some(Frozen::Leased(fail_back.turn))
                }
                Phase::Preparing { fail_back, .. } => Some(Frozen::Prepared(fail_back.turn)),
                _ => None,
            },
        }
    }

    /// Whether it is verified before it gets users: through the verification channel, or by copies of requests if it has never
    /// had any.
    #[must_use]
    pub fn is_verified(&self, policy: &MovePolicy) -> bool {
        policy.has_verification || self.needs_shadow(policy)
    }

    /// Whether it has to pass a shadow before it may have users.
    pub(crate) fn needs_shadow(&self, policy: &MovePolicy) -> bool {
        self.untried && policy.shadow.is_some()
    }

    /// What a person did leaves a release waiting for its first users only while the shadow is to come or under way.
    pub(crate) fn end_wait(&mut self, policy: &MovePolicy) {
        let phase = self.phase.name();
        let has_none = matches!(phase, PhaseName::Verifying | PhaseName::FailedBack);
        self.waits = has_none && self.needs_shadow(policy);
    }

    /// The shortest time of the verification that it is in.
    #[must_use]
    pub fn verify_hold(&self, policy: &MovePolicy) -> Millis {
        let is_shadow = self.decision().shadow > Share::ZERO;
        let shadow = policy.shadow.filter(|_| is_shadow);
        shadow.map_or(policy.verify.hold, |shadow| shadow.hold)
    }

    /// Whether this weight of the policy is neither followed nor pending.
    #[must_use]
    pub fn is_new_weight(&self, weight: Share) -> bool {
        let noted = self.pending_edit.map_or(self.weight, |edit| edit.weight);
        weight != noted
    }

    /// Whether this trigger may fail the candidate back now, given a permit.
    #[must_use]
    pub fn may_fail_back(&self, now: Moment, trigger: Trigger) -> bool {
        let movable = matches!(
            self.phase,
            Phase::Stable { .. } | Phase::Suspect { .. } | Phase::Ramping { .. }
        );
        movable && !self.is_idle() && self.is_guarded(now, trigger)
    }

    /// Whether the candidate keeps a share of 0 %: only who asks for it gets it.
    #[must_use]
    pub fn is_unused(&self) -> bool {
        self.phase == Phase::Stable { share: Share::ZERO }
    }

    /// Whether the candidate has users that a rollback would move: through its share, an experiment or `degrade_to`.
    #[must_use]
    pub fn has_users(&self) -> bool {
        self.phase.share() > Share::ZERO || self.record.has_group && !self.decision().degraded
    }

    /// Whether the candidate has its users only because the controller judges it: no operator has chosen its share, it has
    /// not passed, and the stable version could serve them.
    #[must_use]
    pub fn is_on_probation(&self) -> bool {
        let is_ramping = matches!(
            self.phase,
            Phase::Ramping { .. }
                | Phase::Suspect {
                    resume_to: ResumeTo::Ramping,
                    ..
                }
        );
        let has_passed = self.promoted || self.has_passed_cap();
        let is_needed = self.record.is_fix || self.stable_failed.is_some();
        is_ramping && self.paused.is_none() && !has_passed && !is_needed
    }

    /// Whether there is nothing to judge, because only testers reach the candidate.
    pub(crate) fn is_idle(&self) -> bool {
        self.is_unused() && !self.has_users()
    }

    /// Since when traffic is split as it is, if that is watched: a probe, or a fail-back.
    #[must_use]
    pub const fn watched_since(&self) -> Option<Moment> {
        match self.phase {
            Phase::Probing { since, .. }
            | Phase::Lowering { since, .. }
            | Phase::Returning { since, .. } => Some(since),
            Phase::FailedBack { since, tried, .. } => match tried {
                Some(tried) => Some(tried),
                None => Some(since),
            },
            _ => None,
        }
    }

    /// Whether a fail-back is between freeze and switch.
    #[must_use]
    pub const fn is_failing_back(&self) -> bool {
        self.phase.fail_back().is_some()
    }

    /// Which evidence counts in favour of the candidate in this state, for
    /// [`crate::judge::Judge::observe`].
    #[must_use]
    pub fn trial(&self, now: Moment, policy: &MovePolicy) -> TrialSpan {
        let (since, base) = match self.phase {
            Phase::Ramping { since, .. } => (since, policy.hold),
            Phase::Verifying { since, .. } => (since, self.verify_hold(policy)),
            _ => (now.before(policy.hold), policy.hold),
        };
        let half = Millis::new(policy.hold.min(base).get() / 2);
        let warmup = policy.guards.warmup.min(half);
        TrialSpan {
            since,
            base,
            is_warmup: self
                .raised
                .is_some_and(|raised| now.since(raised) <= warmup),
        }
    }

    /// Whether anything but a person may fail the candidate back: nobody has switched that off.
    #[must_use]
    pub fn fails_back_by_itself(&self, now: Moment) -> bool {
        self.unguarded_until.is_none_or(|until| now >= until)
    }

    /// Whether this trigger may act. A pause and a lock hold the ramp and not the guard.
    pub(super) fn is_guarded(&self, now: Moment, trigger: Trigger) -> bool {
        let is_plain = matches!(trigger, Trigger::Outage | Trigger::Misrouted);
        self.fails_back_by_itself(now) && (is_plain || self.reconnecting_until(now).is_none())
    }

    pub(super) fn is_observing(&self, now: Moment) -> bool {
        self.observe_until.is_some_and(|until| now < until)
    }
}

impl Phase {
    /// What the first users of a candidate get: the policy's weight.
    pub(super) fn first(policy: &MovePolicy, now: Moment) -> Self {
        let share = policy.weight;
        // The release of a build ends with its promotion, so all users at once are a step that is judged too.
        let is_step = share > Share::ZERO && (share < Share::FULL || policy.serial.is_some());
        match is_step && policy.ramp == Ramp::Automatic {
            true => Self::on(ResumeTo::Ramping, share, now),
            false => Self::Stable { share },
        }
    }
}

impl StepTime {
    /// The step that begins now.
    pub(super) const fn begin(now: Moment) -> Self {
        Self {
            since: now,
            asked: false,
        }
    }
}
