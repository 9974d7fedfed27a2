//! How many requests reached an inner service with a usable context.

use serde::{Deserialize, Serialize};

use crate::chain::ContextError;

/// Sampled requests by the state of their context.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContextCounts {
    /// The service has accepted it.
    pub accepted: u32,
    /// As [`ContextError::Missing`].
    pub missing: u32,
    /// As [`ContextError::Expired`].
    pub expired: u32,
    /// As [`ContextError::Invalid`].
    pub invalid: u32,
}

impl ContextCounts {
    /// The sum of both.
    #[must_use]
    pub const fn plus(self, other: Self) -> Self {
        Self {
            accepted: self.accepted.saturating_add(other.accepted),
            missing: self.missing.saturating_add(other.missing),
            expired: self.expired.saturating_add(other.expired),
            invalid: self.invalid.saturating_add(other.invalid),
        }
    }
}

/// One request.
impl From<Result<(), ContextError>> for ContextCounts {
    fn from(opened: Result<(), ContextError>) -> Self {
        Self {
            accepted: opened.is_ok().into(),
            missing: (opened == Err(ContextError::Missing)).into(),
            expired: (opened == Err(ContextError::Expired)).into(),
            invalid: (opened == Err(ContextError::Invalid)).into(),
        }
    }
}
