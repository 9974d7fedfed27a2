//! What programs read of an error. Its `detail` is for people, and may be reworded.

use ombre_language::problem::Problem;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The kind of an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ErrorCode {
    /// The request is not valid.
    Invalid,
    /// The credential is missing or not valid.
    Unauthenticated,
    /// The principal lacks the role.
    Forbidden,
    /// The route, service or name is unknown.
    NotFound,
    /// There is no valid policy yet.
    NoPolicy,
    /// The release already is where the command would bring it.
    AlreadyDone,
    /// The current state does not allow it.
    Conflict,
    /// The body is too large.
    TooLarge,
    /// It may succeed later.
    Unavailable,
    /// The sync log takes no more entries.
    SyncLogFull,
    /// A release runs, or another pipeline has reserved the slot.
    SlotBusy,
    /// An Envoy cannot reach the slot, or may still send users to it.
    SlotNotReady,
    /// An unexpected failure, or a code of a later release.
    #[serde(other)]
    Unknown,
}

/// The body of an error, as a client reads it.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct ErrorBody {
    /// `None` if another server has answered, such as a proxy.
    pub code: Option<ErrorCode>,
    /// What is wrong, and what to do.
    pub detail: Option<String>,
    /// Each problem with its place.
    pub problems: Vec<Problem>,
}

impl ErrorCode {
    /// The code of an error that has no more specific one.
    pub const fn of_status(status: u16) -> Self {
        match status {
            401 => Self::Unauthenticated,
            403 => Self::Forbidden,
            404 => Self::NotFound,
            409 => Self::Conflict,
            413 => Self::TooLarge,
            429 | 503 => Self::Unavailable,
            507 => Self::SyncLogFull,
            400..500 => Self::Invalid,
            _ => Self::Unknown,
        }
    }
}
