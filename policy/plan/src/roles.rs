//! The names of a version that change with each release: its role, and its build.

use serde::{Deserialize, Serialize};

use crate::outcomes::build_tag;

/// The roles of one service's versions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RolePlan {
    /// The slot that is not stable.
    pub(crate) spare: Option<u8>,
    /// The hash of each name, because a build ID may be secret, and its version.
    aliases: Vec<(u32, u8)>,
}

impl RolePlan {
    pub(crate) fn new(spare: Option<u8>, aliases: &[(&str, u8)]) -> Self {
        let aliases = aliases
            .iter()
            .map(|(name, version)| (build_tag(Some(name)), *version));
        Self {
            spare,
            aliases: aliases.collect(),
        }
    }

    /// The first version with this alias.
    pub(crate) fn version(&self, name: &[u8]) -> Option<u8> {
        let tag = build_tag(Some(str::from_utf8(name).ok()?));
        let (_, version) = self.aliases.iter().find(|(alias, _)| *alias == tag)?;
        Some(*version)
    }
}
