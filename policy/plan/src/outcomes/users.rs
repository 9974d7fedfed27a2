//! Estimates the number of distinct units by linear counting (Whang, Vander-Zanden, Taylor 1990).

use serde::{Deserialize, Serialize};

use super::Fingerprint;

const BITS: u32 = 256;

/// One bit for each unit, chosen by its fingerprint. The estimate is within about 10 % up to 1,000 units, and saturates
/// near 1,400.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserSketch([u64; 4]);

impl UserSketch {
    /// Notes a unit.
    pub fn add(&mut self, unit: Fingerprint) {
        let bit = unit.get() % BITS;
        if let Some(word) = self.0.get_mut(bit as usize / 64) {
            *word |= 1 << (bit % 64);
        }
    }

    /// Adds the units of another sketch.
    pub fn merge(&mut self, other: &Self) {
        for (word, other) in self.0.iter_mut().zip(other.0) {
            *word |= other;
        }
    }

    /// The estimated number of distinct units.
    pub fn estimate(&self) -> f64 {
        let unset: u32 = self.0.iter().map(|word| word.count_zeros()).sum();
        f64::from(BITS) * (f64::from(BITS) / f64::from(unset.max(1))).ln()
    }
}
