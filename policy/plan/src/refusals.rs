//! Builds that were rolled back or undone, and whose files browsers may have cached.

use serde::{Deserialize, Serialize};

use crate::outcomes::build_tag;

/// Browsers revalidate within this time, or have lost their pin.
const REMEMBERED_MS: u64 = 86_400_000;

/// The refused builds of one service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refusals {
    /// Their tags, as pins have them.
    tags: Vec<u32>,
    /// When the last one lost its users, in Unix milliseconds.
    at_ms: u64,
}

impl Refusals {
    /// `None` without any. Each build comes with the time of its refusal.
    pub fn of<'b>(builds: impl Iterator<Item = (&'b str, u64)> + Clone) -> Option<Self> {
        let at_ms = builds.clone().map(|(_, at)| at).max()?;
        let recent = builds.filter(|(_, at)| at_ms - at < REMEMBERED_MS);
        Some(Self {
            tags: recent.map(|(build, _)| build_tag(Some(build))).collect(),
            at_ms,
        })
    }

    pub(crate) fn has(&self, tag: u32) -> bool {
        self.tags.contains(&tag)
    }

    pub(crate) const fn is_recent(&self, now_ms: u64) -> bool {
        now_ms < self.at_ms.saturating_add(REMEMBERED_MS)
    }
}
