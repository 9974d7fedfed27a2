//! What a check found. Every check returns findings of this one shape. The assessment, the holds and the controller's
//! messages fold the list, and know no check by name.

mod measure;

use ombre_plan::outcomes::Endpoint;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use crate::check::Check;
use crate::triggers::Trigger;
use crate::triggers::relative::Comparison;
pub use measure::{Defect, Measure, MeasureKind};

/// A difference between the candidate and what it is compared with.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Finding {
    /// The check that found it.
    pub check: Check,
    /// The requests that it is about.
    pub scope: Scope,
    /// What it asks for.
    pub level: Level,
    /// What the counted requests have in common, such as `took longer than 400ms`.
    #[schemars(with = "String")]
    pub measure: Measure,
    /// The candidate's requests.
    pub candidate: Count,
    /// The requests that they are compared with.
    pub reference: Count,
    /// Whose those are.
    pub against: Reference,
    /// Whether a fail-back would help. `None` until the check has fired.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub comparison: Option<Comparison>,
}

/// What the candidate is compared with.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Reference {
    /// The stable version over the same time.
    Stable,
    /// The last good step.
    Baseline,
}

/// What a finding is about, without its numbers. Tests and `ombre accept` refer to it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Subject {
    /// The check.
    pub check: Check,
    /// The part of the traffic.
    pub scope: Scope,
    /// What is counted.
    pub measure: MeasureKind,
}

/// A part of the traffic.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Scope {
    /// All compared requests.
    All,
    /// Those on the route with this name, or at a learned endpoint such as `POST /login`.
    Route(String),
    /// Those of the unit with this fingerprint.
    User(u32),
    /// Those whose unit the filter minted: first visits, and clients that keep no cookies.
    FirstVisits,
    /// Those at the Envoys of this zone.
    Zone(String),
    /// Those at the Envoy with this `node.id`.
    Envoy(String),
}

/// What a finding asks for, the mildest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Level {
    /// Nothing.
    Clear,
    /// The next step waits until the difference is confirmed or gone.
    Watch,
    /// The ramp holds, and an alert fires.
    Hold,
    /// The same, and a test finds out whether the candidate is the cause.
    Test,
    /// The release is suspect until the finding has been gone for a while.
    Suspect,
    /// The candidate fails back.
    FailBack,
}

/// How many of some requests a [`Measure`] applies to.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Count {
    /// The requests that it applies to.
    pub hits: u64,
    /// All requests.
    pub trials: u64,
}

impl Finding {
    /// A finding about all requests, without numbers.
    pub(crate) fn new(check: Check, level: Level, measure: Measure) -> Self {
        Self {
            check,
            scope: Scope::All,
            level,
            measure,
            candidate: Count::default(),
            reference: Count::default(),
            against: Reference::Stable,
            comparison: None,
        }
    }

    pub(crate) fn counting(self, candidate: impl Into<Count>, reference: impl Into<Count>) -> Self {
        Self {
            candidate: candidate.into(),
            reference: reference.into(),
            ..self
        }
    }

    pub(crate) fn within(self, scope: Scope) -> Self {
        Self { scope, ..self }
    }

    /// The same finding once its check has fired.
    pub(crate) fn fired(self, comparison: Comparison) -> Self {
        let level = match comparison {
            Comparison::Worse | Comparison::Thin => Level::FailBack,
            Comparison::Shared | Comparison::NotWorse => Level::Suspect,
            Comparison::Better => Level::Clear,
        };
        Self {
            level,
            comparison: Some(comparison),
            ..self
        }
    }

    /// What its requests have in common, as the predicate of "3% of the requests".
    #[must_use]
    pub fn symptom(&self) -> String {
        let is_preflight = self.scope.endpoint().is_some_and(Endpoint::is_preflight);
        match self.measure {
            Measure::Other(Defect::NoCors) if is_preflight => {
                "failed the CORS preflight".to_owned()
            }
            Measure::Other(Defect::NoCors) => {
                "lacked a valid Access-Control-Allow-Origin".to_owned()
            }
            Measure::Other(Defect::Contract) => {
                "got a response that breaks the stable build's contract".to_owned()
            }
            measure => measure.to_string(),
        }
    }

