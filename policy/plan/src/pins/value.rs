//! What the pin of a page says.

use serde::{Deserialize, Serialize};

use crate::hash::SLOTS;

/// The value of the cookie.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Pin {
    pub(crate) tag: u32,
    pub(crate) slot: Option<u32>,
    /// The candidate's tag and its share in slots, when the page was loaded.
    pub(super) step: Option<(u32, u32)>,
    /// The [`color_tag`] of the color in the page's URL.
    pub(crate) color: Option<u32>,
}

/// A pin on its way along a call chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CarriedPin {
    /// A hash of the cookie's name, which the members of a release group share.
    pub(super) cookie: u32,
    pub(super) pin: Pin,
}

impl Pin {
    /// Whether the calls of a stable page are compared, while the `candidate` has the slots `below`.
    ///
    /// Pins keep the calls of older pages from the candidate. At 50 %, it has only a fifth of its users' pages that were
    /// loaded at 10 %, and none from before the release. The stable version counts the same fraction of its own users'
    /// pages, so both have the same mix of navigations and calls. The candidate has all pages of the slots below `moved`.
    pub(crate) fn is_compared(self, candidate: u32, slot: u32, below: u32, moved: u32) -> bool {
        let loaded_at = match self.step {
            Some((tag, share)) if tag == candidate => share.max(moved),
            _ => moved,
        };
        let position = u64::from(slot.saturating_sub(below));
        let stable_slots = u64::from(SLOTS.saturating_sub(below));
        loaded_at >= below || position * u64::from(below) < stable_slots * u64::from(loaded_at)
    }
}
