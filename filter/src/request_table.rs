//! A table of the requests in flight, by their ids.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

pub(crate) type RequestTable<T> = HashMap<u64, T, BuildHasherDefault<IdHasher>>;

/// Ids come from Envoy, so that no client can make them collide.
#[derive(Default)]
pub(crate) struct IdHasher(u64);

impl Hasher for IdHasher {
    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_u64((*byte).into()));
    }

    /// Addresses differ in their middle bits and counters in their lowest; the table uses both ends of the hash.
    fn write_u64(&mut self, id: u64) {
        let mixed = (self.0 ^ id).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        self.0 = mixed ^ mixed >> 32;
    }

    fn finish(&self) -> u64 {
        self.0
    }
}
