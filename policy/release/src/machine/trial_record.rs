//! What a release stores of its trials, and of the attribution during a rollback.

use ombre_plan::share::Share;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::duration::Moment;
use crate::finding::{Count, MeasureKind, Subject};
use crate::schema::Percent;

/// One test of a doubt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Test {
    /// The finding that it examines.
    pub subject: Subject,
    /// When it began.
    pub since: Moment,
    /// The candidate's share before it.
    #[schemars(with = "Percent")]
    pub share: Share,
    /// The share to which it takes the step back. `None` if it moves one user or route.
    #[schemars(with = "Option<Percent>")]
    pub lowered_to: Option<Share>,
    /// Whether a workload's pods are lowered with its share. At the smallest share, it has none.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lowers_pods: bool,
    /// The candidate's requests before it.
    pub before: Count,
    /// What is usual for such requests.
    pub usual: Count,
    /// Whether a success needs a second test.
    pub is_tentative: bool,
    /// `None` while it runs.
    pub result: Option<TestResult>,
}

/// How a test ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TestResult {
    /// What it showed.
    pub verdict: TestVerdict,
    /// The requests during the test.
    pub during: Count,
}

/// What a test showed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TestVerdict {
    /// The fault ended.
    Helped,
    /// The fault went on.
    Unchanged,
    /// It had too few requests, or was interrupted.
    #[default]
    Inconclusive,
}

/// A fault that is not yet known to be the candidate's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Probe {
    pub(super) measure: MeasureKind,
    /// The candidate's requests before the probe.
    pub(super) before: Count,
    /// When the probe ended because the fault did.
    pub(super) ended: Option<Moment>,
}
