//! Repeatable random numbers by SplitMix64 (Steele, Lea, Flood 2014).

pub(crate) struct Random(pub(crate) u64);

impl Random {
    /// Above 0, at most 1.
    pub(crate) fn fraction(&mut self) -> f64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (((z ^ (z >> 31)) >> 11) + 1) as f64 / (1u64 << 53) as f64
    }

    pub(crate) fn chance(&mut self, probability: f64) -> bool {
        self.fraction() <= probability
    }

    pub(crate) fn below(&mut self, bound: usize) -> usize {
        (self.fraction() * bound as f64) as usize % bound
    }

    /// With mean 1.
    pub(crate) fn exponential(&mut self) -> f64 {
        -self.fraction().ln()
    }

    pub(crate) fn poisson(&mut self, mean: f64) -> usize {
        let (mut count, mut at) = (0, self.exponential());
        while at < mean {
            count += 1;
            at += self.exponential();
        }
        count
    }
}
