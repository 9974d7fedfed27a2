//! The two builds of the filter. Both read the same documents and make the same decisions.

use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// How an Envoy runs the filter.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "lowercase")]
pub enum FilterKind {
    /// `ombre.wasm`, in a sandbox.
    #[default]
    Wasm,
    /// `libombre.so`, as a dynamic module.
    Module,
}

/// A word that names no [`FilterKind`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("write `wasm` or `module`")]
pub struct UnknownFilterKind;

impl FilterKind {
    /// Both kinds.
    pub const ALL: [Self; 2] = [Self::Wasm, Self::Module];

    /// The word in polls, options and the API.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Wasm => "wasm",
            Self::Module => "module",
        }
    }
}

impl FromStr for FilterKind {
    type Err = UnknownFilterKind;

    fn from_str(word: &str) -> Result<Self, Self::Err> {
        let found = Self::ALL.into_iter().find(|kind| kind.name() == word);
        found.ok_or(UnknownFilterKind)
    }
}
