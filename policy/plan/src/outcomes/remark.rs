//! What the status of a sampled request does not say. A remark follows the request's label in the sample, so it never
//! reaches the totals that triggers, breakers, metrics and experiments read.

use serde::{Deserialize, Serialize};

/// Why a response does not show that a build works.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Remark {
    /// It answers a health check, a monitor or a preflight.
    Probe,
    /// It has GraphQL's `errors`.
    GraphqlErrors,
    /// Its result is in a body that was not read.
    Unreadable,
    /// It answers a cross-origin request without a valid `Access-Control-Allow-Origin`.
    NoCors,
    /// It is a declared 401, which counts as a success. No such declaration opens its endpoint.
    Unauthorized,
    /// The same for a 403.
    Forbidden,
}

/// The remarks that filters make on a service's requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Remarks(u8);

impl Remark {
    const ALL: [Self; 6] = [
        Self::Probe,
        Self::GraphqlErrors,
        Self::Unreadable,
        Self::NoCors,
        Self::Unauthorized,
        Self::Forbidden,
    ];

    /// Its word in labels, and in the flags of an exemplar.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Probe => "probe",
            Self::GraphqlErrors => "graphql",
            Self::Unreadable => "unreadable",
            Self::NoCors => "no-cors",
            Self::Unauthorized => "unauthorized",
            Self::Forbidden => "forbidden",
        }
    }

    /// The remark with this word.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|remark| remark.name() == name)
    }

    /// Separates a label from its remark. No path has a space or begins with a letter.
    pub fn split(label: &str) -> (&str, Option<Self>) {
        let found = label
            .rsplit_once(' ')
            .and_then(|(rest, name)| Some((rest, Some(Self::named(name)?))));
        found.unwrap_or((label, None))
    }

    /// Whether such a request says nothing about users: a probe, or a declared refusal.
    pub const fn is_inert(self) -> bool {
        matches!(self, Self::Probe | Self::Unauthorized | Self::Forbidden)
    }
}

impl Remarks {
    /// Every remark.
    pub const ALL: Self = Self(u8::MAX);

    /// These without one.
    #[must_use]
    pub const fn without(self, remark: Remark) -> Self {
        Self(self.0 & !(1 << remark as u8))
    }

    /// Whether filters make this remark.
    pub const fn has(self, remark: Remark) -> bool {
        self.0 & 1 << remark as u8 != 0
    }
}
