//! The phases of a release, and their meaning for traffic and writes.

use ombre_plan::share::Share;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use strum::{Display, EnumDiscriminants, IntoStaticStr, VariantNames};

use crate::duration::{Millis, Moment};
use crate::ppm::Ppm;
use crate::schema::Percent;
use crate::triggers::Trigger;

/// The longest time in which Envoys confirm a prepared switch. An Envoy that closed its connections is waited for
/// 15 s, and so its restart aborts no fail-back.
pub(super) const SWITCH_TIMEOUT: Millis = Millis::from_secs(20);
/// How long after the last moment the prepared switch may reach an Envoy.
const LEASE_MARGIN: Millis = Millis::from_secs(5);

/// The phase of a release. `PhaseName` is the same without the details.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema, EnumDiscriminants)]
#[serde(rename_all = "snake_case", tag = "phase")]
#[strum_discriminants(
    name(PhaseName),
    doc = "The name of a phase, as in JSON, logs and metrics.",
    derive(
        Serialize,
        Deserialize,
        JsonSchema,
        Display,
        IntoStaticStr,
        VariantNames
    ),
    serde(rename_all = "snake_case"),
    strum(serialize_all = "snake_case")
)]
pub enum Phase {
    /// The candidate has its share and keeps it.
    Stable {
        /// The candidate's share.
        #[schemars(with = "Percent")]
        share: Share,
    },
    /// Something speaks against the candidate. Its traffic has not moved yet.
    Suspect {
        /// The candidate's share.
        #[schemars(with = "Percent")]
        share: Share,
        /// What it returns to.
        resume_to: ResumeTo,
        /// Since when.
        since: Moment,
        /// Since when the evidence against it has stopped.
        quiet: Option<Moment>,
        /// Whether an alert was raised because it takes long.
        asked: bool,
    },
    /// A trigger fired, and the stable version has had no traffic lately. It gets a part of the candidate's share,
    /// which shows whether it can serve.
    Probing {
        /// What is left for the candidate.
        #[schemars(with = "Percent")]
        share: Share,
        /// The candidate's share before.
        #[schemars(with = "Percent")]
        before: Share,
        /// What it returns to when the stable version cannot serve.
        resume_to: ResumeTo,
        /// Since when.
        since: Moment,
        /// The trigger.
        cause: Cause,
    },
    /// A trigger fired, and the candidate still works for most. Its share falls step by step, as fast as the stable
    /// version takes it.
    Lowering {
        /// The step.
        #[schemars(with = "Percent")]
        share: Share,
        /// Since when.
        since: Moment,
        /// The trigger.
        cause: Cause,
        /// The step before, which it returns to when clients are worse off now.
        origin: Origin,
    },
    /// Envoys start to refuse writes to the candidate.
    Freezing {
        /// The fail-back.
        fail_back: FailBack,
    },
    /// The candidate's writes up to `freeze_seq` are applied to the stable version.
    Draining {
        /// The fail-back.
        fail_back: FailBack,
        /// The last entry of the sync log to apply.
        freeze_seq: u64,
    },
    /// The sync log is applied. Envoys refuse writes until the switch or the abort reaches them.
    Preparing {
        /// The fail-back.
        fail_back: FailBack,
        /// When it is aborted.
        until: Moment,
    },
    /// The stable version serves all requests, and the candidate cools down.
    FailedBack {
        /// Since when.
        since: Moment,
        /// The end of the cool-down.
        until: Moment,
        /// What caused the fail-back.
        cause: Cause,
        /// What an automatic fail-back returns to if it made things worse.
        #[serde(default)]
        origin: Option<Origin>,
        /// When the candidate was last tried because the stable version was out.
        #[serde(default)]
        tried: Option<Moment>,
    },
    /// The stable version is out after an automatic fail-back. The candidate gets a part of the traffic, which shows
    /// whether it can serve by now.
    Returning {
        /// That part.
        #[schemars(with = "Percent")]
        share: Share,
        /// Since when.
        since: Moment,
        /// When it failed back.
        failed_back: Moment,
        /// The trigger of the fail-back.
        cause: Cause,
        /// What the fail-back came from, and what the candidate returns to.
        origin: Origin,
        /// The end of the cool-down.
        until: Moment,
    },
    /// The candidate has no users. Only the verification channel and copies of requests reach it.
    Verifying {
        /// Since when.
        since: Moment,
        /// Whether an alert was raised because it takes long.
        asked: bool,
        /// The share of the users whose requests are copied.
        #[serde(default)]
        #[schemars(with = "Percent")]
        shadow: Share,
    },
    /// The candidate holds one step of its ramp.
    Ramping {
        /// The step.
        #[schemars(with = "Percent")]
        share: Share,
        /// Since when.
        since: Moment,
    },
    /// A fail-back did not complete. Writes to the candidate are allowed again, and a person decides.
    Aborted {
        /// The candidate's share.
        #[schemars(with = "Percent")]
        share: Share,
        /// What it returns to.
        resume_to: ResumeTo,
        /// Since when.
        since: Moment,
        /// Why.
        reason: AbortReason,
    },
}

