//! The output of the fleet.

use crate::machine::{Action, Event, Release};
use crate::spec::Attempt;

/// A change of one release that waits to be stored.
#[derive(Debug, Clone, PartialEq)]
pub struct Proposal {
    /// The service.
    pub service: String,
    /// What led to it; `None` for a release that begins.
    pub event: Option<Event>,
    /// What is released.
    pub attempt: Attempt,
    /// The state before; `None` for a release that begins.
    pub before: Option<Release>,
    /// The state to store.
    pub after: Release,
    /// What to do once it is stored, in order.
    pub actions: Vec<Action>,
}

impl Proposal {
    /// Whether there is anything to store or to do.
    #[must_use]
    pub fn changes(&self) -> bool {
        self.before.as_ref() != Some(&self.after) || !self.actions.is_empty()
    }
}
