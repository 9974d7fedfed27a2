//! A hash table from (scope, label) to a number, with open addressing and linear probing. It is serialized as
//! it is, so that a worker does not build it again.

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh64::xxh64;

use super::records::{self, Record};

/// The table. Labels are parts of a text that the owner of the table keeps.
///
/// The buckets contain the entries, not their numbers: that saves one fetch from memory, which is most of
/// the cost of a lookup in a large plan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LabelTable {
    /// Scope, start and length of the label, value. A bucket with the value 0 is empty.
    #[serde(with = "records")]
    buckets: Vec<Record>,
}

/// A part of the text.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub(crate) struct TextSpan {
    pub(crate) start: u32,
    pub(crate) length: u32,
}

impl TextSpan {
    pub(crate) fn of(self, text: &str) -> Option<&str> {
        let start = self.start as usize;
        text.get(start..start.checked_add(self.length as usize)?)
    }
}

impl LabelTable {
    /// The table of these entries: scope, label, and a value that is not 0.
    pub(crate) fn new(text: &str, entries: &[(u32, TextSpan, u32)]) -> Self {
        // Five buckets for three entries: few collisions in little memory.
        let size = entries.len().saturating_mul(5).div_ceil(3);
        let mut buckets = vec![[0; 4]; size];
        for (scope, span, value) in entries {
            let label = span.of(text).unwrap_or_default();
            let (before, after) = buckets.split_at_mut(bucket(*scope, label.as_bytes(), size));
            let mut probed = after.iter_mut().chain(before);
            if let Some(free) = probed.find(|[.., value]| *value == 0) {
                *free = [*scope, span.start, span.length, *value];
            }
        }
        Self { buckets }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.buckets.is_empty()
    }

    /// The value of a label. On average it reads less than two buckets.
    pub(crate) fn find(&self, text: &str, scope: u32, label: &[u8]) -> Option<u32> {
        let first = bucket(scope, label, self.buckets.len());
        let (before, after) = self.buckets.split_at_checked(first)?;
        let mut probed = after.iter().chain(before);
        let last = probed.find(|&&[in_scope, start, length, value]| {
            let own = || TextSpan { start, length }.of(text);
            value == 0 || in_scope == scope && own().is_some_and(|own| own.as_bytes() == label)
        });
        last.map(|[.., value]| *value).filter(|value| *value != 0)
    }
}

/// The first bucket for a label: its hash, scaled to the number of buckets.
fn bucket(scope: u32, label: &[u8], buckets: usize) -> usize {
    let hash = xxh64(label, u64::from(scope)) >> 32;
    // The result is below the number of buckets, so it fits.
    (hash.wrapping_mul(buckets as u64) >> 32) as usize
}
