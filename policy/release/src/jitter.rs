//! Randomness as an argument.

use serde::{Deserialize, Serialize};

/// Randomness, 0 to 1. It spreads the return of services that tripped together.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct Jitter(f64);

impl Jitter {
    /// Clamps `share` to 0 to 1. NaN becomes 0.
    #[must_use]
    pub fn new(share: f64) -> Self {
        Self(if share.is_nan() {
            0.0
        } else {
            share.clamp(0.0, 1.0)
        })
    }

    /// 0 to 1.
    #[must_use]
    pub const fn get(self) -> f64 {
        self.0
    }
}
