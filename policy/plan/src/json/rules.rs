//! What a plan says about the JSON of a service during its release.

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh64::xxh64;

const LONGEST_NAME: usize = 40;
/// With more digits, a key is probably an ID.
const MOST_DIGITS: usize = 3;

/// The seed of a release's hashes, which no log may show.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct KeySeed(u64);

/// How filters read the JSON of one release.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JsonRules {
    /// The seed of the hashes in 0.6.0, which is 0 unless the store has an experiment or a call chain. Its filters hash
    /// with it, and its declarations hold such hashes.
    pub seed: u64,
    /// The secret behind the hashes of keys. Without it, a hash cannot be matched to a guessed name. It has a section of its
    /// own in the plan.
    #[serde(skip)]
    pub secret: Option<u64>,
    /// Changes with each release and each declaration, for which filters start their sample again.
    pub attempt: u32,
    /// The keys whose change is declared. They are left out with their content, for both builds.
    pub declared: Vec<u32>,
    /// The keys of a finding, whose names the controller needs for its verdict.
    pub asked: Vec<u32>,
}

impl JsonRules {
    /// The hash of a key.
    pub fn key(&self, name: &[u8]) -> u32 {
        self.key_seed().key(name)
    }

    /// What its hashes depend on.
    pub fn key_seed(&self) -> KeySeed {
        KeySeed(self.secret.unwrap_or(self.seed))
    }

    /// Whether the key with this name and this hash is declared, with either seed.
    pub(super) fn is_declared(&self, name: &[u8], key: u32) -> bool {
        !self.declared.is_empty()
            && [key, xxh64(name, self.seed) as u32]
                .iter()
                .any(|it| self.declared.contains(it))
    }
}

impl KeySeed {
    /// The hash of a key.
    pub fn key(self, name: &[u8]) -> u32 {
        xxh64(name, self.0) as u32
    }
}

impl std::fmt::Debug for KeySeed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("KeySeed")
    }
}

/// Whether a key looks like the name of a field in any script, such as `total` or `@odata.count`. Other keys are data.
pub fn is_field_name(key: &[u8]) -> bool {
    let mut letters = str::from_utf8(key).unwrap_or_default().chars();
    key.len() <= LONGEST_NAME
        && letters
            .next()
            .is_some_and(|it| it.is_alphabetic() || "_$@".contains(it))
        && letters.all(|it| it.is_alphanumeric() || "_$-.:".contains(it))
        && key.iter().filter(|it| it.is_ascii_digit()).count() <= MOST_DIGITS
}
