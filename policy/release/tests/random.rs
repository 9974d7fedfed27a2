//! Random counts for the simulations.

/// Repeatable random numbers by SplitMix64 (Steele, Lea, Flood 2014).
pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// Above 0, at most 1.
    pub(crate) fn fraction(&mut self) -> f64 {
        ((self.next() >> 11) + 1) as f64 / (1u64 << 53) as f64
    }

    /// The successes among `n` trials. Jumps from one success to the next, so it needs one draw for each.
    pub(crate) fn binomial(&mut self, n: u64, p: f64) -> u64 {
        if p >= 1.0 {
            return n;
        }
        if p <= 0.0 {
            return 0;
        }
        let scale = (1.0 - p).ln();
        let (mut hits, mut at) = (0, 0.0);
        loop {
            at += (self.fraction().ln() / scale).floor() + 1.0;
            if at > n as f64 {
                return hits;
            }
            hits += 1;
        }
    }

    /// The arrivals in a second: a Poisson distribution, approximated by a normal one from 50 on.
    pub(crate) fn arrivals(&mut self, rate: f64) -> u64 {
        if rate >= 50.0 {
            let normal = (-2.0 * self.fraction().ln()).sqrt()
                * (std::f64::consts::TAU * self.fraction()).cos();
            return (rate + rate.sqrt() * normal).round().max(0.0) as u64;
        }
        let (mut count, mut at) = (0, -self.fraction().ln());
        while at < rate {
            count += 1;
            at -= self.fraction().ln();
        }
        count
    }
}