/// The state before an automatic fail-back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Origin {
    /// The candidate's share.
    #[schemars(with = "Percent")]
    pub share: Share,
    /// Its share before the first step of the way back. `None` if this was the first.
    #[serde(default)]
    #[schemars(with = "Option<Percent>")]
    pub first: Option<Share>,
    /// What it was doing.
    pub resume_to: ResumeTo,
    /// The failure rate of both versions together.
    pub failure_rate: Ppm,
    /// The part of slow answers of both versions together, or the stable version's usual one if that is higher.
    #[serde(default)]
    pub slow_rate: Ppm,
}

/// A fail-back under way.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FailBack {
    /// The candidate's share, kept until the switch.
    #[schemars(with = "Percent")]
    pub share: Share,
    /// What an abort returns to.
    pub resume_to: ResumeTo,
    /// Since when.
    pub since: Moment,
    /// When it is aborted, unless the switch is prepared by then.
    pub deadline: Moment,
    /// Its number.
    #[serde(default)]
    pub turn: Turn,
    /// What caused the fail-back.
    pub cause: Cause,
}

/// The number of an attempt to fail back this service: the time of its beginning, in Unix milliseconds. Unlike
/// the number of a decision it is not used again when a backup is restored or another release begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct Turn(u64);

/// The phase to return to after an interruption.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ResumeTo {
    /// Keeping its share.
    Stable,
    /// Ramping.
    Ramping,
}

/// What caused a fail-back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// A trigger.
    Trigger(Trigger),
    /// A person's command.
    Command,
}

/// Why a fail-back was aborted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum AbortReason {
    /// Not every Envoy confirmed the freeze in time.
    FreezeTimeout,
    /// The sync log was not applied in time.
    DrainTimeout,
    /// An entry of the sync log cannot be applied.
    DrainFailed,
    /// Not every Envoy confirmed the prepared switch in time.
    PrepareTimeout,
}

/// Which version takes writes from the candidate's share of the traffic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema, strum::Display)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum WriteOwner {
    /// The candidate.
    Candidate,
    /// Neither: they are refused with 503.
    None,
    /// The stable version.
    Stable,
}

impl Origin {
    /// The candidate's share before the whole way back.
    pub(super) fn first_share(&self) -> Share {
        self.first.unwrap_or(self.share)
    }
}

impl FailBack {
    /// The longest time until the switch is prepared.
    #[must_use]
    pub const fn timeout(&self) -> Millis {
        self.deadline.since(self.since)
    }

    /// How long an Envoy refuses writes without hearing more: until the switch was prepared or the fail-back
    /// aborted.
    #[must_use]
    pub const fn lease(&self) -> Millis {
        self.timeout().saturating_add(LEASE_MARGIN)
    }
}

