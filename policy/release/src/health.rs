//! The health of every version, and what follows from it outside a release.
//!
//! Filters count each version's requests, and report how a random sample of them ended. A [`Monitor`] keeps a few minutes
//! of that sample, learns what is usual for its version, and says whether it is [serving, failing or unknown](Health).
//! Versions have unlike traffic, so each is compared with its own past and never with another version.
//!
//! A [`ServiceHealth`] has the monitors of one service. Its [step](ServiceHealth::step) raises the alerts, and runs the
//! guard of each version with `degrade_to`: an [`Episode`] moves the version's requests to the stable one, checks that
//! they fare better there and leave room for its own users, tries the version again, and returns them.
//! What a step decides is a [`VersionRecord`], which the
//! controller stores before any filter acts on it.

mod background;
mod backlog;
mod cancellations;
mod ceiling;
mod counts;
mod episode;
mod fault;
mod first_move;
mod monitor;
mod moves;
mod record;
mod recovery;
mod service;
mod spec;
mod stable_users;
mod stage;
mod throttle;
mod tries;
mod window;

use crate::finding::Count;
pub use episode::Episode;
pub(crate) use fault::is_far_above;
pub use fault::{Cause, Fault};
pub use monitor::{Figures, Monitor};
pub use moves::Setback;
pub use record::{MemberCandidate, Notice, Period, VersionRecord};
pub use service::{Oversight, ServiceHealth};
pub use spec::{HealthSpec, MemberSpec, VersionSpec};
pub use stage::Stage;

/// How a version is doing, by its recent requests.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Health {
    /// It answers its users as well as it usually does.
    Serving,
    /// So many of its recent requests have failed.
    Failing(Count),
    /// It has had too few recent requests to tell, whatever it did before.
    #[default]
    Unknown,
}

impl Health {
    /// The failed and all recent requests, if it is failing.
    #[must_use]
    pub const fn failing(self) -> Option<Count> {
        match self {
            Self::Failing(count) => Some(count),
            Self::Serving | Self::Unknown => None,
        }
    }

    /// The word in the API and in metrics.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Serving => "serving",
            Self::Failing(_) => "failing",
            Self::Unknown => "unknown",
        }
    }
}
