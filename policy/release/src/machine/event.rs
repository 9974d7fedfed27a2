//! What happens to a release, and the context in which it happens.

use ombre_plan::share::Share;
use serde::{Deserialize, Serialize};

use super::approval::GateAnswer;
use super::command::CommandRequest;
use super::decision::DecisionId;
use super::phase::Cause;
use super::rules::MovePolicy;
use super::step_hold::Outside;
use crate::breaker::Circuit;
use crate::duration::Moment;
use crate::jitter::Jitter;
use crate::judge::{Assessment, Recent};

/// What happened.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Event {
    /// The controller has read this state back from its store.
    Restarted,
    /// Time has passed. Send this at least every second.
    Clock,
    /// The evidence was judged.
    Judged {
        /// The assessment.
        assessment: Assessment,
        /// Whether this service may move now, see [`crate::fleet::admit`].
        permit: Permit,
    },
    /// Every Envoy has confirmed the freeze, and writes under way have had time to end. The sync log's last
    /// entry was read after that.
    Frozen {
        /// The decision that was confirmed.
        decision_id: DecisionId,
        /// The sync log's last entry, 0 if it is empty.
        freeze_seq: u64,
    },
    /// The sync log was applied.
    Drained {
        /// The decision that the drain belongs to.
        decision_id: DecisionId,
        /// The last entry applied.
        applied_seq: u64,
    },
    /// An entry of the sync log cannot be applied.
    DrainFailed {
        /// The decision that the drain belongs to.
        decision_id: DecisionId,
    },
    /// Every Envoy has confirmed the prepared switch.
    Prepared {
        /// The decision that was confirmed.
        decision_id: DecisionId,
    },
    /// A gate was asked.
    Gate {
        /// Its name.
        name: String,
        /// The decision that held then.
        decision_id: DecisionId,
        /// What it said.
        answer: GateAnswer,
    },
    /// A person's command.
    Command(CommandRequest),
    /// The policy's weight for this candidate was edited. The new weight is in the context.
    Edited,
    /// The release's group moves.
    Group(GroupMove),
}

/// What a release does with its group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GroupMove {
    /// Every member is ready, and takes the move that it waits for.
    Advance,
    /// Another member has failed back.
    FailBack {
        /// That member.
        service: String,
        /// What caused its fail-back.
        cause: Cause,
    },
    /// Another member has this share.
    Follow {
        /// That member.
        service: String,
        /// Its share.
        share: Share,
    },
}

/// Whether a service may move, seen over all services.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Permit {
    /// It may.
    Granted,
    /// Too many others are moving. The next judgement asks again.
    Deferred,
    /// Too many services began to breach at once: they probably share a fault, and nothing moves.
    PanicHold,
}

/// The context of a step.
#[derive(Debug, Clone, Copy)]
pub struct Context<'a> {
    /// The policy's rules.
    pub policy: &'a MovePolicy,
    /// The time.
    pub now: Moment,
    /// Randomness.
    pub jitter: Jitter,
    /// The share of Envoys that run the newest decision, rounded down. `None` without any Envoy, or when it makes
    /// no difference.
    pub confirmed: Option<Share>,
    /// The breakers of both versions' clusters.
    pub circuits: Circuits,
    /// What both versions did since traffic was last moved.
    pub recent: Recent,
    /// How many Envoys serve whose counters are not read.
    pub unseen: usize,
    /// What is known from elsewhere.
    pub outside: Outside,
}

/// The breakers of both versions' clusters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Circuits {
    /// Half open, it allows the first step of a ramp, which is the probe. Open, it allows no step.
    pub candidate: Circuit,
    /// Open, it stops fail-backs to the stable version. Half open, it allows them: there may be no other
    /// traffic to probe with.
    pub stable: Circuit,
}
