//! What the stage gets in one tick, and values that exist for both versions.

use std::ops::{Index, IndexMut};

use ombre_plan::share::Share;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use strum::IntoStaticStr;

use crate::duration::{Millis, Moment};
use crate::samples::{Details, Outcomes, Row, Sum};
use crate::settings::Settings;

/// The part that a version plays in a release.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema, IntoStaticStr,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum Side {
    /// The version that is released.
    Candidate,
    /// The version that takes over.
    Stable,
}

/// A value for each version.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Sides<T> {
    /// The candidate's.
    pub candidate: T,
    /// The stable version's.
    pub stable: T,
}

/// The rows of one tick, and their circumstances.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TickRows<'a> {
    pub(crate) now: Moment,
    pub(crate) rows: Sides<&'a [Row]>,
    /// The same requests of some users, by endpoint.
    pub(crate) sample: Sides<&'a [Row]>,
    pub(crate) details: Option<&'a Details>,
    pub(crate) settings: &'a Settings,
    /// The candidate's share.
    pub(crate) share: Share,
    /// Whether the candidate may still be slow.
    pub(crate) is_warmup: bool,
    /// Whether the candidate's abandoned requests are those of its present share.
    pub(crate) is_settled: bool,
    /// What the stable version did while it last had traffic.
    pub(crate) stable_before: Option<Sum>,
}

impl Side {
    /// Both, the candidate first.
    pub const BOTH: [Self; 2] = [Self::Candidate, Self::Stable];

    /// The other version.
    #[must_use]
    pub const fn other(self) -> Self {
        match self {
            Self::Candidate => Self::Stable,
            Self::Stable => Self::Candidate,
        }
    }
}

impl<T> Sides<T> {
    pub(crate) fn of(mut value: impl FnMut(Side) -> T) -> Self {
        Self {
            candidate: value(Side::Candidate),
            stable: value(Side::Stable),
        }
    }
}

impl<T> Index<Side> for Sides<T> {
    type Output = T;

    fn index(&self, side: Side) -> &T {
        match side {
            Side::Candidate => &self.candidate,
            Side::Stable => &self.stable,
        }
    }
}

impl<T> IndexMut<Side> for Sides<T> {
    fn index_mut(&mut self, side: Side) -> &mut T {
        match side {
            Side::Candidate => &mut self.candidate,
            Side::Stable => &mut self.stable,
        }
    }
}

impl<'a> From<&'a Outcomes> for Sides<&'a [Row]> {
    fn from(Outcomes { candidate, stable }: &'a Outcomes) -> Self {
        Self { candidate, stable }
    }
}

impl TickRows<'_> {
    /// The latency from which requests are slow; `None` while latencies do not count.
    pub(crate) fn latency_limit(&self, side: Side) -> Option<Millis> {
        (!self.is_warming(side)).then_some(self.settings.limits.latency)
    }

    pub(crate) fn is_warming(&self, side: Side) -> bool {
        self.is_warmup && side == Side::Candidate
    }
}
