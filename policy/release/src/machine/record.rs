//! What a release stores about its build, so that a restart loses neither evidence nor time.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::duration::{Millis, Moment};
use crate::finding::{Count, Finding, Measure, Subject};
use crate::table::{SplitSessions, StoredTable};
use crate::triggers::drift::NOTICEABLE;
use crate::wilson;

/// An accepted difference may grow by this factor.
const GROWTH: f64 = 1.5;

/// The evidence about a build, and the clock of its deadline. Only the documented fields are stable.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BuildRecord {
    /// Whether the build was withdrawn at its deadline, without proof of a fault.
    pub inconclusive: bool,
    /// Whether `degrade.json` was on by default when the release began. One that began in 0.7.0 keeps its settings.
    #[schemars(skip)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_default_json: bool,
    /// Whether the split may have caused its rollback.
    #[schemars(skip)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub split_sessions: Option<SplitSessions>,
    /// Set if a lack of capacity may have caused it.
    #[schemars(skip)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub saturation: Option<Saturation>,
    /// Whether it has waited for evidence, or for a fault to end, for so long that its pipeline should exit.
    #[schemars(skip)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub stalled: bool,
    /// Whether it is kept from home, because that has been failing since its deployment.
    #[schemars(skip)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_home_held: bool,
    /// Whether it was refused at a cap only for delays that a single host's queue would explain.
    #[schemars(skip)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_queueing: bool,
    /// Whether it is near its promotion, and has had no long-lived stream although the stable build has some.
    #[schemars(skip)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub lacks_streams: bool,
    /// Whether the stable version has a fault that the build is not to blame for.
    #[schemars(skip)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_fix: bool,
    /// The values of `--expect` that declare how its responses differed when it was rolled back.
    #[schemars(skip)]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<String>,
    /// Whether an alert has said that the stable version got worse during its release.
    #[schemars(skip)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) stable_alerted: bool,
    /// The part of the deadline that has passed.
    #[schemars(skip)]
    pub(crate) spent: Millis,
    #[schemars(skip)]
    pub(crate) table: StoredTable,
    #[schemars(skip)]
    pub(crate) accepted: Vec<Acceptance>,
    #[schemars(skip)]
    pub(crate) unready: Option<Unready>,
    /// When its watch began.
    #[schemars(skip)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) promoted: Option<Moment>,
    /// Whether it has users without a share: those of an experiment, or with `degrade_to` those who ask for it.
    #[schemars(skip)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_group: bool,
    /// Whether its ramp ends at a cap.
    #[schemars(skip)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_cap: bool,
    /// Whether it has passed there.
    #[schemars(skip)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_passed: bool,
    /// Whether a hold has come up since, which keeps the build from home.
    #[schemars(skip)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_roll_held: bool,
}

/// The candidate was healthy at one rate, and failed right after a step to another. Both are requests per second.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Saturation {
    /// As counted.
    pub healthy_rate: u64,
    /// As the shares imply, because queued requests are counted late.
    pub failing_rate: u64,
}

/// A difference as the operator saw it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Acceptance {
    pub(super) subject: Subject,
    /// The status or content type, if the measure has one.
    answer: String,
    threshold: Option<u64>,
    size: Count,
}

/// A candidate that no request has reached yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Unready {
    pub(super) since: Moment,
    /// When its last probe failed.
    pub(super) probed: Moment,
}

impl BuildRecord {
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl Acceptance {
    pub(super) fn of(finding: &Finding) -> Self {
        Self {
            subject: finding.subject(),
            answer: match finding.measure {
                Measure::Answered(status) => status.to_string(),
                Measure::Content(content) => (content as u8).to_string(),
                _ => String::new(),
            },
            threshold: finding.measure.threshold(),
            size: finding.candidate,
        }
    }

    /// Whether a finding has its kind, lies within its scope, and is not clearly larger.
    pub(super) fn covers(&self, finding: &Finding) -> bool {
        let found = Self::of(finding);
        let accepted = self.threshold.unwrap_or(0);
        let is_larger = wilson::lower(found.size.hits, found.size.trials)
            > GROWTH * self.size.ratio() + NOTICEABLE;
        let has_grown = match finding.measure {
            // The candidate's fraction of all requests grows with each step.
            Measure::Share => false,
            Measure::Above(latency) => is_larger || latency.get() > accepted.saturating_mul(4),
            _ => is_larger,
        };
        self.subject.scope.contains(&finding.scope)
            && self.subject.measure == found.subject.measure
            && (!matches!(finding.measure, Measure::Other(_))
                || self.subject.check == finding.check)
            && self.answer == found.answer
            && !has_grown
    }
}
