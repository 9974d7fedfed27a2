//! What the status of a sampled request does not say. A remark follows the request's label in the sample, so it never
//! reaches the totals that triggers, breakers, metrics and experiments read.

use serde::{Deserialize, Serialize};

use super::json_start;

/// Why a response does not show that a build works.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Remark {
    /// It answers a health check, a monitor or a preflight.
    Probe,
    /// It has GraphQL's `errors`.
    GraphqlErrors,
    /// Its result is in a body that is compressed or too long.
    Unreadable,
    /// It answers a cross-origin request without a valid `Access-Control-Allow-Origin`.
    NoCors,
}

/// The remarks that filters make on a service's requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Remarks(u8);

impl Remark {
    const ALL: [Self; 4] = [
        Self::Probe,
        Self::GraphqlErrors,
        Self::Unreadable,
        Self::NoCors,
    ];

    /// Its word in labels, and in the flags of an exemplar.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Probe => "probe",
            Self::GraphqlErrors => "graphql",
            Self::Unreadable => "unreadable",
            Self::NoCors => "no-cors",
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

    /// The remark on a GraphQL response that starts with these bytes. The first result stands for a batch.
    #[deprecated(note = "filters read the whole body, and tell persisted-query misses from errors")]
    pub fn of_graphql(start: &[u8]) -> Option<Self> {
        let result = start.trim_ascii_start().strip_prefix(b"[").unwrap_or(start);
        json_start::member(result, "errors")
            .is_some_and(json_start::is_set)
            .then_some(Self::GraphqlErrors)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[expect(deprecated, reason = "keeps the released behavior")]
    fn only_errors_of_the_result_count() {
        for (body, has_errors) in [
            (r#"{"data":null,"errors":[{"mess"#, true),
            (r#" [{"errors":[{}]}]"#, true),
            (r#"{"data":{"save":{"errors":[{}]}}}"#, false),
            (r#"{"errors":[],"data":{}}"#, false),
            ("", false),
        ] {
            assert_eq!(
                Remark::of_graphql(body.as_bytes()).is_some(),
                has_errors,
                "{body}"
            );
        }
    }
}