    /// Whether its endpoint has lost something that clients rely on, such as a field. It then counts users, not requests.
    #[must_use]
    pub const fn is_about_contract(&self) -> bool {
        matches!(self.measure, Measure::Other(Defect::Contract))
    }

    /// Whether a service that calls this one has begun to fail. It counts nothing.
    #[must_use]
    pub const fn is_about_caller(&self) -> bool {
        matches!(self.measure, Measure::Other(Defect::FailingCaller))
    }

    /// Whether it holds the ramp without making the release suspect.
    #[must_use]
    pub const fn holds(&self) -> bool {
        matches!(self.level, Level::Hold | Level::Test)
    }

    /// Whether `ombre accept` settles it. A breach of the policy's limits stays.
    #[must_use]
    pub fn is_acceptable(&self) -> bool {
        let has_fired = self.comparison.is_some()
            && self.check != Check::Shape
            && (self.check != Check::Route || self.measure == Measure::Failed);
        self.level > Level::Clear
            && !has_fired
            && (self.check.is_optional() || self.check == Check::Drift)
    }

    /// Whether it is only a difference in size, volume or mild latency.
    pub(crate) fn is_harmless(&self) -> bool {
        self.is_acceptable()
            && matches!(
                self.measure,
                Measure::Above(_) | Measure::Smaller(_) | Measure::Larger(_) | Measure::Share
            )
    }

    pub(crate) fn subject(&self) -> Subject {
        Subject {
            check: self.check,
            scope: self.scope.clone(),
            measure: self.measure.kind(),
        }
    }

    /// The trigger that a fail-back for it is recorded under.
    pub(crate) const fn trigger(&self) -> Trigger {
        match (self.check, self.measure) {
            (Check::Outage, _) => Trigger::Outage,
            (Check::Score, _) => Trigger::Score,
            (Check::Guardrail, _) => Trigger::Guardrail,
            (Check::Misrouted, _) => Trigger::Misrouted,
            (Check::Sustained | Check::Latency, _) | (_, Measure::Failed) => Trigger::Sustained,
            _ => Trigger::Drift,
        }
    }
}

impl Scope {
    /// The learned endpoint that it names.
    #[must_use]
    pub fn endpoint(&self) -> Option<Endpoint<'_>> {
        match self {
            Self::Route(name) => Endpoint::parse(name),
            _ => None,
        }
    }

    /// The route of the policy, or of Envoy, that it names.
    pub(crate) fn route(&self) -> Option<&str> {
        match self {
            Self::Route(name) if self.endpoint().is_none() => Some(name),
            _ => None,
        }
    }

    /// Whether its name shows that it has all requests of `other`.
    pub(crate) fn contains(&self, other: &Self) -> bool {
        let endpoints = self.endpoint().zip(other.endpoint());
        *self == Self::All
            || self == other
            || endpoints.is_some_and(|(own, other)| own.contains(other))
    }
}

impl Count {
    /// The fraction of hits; 0 without requests.
    #[must_use]
    pub fn ratio(self) -> f64 {
        self.hits as f64 / self.trials.max(1) as f64
    }

    /// Hits and trials, for [`crate::wilson`].
    pub(crate) const fn pair(self) -> (u64, u64) {
        (self.hits, self.trials)
    }
}

impl std::ops::Add for Count {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            hits: self.hits.saturating_add(other.hits),
            trials: self.trials.saturating_add(other.trials),
        }
    }
}

impl From<(u64, u64)> for Count {
    fn from((hits, trials): (u64, u64)) -> Self {
        Self { hits, trials }
    }
}

/// Of the findings that have fired, the one with the strongest reason to move.
pub(crate) fn deciding(findings: &[Finding]) -> Option<&Finding> {
    let fired = findings
        .iter()
        .filter(|finding| finding.comparison.is_some());
    fired.min_by_key(|finding| finding.comparison)
}
