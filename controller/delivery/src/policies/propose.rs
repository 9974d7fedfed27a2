//! Policy files that were edited where another controller leads: that one checks and publishes them.

use ombre_store::PolicyFile;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh64::xxh64;

/// All policy files, with an edit of one controller.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Proposal {
    /// Identifies the files from which the edit was made.
    base: u64,
    files: Vec<PolicyFile>,
}

/// What became of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Verdict {
    /// It is in force.
    Published,
    /// Other files are in force than those from which it was made.
    Outdated,
    /// It cannot be published. The text says why.
    Refused(String),
}

impl Proposal {
    /// Files that should take the place of those that `base` identifies.
    pub(super) const fn new(files: Vec<PolicyFile>, base: u64) -> Self {
        Self { base, files }
    }

    /// Whether there is nothing to publish.
    pub(super) fn is_in_force(&self) -> bool {
        self.base == identity(&self.files)
    }

    /// The files, if they were made from those in force.
    pub(super) fn files(self, in_force: &[PolicyFile]) -> Option<Vec<PolicyFile>> {
        let is_known = [self.base, identity(&self.files)].contains(&identity(in_force));
        is_known.then_some(self.files)
    }
}

/// Equal for files that say the same, in whatever order.
pub(super) fn identity(files: &[PolicyFile]) -> u64 {
    let parts = files.iter();
    let mut parts: Vec<String> = parts
        .map(|file| file.path.clone() + "\0" + &file.hash())
        .collect();
    parts.sort_unstable();
    xxh64(parts.join("\0").as_bytes(), 0)
}
