//! A judgement: the assessment, and the numbers that led to it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{LatencyCheck, Tally, TrialCheck};
use crate::duration::{Millis, Moment};
use crate::evidence::{Breakdown, Concern};
use crate::finding::{Check, Finding, Level, Measure, deciding};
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

    /// Folds the findings into the assessment.
    pub(crate) fn assessed(mut self, findings: Vec<Finding>, idle_stable: IdleStable) -> Self {
        self.findings = findings;
        self.fired = deciding(&self.findings)
            .and_then(|finding| Some((finding.trigger(), finding.comparison?)));
        self.assessment = match (self.fired, idle_stable) {
            (Some((trigger, Comparison::Thin)), IdleStable::Hold) => Assessment::Held(trigger),
            (Some((trigger, Comparison::Worse | Comparison::Thin)), _) => {
                Assessment::Fired(trigger)
            }
            (Some((trigger, Comparison::Shared)), _) => Assessment::SharedFault(trigger),
            _ if self.has(Level::Suspect) => Assessment::Breached,
            _ if self.candidate.requests == 0 => Assessment::Idle,
            _ => Assessment::Quiet(
                self.trial
                    .map_or(Confidence::Open, |trial| trial.confidence),
            ),
        };
        self
    }

    /// Adds findings that need more than the totals. Any of them takes away the confidence for a step. `limit` is that of
    /// the error ratio.
    pub(crate) fn extended(mut self, findings: Vec<Finding>, limit: f64) -> Self {
        for finding in findings {
            if finding.level == Level::FailBack && !matches!(self.assessment, Assessment::Fired(_))
            {
                self = self.fired_by(finding, limit);
            } else {
                self.findings.push(finding);
            }
        }
        if matches!(self.assessment, Assessment::Quiet(_)) && self.has(Level::Watch) {
            self.assessment = Assessment::Quiet(Confidence::Open);
        }
        self
    }

    /// Drops findings. Without the last suspicion, the evidence of the step decides again.
    pub(crate) fn clear(&mut self, is_settled: impl Fn(&Finding) -> bool) {
        let was_suspect = self.has(Level::Suspect);
        self.findings.retain(|finding| !is_settled(finding));
        if was_suspect && !self.has(Level::Suspect) && self.assessment == Assessment::Breached {
            // A critical route has its own count of missing requests.
            let confidence = self.trial.map(|trial| match trial.missing {
                0 => Confidence::Clear,
                _ => trial.confidence.min(Confidence::Passing),
            });
            self.assessment = Assessment::Quiet(confidence.unwrap_or(Confidence::Open));
        }
    }

    /// Whether a finding has at least this level.
    fn has(&self, least: Level) -> bool {
        self.findings.iter().any(|finding| finding.level >= least)
    }

    /// Lets a guardrail ask for a fail-back.
    pub(crate) fn broken_by(self, guardrail: &GuardrailStatus, limit: f64) -> Self {
        let judgement = self.fired_by(
            Finding::new(Check::Guardrail, Level::FailBack, Measure::Other),
            limit,
        );
        let has_fired = judgement.assessment == Assessment::Fired(Trigger::Guardrail);
        Self {
            guardrail: has_fired.then(|| guardrail.clone()),
            ..judgement
        }
    }

    /// Lets a check that reads no window ask for a fail-back, unless the requests themselves say more: that the candidate
    /// fails, or that the stable version does, with more errors than the limit allows.
    pub(crate) fn fired_by(mut self, finding: Finding, limit: f64) -> Self {
        let (candidate, stable) = (self.candidate.error_counts(), self.stable.error_counts());
        let stable_fails = stable.0 as f64 > limit * stable.1 as f64;
        let says_less = matches!(
            self.assessment,
            Assessment::Idle | Assessment::Quiet(_) | Assessment::Breached
        );
        if !says_less || stable_fails && is_lower(candidate, stable) {
            let is_shown = finding.check.is_optional();
            self.findings.extend(is_shown.then_some(Finding {
                level: Level::Hold,
                ..finding
            }));
            return self;
        }
        let trigger = finding.trigger();
        self.findings.push(finding.fired(Comparison::Worse));
        Self {
            assessment: Assessment::Fired(trigger),
            fired: Some((trigger, Comparison::Worse)),
            ..self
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
