//! The reasons for which a job's build is rolled back without a fault. The history keeps a command's reason as text.

use std::fmt;

use ombre_store::HistoryEntry;

const CANCELLED: &str = "its job was cancelled: ";
const REPLACED: &str = "replaced by build ";

#[derive(Clone, Copy, Debug)]
pub enum Dismissal<'a> {
    /// With the operator's reason.
    Cancelled(&'a str),
    /// The job of this build has preempted it.
    Replaced(&'a str),
}

impl<'a> Dismissal<'a> {
    pub fn of(entry: &'a HistoryEntry) -> Option<Self> {
        let reason = entry.reason.as_deref()?;
        let cancelled = reason.strip_prefix(CANCELLED).map(Self::Cancelled);
        cancelled.or_else(|| reason.strip_prefix(REPLACED).map(Self::Replaced))
    }
}

impl fmt::Display for Dismissal<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cancelled(reason) => write!(f, "{CANCELLED}{reason}"),
            Self::Replaced(build) => write!(f, "{REPLACED}{build}"),
        }
    }
}
