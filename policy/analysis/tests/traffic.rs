//! Simulated requests of a group and its reference.

use ombre_analysis::{BUCKETS, Cell, Harm, Recent, harm};

use crate::random::Random;

#[derive(Clone, Copy)]
pub(crate) struct Load {
    pub(crate) per_second: f64,
    pub(crate) errors: f64,
    pub(crate) slow: f64,
    /// Bots each have a bucket of their own and send 100 requests a second.
    pub(crate) bots: usize,
    pub(crate) bot_errors: f64,
}

pub(crate) fn load(per_second: f64, errors: f64) -> Load {
    Load {
        per_second,
        errors,
        slow: 0.0,
        bots: 0,
        bot_errors: 0.0,
    }
}

pub(crate) struct Traffic {
    pub(crate) random: Random,
    /// The group, then the reference.
    pub(crate) recent: [Recent; 2],
    pub(crate) now_ms: u64,
    /// The seconds between reports.
    pub(crate) step: u64,
}

impl Traffic {
    pub(crate) fn new(seed: u64, step: u64) -> Self {
        Self {
            random: Random(seed),
            recent: Default::default(),
            now_ms: 1_800_000_000_000,
            step,
        }
    }

    pub(crate) fn harm(&self) -> Option<Harm> {
        harm(&self.recent[0], &self.recent[1], self.now_ms)
    }

    /// Builds a history quickly, from the expected counts of every tenth second.
    pub(crate) fn history(mut self, seconds: u64, loads: [Load; 2]) -> Self {
        for _ in 0..seconds / 10 {
            self.now_ms += 10_000;
            for (recent, load) in self.recent.iter_mut().zip(loads) {
                let requests = load.per_second * 10.0 / BUCKETS as f64;
                let cell = Cell {
                    requests,
                    failed: requests * load.errors,
                    slow: requests * load.slow,
                };
                recent.add(self.now_ms - 5000, &[cell; BUCKETS]);
            }
        }
        self
    }

    /// The seconds at which there is a finding, counted from the call.
    pub(crate) fn findings(&mut self, seconds: u64, loads: [Load; 2]) -> impl Iterator<Item = u64> {
        (1..=seconds / self.step).filter_map(move |steps| {
            self.now_ms += self.step * 1000;
            for (recent, load) in self.recent.iter_mut().zip(loads) {
                recent.add(self.now_ms, &load.draw(&mut self.random, self.step as f64));
            }
            self.harm().map(|_| steps * self.step)
        })
    }
}

impl Load {
    fn draw(self, random: &mut Random, seconds: f64) -> [Cell; BUCKETS] {
        let mut cells = [Cell::default(); BUCKETS];
        for _ in 0..random.poisson(self.per_second * seconds) {
            let cell = &mut cells[random.below(BUCKETS)];
            cell.requests += 1.0;
            if random.chance(self.errors) {
                cell.failed += 1.0;
            } else if random.chance(self.slow) {
                cell.slow += 1.0;
            }
        }
        for cell in &mut cells[..self.bots] {
            cell.requests += 100.0 * seconds;
            cell.failed += 100.0 * seconds * self.bot_errors;
        }
        cells
    }
}