impl PhaseName {
    /// Its word for people, who would take a stable candidate for a promoted one.
    #[must_use]
    pub fn shown(self, share: Share) -> &'static str {
        match self {
            Self::Stable if share < Share::FULL => "held",
            phase => phase.into(),
        }
    }
}

impl Phase {
    /// The name of the phase.
    #[must_use]
    pub fn name(&self) -> PhaseName {
        self.into()
    }

    /// The candidate's share of the traffic that does not ask for a version.
    #[must_use]
    pub const fn share(&self) -> Share {
        match self {
            Self::Stable { share }
            | Self::Suspect { share, .. }
            | Self::Probing { share, .. }
            | Self::Lowering { share, .. }
            | Self::Returning { share, .. }
            | Self::Ramping { share, .. }
            | Self::Aborted { share, .. } => *share,
            Self::Freezing { fail_back }
            | Self::Draining { fail_back, .. }
            | Self::Preparing { fail_back, .. } => fail_back.share,
            Self::FailedBack { .. } | Self::Verifying { .. } => Share::ZERO,
        }
    }

    /// The version that takes writes from the candidate's share: one or none, never two.
    #[must_use]
    pub const fn owner(&self) -> WriteOwner {
        match self {
            Self::Stable { .. }
            | Self::Suspect { .. }
            | Self::Probing { .. }
            | Self::Lowering { .. }
            | Self::Returning { .. }
            | Self::Ramping { .. }
            | Self::Aborted { .. } => WriteOwner::Candidate,
            Self::Freezing { .. } | Self::Draining { .. } | Self::Preparing { .. } => {
                WriteOwner::None
            }
            Self::FailedBack { .. } | Self::Verifying { .. } => WriteOwner::Stable,
        }
    }

    /// The fail-back between its beginning and the switch.
    #[must_use]
    pub const fn fail_back(&self) -> Option<&FailBack> {
        match self {
            Self::Freezing { fail_back }
            | Self::Draining { fail_back, .. }
            | Self::Preparing { fail_back, .. } => Some(fail_back),
            _ => None,
        }
    }

    /// What is kept of this phase when another candidate is released. A try of this one ends.
    pub(crate) fn left(self, now: Moment) -> Self {
        match self {
            Self::Returning {
                failed_back,
                cause,
                origin,
                until,
                ..
            } => Self::FailedBack {
                since: failed_back,
                until,
                cause,
                origin: Some(origin),
                tried: Some(now),
            },
            phase => phase,
        }
    }

    /// The phase `resume_to` with this share. Its hold begins `now`.
    pub(super) const fn on(resume_to: ResumeTo, share: Share, now: Moment) -> Self {
        match resume_to {
            ResumeTo::Stable => Self::Stable { share },
            ResumeTo::Ramping => Self::Ramping { share, since: now },
        }
    }

    /// The verification that begins `now`, with copies of the requests of this share.
    pub(super) const fn verifying(shadow: Share, now: Moment) -> Self {
        Self::Verifying {
            since: now,
            asked: false,
            shadow,
        }
    }

    /// The phase to return to when something interrupts this one.
    pub(crate) const fn resume_to(&self) -> ResumeTo {
        match self {
            Self::Ramping { .. } | Self::Verifying { .. } => ResumeTo::Ramping,
            Self::Suspect { resume_to, .. }
            | Self::Probing { resume_to, .. }
            | Self::Aborted { resume_to, .. } => *resume_to,
            Self::Lowering { origin, .. } | Self::Returning { origin, .. } => origin.resume_to,
            Self::Freezing { fail_back }
            | Self::Draining { fail_back, .. }
            | Self::Preparing { fail_back, .. } => fail_back.resume_to,
            Self::Stable { .. } | Self::FailedBack { .. } => ResumeTo::Stable,
        }
    }
}

impl Turn {
    /// The turn that begins now.
    pub(super) const fn begin(now: Moment) -> Self {
        Self(now.unix_millis())
    }

    /// The number itself.
    #[must_use]
    pub const fn get(self) -> u64 {
        self.0
    }
}
