//! Choices that depend only on a seed.

use xxhash_rust::xxh64::xxh64;

pub(crate) struct Dice {
    seed: u64,
    drawn: u64,
}

impl Dice {
    pub(crate) const fn new(seed: u64) -> Self {
        Self { seed, drawn: 0 }
    }

    pub(crate) fn pick<T: Clone>(&mut self, among: &[T]) -> T {
        self.drawn += 1;
        among[xxh64(&self.drawn.to_le_bytes(), self.seed) as usize % among.len()].clone()
    }

    pub(crate) fn one_in(&mut self, count: usize) -> bool {
        self.pick(&Vec::from_iter(0..count)) == 0
    }
}
