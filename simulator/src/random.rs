//! Repeatable random numbers.

use std::ops::Range;

use xxhash_rust::xxh64::xxh64;

pub struct Random {
    seed: u64,
    draws: u64,
}

impl Random {
    /// Each purpose has its own sequence.
    pub fn new(seed: u64, purpose: &str) -> Self {
        Self {
            seed: xxh64(purpose.as_bytes(), seed),
            draws: 0,
        }
    }

    pub fn within(&mut self, range: Range<u64>) -> u64 {
        self.draws += 1;
        range.start + xxh64(&self.draws.to_le_bytes(), self.seed) % (range.end - range.start)
    }

    /// Above 0 and below 1.
    pub fn fraction(&mut self) -> f64 {
        self.within(1..1 << 32) as f64 / (1_u64 << 32) as f64
    }

    pub fn chance(&mut self, percent: u64) -> bool {
        self.within(0..100) < percent
    }

    pub fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.within(0..choices.len() as u64) as usize]
    }
}
