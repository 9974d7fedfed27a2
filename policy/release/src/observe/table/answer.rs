//! The kinds of answers, which are the table's columns.

use ombre_plan::outcomes::Remark;
use serde::{Deserialize, Serialize};

use crate::finding::{Defect, Measure};
use crate::samples::{Ending, Row};
use crate::settings::RatioLimits;
use crate::tick::{Side, TickRows};
use crate::triggers::drift::{AnswerKind, NOTICEABLE};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Answer {
    /// The version answered with an error, or failed in an unknown way before a rescue.
    Error,
    /// The connection failed or timed out, which also happens while the hosts of a healthy build restart.
    Interrupted,
    Unfinished,
    Slow,
    /// Only samples have these two, so only endpoints do. Earlier controllers cannot read them, so they are not stored.
    GraphqlErrors,
    NoCors,
    Unauthorized,
    Forbidden,
    NotFound,
    TooMany,
    ClientError,
    Redirect,
    Ok,
}

/// A set of answers.
#[derive(Debug, Clone, Copy)]
pub(crate) struct AnswerSet(pub(super) u16);

impl AnswerSet {
    pub(crate) const fn has(self, answer: Answer) -> bool {
        self.0 & answer.bit() != 0
    }
}

impl Answer {
    /// The answers of the stable version that this one is compared with. A rescue hides how the candidate failed, so
    /// beside rescues, its errors are compared with every failure.
    pub(super) const fn counterparts(self, has_rescues: bool) -> AnswerSet {
        match self {
            Self::Error if has_rescues => AnswerSet(self.bit() | Self::Interrupted.bit()),
            _ => AnswerSet(self.bit()),
        }
    }

    pub(super) fn of(ending: Ending, remark: Option<Remark>) -> Option<Self> {
        Some(match ending {
            _ if remark == Some(Remark::GraphqlErrors) => Self::GraphqlErrors,
            _ if remark == Some(Remark::NoCors) => Self::NoCors,
            Ending::ServerError | Ending::PolicyError | Ending::Rescued => Self::Error,
            Ending::Retried | Ending::Broken | Ending::TimedOut => Self::Interrupted,
            Ending::Unreachable | Ending::ShortCircuited => Self::Interrupted,
            Ending::Abandoned | Ending::Stalled => Self::Unfinished,
            Ending::Unauthorized => Self::Unauthorized,
            Ending::Forbidden => Self::Forbidden,
            Ending::NotFound => Self::NotFound,
            Ending::TooMany => Self::TooMany,
            Ending::ClientError => Self::ClientError,
            Ending::Redirect => Self::Redirect,
            Ending::Ok | Ending::NotModified => Self::Ok,
            Ending::Misrouted => return None,
        })
    }

    /// The answers in a row, each with its number of requests. A slow request has two answers.
    pub(super) fn in_row(row: &Row) -> impl Iterator<Item = (Self, u64)> {
        let (_, remark) = Remark::split(&row.route);
        let endings = row.endings.iter();
        let answers =
            endings.filter_map(move |(ending, count)| Some((Self::of(*ending, remark)?, *count)));
        answers
            .chain([(Self::Slow, row.slow)])
            .filter(|(_, count)| *count > 0)
    }

    /// The same without what a change of the share explains: cold caches, and clients of a higher share that give up late.
    pub(super) fn counted(
        side: Side,
        row: &Row,
        tick: &TickRows<'_>,
    ) -> impl Iterator<Item = (Self, u64)> {
        Self::in_row(row).filter(move |(answer, _)| match answer {
            Self::Slow => !tick.is_warming(side),
            Self::Unfinished => side == Side::Stable || tick.is_settled,
            _ => true,
        })
    }

    pub(crate) fn is_failure(self) -> bool {
        self <= Self::Interrupted
    }

    /// Whether healthy versions give it too, depending on what a client asks for.
    pub(crate) fn is_status(self) -> bool {
        self >= Self::Unauthorized
    }

    pub(crate) const fn is_remark(self) -> bool {
        matches!(self, Self::GraphqlErrors | Self::NoCors)
    }

    /// Whether the status says that the request has succeeded, and no GraphQL error contradicts it.
    pub(crate) fn is_success(self) -> bool {
        self >= Self::Redirect || self == Self::NoCors
    }

    pub(crate) fn is_refusal(self) -> bool {
        (Self::Unauthorized..=Self::ClientError).contains(&self)
    }

    pub(super) const fn bit(self) -> u16 {
        1 << self as u16
    }

    /// By how much the candidate's ratio may exceed the stable version's.
    pub(super) const fn tolerated(self, limits: &RatioLimits) -> f64 {
        match self {
            Self::Error | Self::Interrupted | Self::Unfinished | Self::GraphqlErrors => {
                limits.errors
            }
            Self::Slow => limits.slow,
            _ => NOTICEABLE,
        }
    }

    pub(crate) const fn measure(self, limits: &RatioLimits) -> Measure {
        Measure::Answered(match self {
            Self::Error | Self::Interrupted | Self::GraphqlErrors => return Measure::Failed,
            Self::NoCors => return Measure::Other(Defect::NoCors),
            Self::Unfinished => return Measure::Unfinished,
            Self::Slow => return Measure::Above(limits.latency),
            Self::Unauthorized => AnswerKind::Status(401),
            Self::Forbidden => AnswerKind::Status(403),
            Self::NotFound => AnswerKind::Status(404),
            Self::TooMany => AnswerKind::Status(429),
            Self::ClientError => AnswerKind::ClientError,
            Self::Redirect => AnswerKind::Redirect,
            Self::Ok => AnswerKind::Status(200),
        })
    }
}
