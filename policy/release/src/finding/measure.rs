//! What the requests that a finding counts have in common.

use std::fmt;

use serde::{Serialize, Serializer};

use crate::duration::Millis;
use crate::triggers::drift::AnswerKind;

/// A property of a request. It is displayed as the predicate of "3% of the requests".
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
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
    /// The check counts no requests, or has a view of its own.
    Other,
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
            Self::Other => f.write_str("differ"),
        }
    }
}

impl Serialize for Measure {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}
