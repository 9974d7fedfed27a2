//! A judgement: the assessment, and the numbers that led to it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{LatencyCheck, Tally, TrialCheck};
use crate::duration::{Millis, Moment};
use crate::evidence::{Breakdown, Concern};
use crate::finding::{Finding, Level, deciding};
use crate::guardrail::GuardrailStatus;
use crate::samples::{Gap, Sum};
use crate::settings::IdleStable;
use crate::triggers::Trigger;
use crate::triggers::drift::DriftCheck;
use crate::triggers::outage::OutageCheck;
use crate::triggers::relative::{Comparison, is_lower};
use crate::triggers::score::ScoreCheck;
use crate::triggers::sustained::Breach;

/// What the evidence says about the candidate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Assessment {
    /// The evidence is incomplete. It moves nothing.
    Unknown(Gap),
    /// No traffic to judge by.
    Idle,
    /// Nothing speaks against the candidate.
    Quiet(Confidence),
    /// A limit is breached, but not yet long enough, or not significantly worse than by the stable version.
    Breached,
    /// A trigger fired and the candidate is the worse version.
    Fired(Trigger),
    /// A trigger fired, but the stable version has no traffic and the settings say to hold.
    Held(Trigger),
    /// A trigger fired, but the stable version fails as well.
    SharedFault(Trigger),
}

/// How much is known in favour of a quiet candidate.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Confidence {
    /// Too few requests to tell.
    Open,
    /// Enough requests for a verification, and their ratios are within the limits.
    Passing,
    /// Its ratios are below the limits at 99 % confidence.
    Clear,
}

/// An assessment with everything that led to it, for display and for the history.
#[derive(Debug, Clone, PartialEq, Serialize, JsonSchema)]
pub struct Judgement {
    /// The end of the tick judged.
    pub at: Moment,
    /// The critical route whose requests these are. Without one they are all requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub route: Option<String>,
    /// The assessment.
    pub assessment: Assessment,
    /// The long window's span.
    pub span: Millis,
    /// The candidate's counts in the long window.
    pub candidate: Sum,
    /// The stable version's counts over the same span.
    pub stable: Sum,
    /// The score. `None` without traffic, without latencies, or when the trigger is off.
    pub score: Option<ScoreCheck>,
    /// How both versions answer. `None` without traffic of either, or when the trigger is off.
    pub drift: Option<DriftCheck>,
    /// Both ratios against their limits.
    pub breach: Option<Breach>,
    /// How the last judgements voted. `None` when the sustained trigger is off.
    pub votes: Option<Tally>,
    /// The outage in the newest tick.
    pub outage_tick: Option<OutageCheck>,
    /// The outage in the window.
    pub outage_window: Option<OutageCheck>,
    /// The trigger that fired, and how the candidate compares with the stable version.
    pub fired: Option<(Trigger, Comparison)>,
    /// The evidence in favour of the candidate.
    pub trial: Option<TrialCheck>,
    /// The guardrail that fired.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guardrail: Option<GuardrailStatus>,
    /// The latencies of both versions. `None` when only the outage trigger was checked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub latency: Option<LatencyCheck>,
    /// Failures by kind, route and user. `None` when no filter reports them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub breakdown: Option<Breakdown>,
    /// What the checks found. The assessment follows from these; the other fields show the checks' numbers.
    pub findings: Vec<Finding>,
}

impl Judgement {
    /// What holds the ramp although the totals may be good.
    pub fn concerns(&self) -> impl Iterator<Item = Concern> {
        Concern::of(&self.findings)
    }

    /// Folds the findings into the assessment. Unknown evidence stays unknown.
    pub(crate) fn assess(&mut self, idle_stable: IdleStable) {
        if let Assessment::Unknown(_) = self.assessment {
            return;
        }
        self.fired = deciding(&self.findings)
            .and_then(|finding| Some((finding.trigger(), finding.comparison?)));
        self.assessment = match (self.fired, idle_stable) {
            (Some((trigger, Comparison::Thin)), IdleStable::Hold) => Assessment::Held(trigger),
            (Some((trigger, Comparison::Worse | Comparison::Thin)), _) => {
                Assessment::Fired(trigger)
            }
            (Some((trigger, Comparison::Shared)), _) => Assessment::SharedFault(trigger),
            _ if self.level() >= Level::Suspect => Assessment::Breached,
            _ if self.candidate.requests == 0 => Assessment::Idle,
            _ => Assessment::Quiet(self.confidence()),
        };
    }

    /// The level of the gravest finding.
    pub(crate) fn level(&self) -> Level {
        let levels = self.findings.iter().map(|finding| finding.level);
        levels.max().unwrap_or(Level::Clear)
    }

    /// Whether the stable version's error ratio exceeds `limit`, and the candidate's is significantly lower.
    pub(crate) fn favors_candidate(&self, limit: f64) -> bool {
        self.stable.errors as f64 > limit * self.stable.requests as f64
            && is_lower(self.candidate.error_counts(), self.stable.error_counts())
    }

    fn confidence(&self) -> Confidence {
        match self.trial {
            _ if self.level() > Level::Clear => Confidence::Open,
            Some(trial) if self.route.is_none() => trial.confidence,
            // A critical route has its own count of missing requests.
            Some(trial) if trial.missing == 0 => Confidence::Clear,
            _ => Confidence::Open,
        }
    }

    /// Whether the candidate is out and nothing speaks against the stable version: it serves, or it is probed first
    /// because it has had no traffic. Such a fail-back needs no further evidence.
    #[must_use]
    pub fn is_certain(&self, is_probed: bool) -> bool {
        match self.fired {
            Some((Trigger::Outage | Trigger::Misrouted, Comparison::Worse)) => true,
            Some((Trigger::Outage, Comparison::Thin)) => is_probed,
            _ => false,
        }
    }

    /// Whether all triggers were checked. Between two judging ticks only the outage trigger is.
    #[must_use]
    pub const fn is_whole(&self) -> bool {
        self.breach.is_some()
            || self.fired.is_some()
            || matches!(self.assessment, Assessment::Unknown(_))
    }

    /// How urgent a move is, to rank services that ask to move at once: how many times the worse ratio
    /// exceeds its limit at 99 % confidence. 0 without a breach.
    #[must_use]
    pub fn severity(&self) -> f64 {
        self.breach.map_or_else(
            || {
                self.outage_tick
                    .and_then(|account| account.ratio)
                    .unwrap_or(0.0)
                    * 200.0
            },
            |breach| breach.severity(),
        )
    }
}
