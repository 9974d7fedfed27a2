//! What the requests that a finding counts have in common.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize, Serializer};
use strum::EnumDiscriminants;

use super::Count;
use crate::duration::Millis;
use crate::samples::{Content, Ending, Row, Sample, Sum};
use crate::triggers::drift::AnswerKind;

/// A property of a request. It is displayed as the predicate of "3% of the requests".
#[derive(Debug, Clone, Copy, PartialEq, Eq, EnumDiscriminants)]
#[strum_discriminants(
    name(MeasureKind),
    doc = "A measure without its threshold.",
    derive(Serialize, Deserialize, JsonSchema),
    serde(rename_all = "snake_case")
)]
pub enum Measure {
    /// The version failed it.
    Failed,
    /// The client gave up, or a stream stalled.
    Unfinished,
    /// It took longer than this.
    Above(Millis),
    /// It got a 4xx or a redirect.
    Refused,
    /// It got this kind of status.
    Answered(AnswerKind),
    /// Envoy sent it to another cluster.
    Misrouted,
    /// Its successful response had no body.
    Empty,
    /// Its response had this type.
    Content(Content),
    /// Its response had fewer bytes than this.
    Smaller(u64),
    /// Its response had at least this many bytes.
    Larger(u64),
    /// It was redirected, on a route with loops.
    Looping,
    /// It went to the candidate. The reference is the candidate's share.
    Share,
    /// The check counts no requests, or has a view of its own.
    Other(Defect),
}

/// What a check has found that totals do not show.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Defect {
    /// A response lacked a valid `Access-Control-Allow-Origin`, or failed its preflight.
    NoCors,
    /// An endpoint has lost something that clients rely on, such as a field.
    Contract,
    /// A service that calls this one has begun to fail.
    FailingCaller,
    /// A guardrail is breached.
    Guardrail,
    /// A user's requests are slower or faster than those of the others.
    Pace,
}

impl Measure {
    pub(crate) fn kind(self) -> MeasureKind {
        self.into()
    }

    /// Whether it counts 4xx responses.
    pub(crate) const fn is_refusal(self) -> bool {
        matches!(
            self,
            Self::Answered(AnswerKind::ClientError | AnswerKind::Status(400..500))
        )
    }

    /// Whether both count the same thing, whatever their thresholds.
    pub(crate) fn is_like(self, other: Self) -> bool {
        self == other || self.kind() == other.kind() && self.threshold().is_some()
    }

    pub(crate) const fn threshold(self) -> Option<u64> {
        match self {
            Self::Above(latency) => Some(latency.get()),
            Self::Smaller(bytes) | Self::Larger(bytes) => Some(bytes),
            _ => None,
        }
    }
}

impl MeasureKind {
    /// Counts it in totals. Those know no shapes, and no unfinished requests.
    pub(crate) fn count(self, sum: &Sum) -> Count {
        let redirects = sum
            .statuses
            .redirects
            .saturating_sub(sum.statuses.not_modified);
        Count::from(match self {
            Self::Failed => sum.error_counts(),
            Self::Above => sum.slow_counts(),
            Self::Refused | Self::Answered => (
                sum.client_errors
                    .saturating_add(redirects)
                    .min(sum.requests),
                sum.requests,
            ),
            Self::Looping => (redirects, sum.requests),
            _ => (0, 0),
        })
    }

    /// As [`Self::count`], for the totals of filters. There, a request without a latency has failed or is unfinished.
    pub(crate) fn count_with_hangs(self, sum: &Sum) -> Count {
        match self {
            Self::Unfinished => (sum.requests.saturating_sub(sum.timed), sum.requests).into(),
            _ => self.count(sum),
        }
    }

    /// Counts it in a row of a test. A request that fails in another way is not cured.
    pub(crate) fn count_row(self, row: &Row) -> Count {
        let sum = Sum::of(&Sample::Counted(row.counts()), Millis::ZERO);
        let empty = row.shapes.iter().filter(|(shape, _)| shape.size == 0);
        let hits = match self {
            Self::Failed | Self::Unfinished => 0,
            Self::Empty => empty.fold(0, |sum, (_, count)| count.saturating_add(sum)),
            _ => self.count(&sum).hits,
        };
        Count::from((
            hits.saturating_add(sum.errors)
                .saturating_add(row.count(Ending::is_unfinished))
                .min(sum.requests),
            sum.requests,
        ))
    }
}

impl From<AnswerKind> for Measure {
    fn from(answers: AnswerKind) -> Self {
        match answers {
            AnswerKind::Above(latency) => Self::Above(latency),
            answers => Self::Answered(answers),
        }
    }
}

impl fmt::Display for Measure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Failed => f.write_str("failed"),
            Self::Unfinished => f.write_str("were abandoned or stalled"),
            Self::Above(latency) => write!(f, "took longer than {latency}"),
            Self::Refused => f.write_str("got a 4xx or a redirect"),
            Self::Answered(answers) => write!(f, "got {answers}"),
            Self::Misrouted => f.write_str("went to another cluster"),
            Self::Empty => f.write_str("got an empty response"),
            Self::Content(content) => f.write_str(match content {
                Content::Html => "got HTML",
                Content::Json => "got JSON",
                Content::Text => "got text",
                Content::Media => "got media",
                Content::Grpc => "got gRPC",
                Content::Other => "got an unknown content type",
            }),
            Self::Smaller(bytes) => write!(f, "got fewer than {bytes} bytes"),
            Self::Larger(bytes) => write!(f, "got {bytes} bytes or more"),
            Self::Looping => f.write_str("were redirected, with several users in a loop"),
            Self::Share => f.write_str("went to the candidate"),
            Self::Other(_) => f.write_str("differ"),
        }
    }
}

impl Serialize for Measure {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}
