//! Latencies in log-linear bins: four for each power of two, from 256 µs to 71 minutes.

use std::ops::Range;

/// The exponent of the first bin's upper edge in microseconds.
const FIRST: u32 = 8;

/// The bin of a latency, and on which side of the service's limit it is. So the limit is an exact edge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Latency {
    bin: u8,
    /// Whether it reaches the limit.
    pub is_slow: bool,
}

impl Latency {
    const LAST: u8 = 96;
    /// The number of bins.
    pub const BINS: usize = Self::LAST as usize + 1;

    /// Both times are in microseconds.
    pub fn new(micros: u64, limit: u64) -> Self {
        let capped = u32::try_from(micros).unwrap_or(u32::MAX);
        let bin = match capped.checked_ilog2() {
            Some(power @ FIRST..) => 1 + (power - FIRST) * 4 + (capped >> (power - 2) & 3),
            _ => 0,
        };
        Self {
            bin: bin as u8,
            is_slow: micros >= limit,
        }
    }

    /// Its microseconds. The bin that contains `limit` is split there.
    pub fn range(self, limit: u64) -> Range<u64> {
        let edge = |bin: u8| match u32::from(bin).checked_sub(1) {
            Some(at) => u64::from(4 + at % 4) << (FIRST - 2 + at / 4),
            None => 0,
        };
        let whole = edge(self.bin)..edge(self.bin + 1);
        match (whole.contains(&limit), self.is_slow) {
            (true, true) => limit..whole.end,
            (true, false) => whole.start..limit,
            (false, _) => whole,
        }
    }

    /// The position of its bin.
    pub const fn bin(self) -> u8 {
        self.bin
    }

    /// The microseconds of the bin at this position.
    pub fn range_of(bin: u8) -> Range<u64> {
        let (bin, is_slow) = (bin.min(Self::LAST), false);
        Self { bin, is_slow }.range(u64::MAX)
    }

    /// Never zero.
    pub(super) const fn code(self) -> u8 {
        1 + self.bin * 2 + self.is_slow as u8
    }

    pub(super) fn from_code(code: u8) -> Option<Self> {
        let code = code.checked_sub(1)?;
        let (bin, is_slow) = (code / 2, code % 2 == 1);
        (bin <= Self::LAST).then_some(Self { bin, is_slow })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    #[test]
    fn limit_is_an_edge_of_the_bins() {
        for (micros, limit, range, is_slow) in [
            (0, 800_000, 0..256, false),
            (256, 800_000, 256..320, false),
            (20_000, 800_000, 16_384..20_480, false),
            (799_999, 800_000, 786_432..800_000, false),
            (800_000, 800_000, 800_000..917_504, true),
            (7_900_000, 6_000_000, 7_340_032..8_388_608, true),
            (u64::MAX, 1, 3_758_096_384..1 << 32, true),
        ] {
            let latency = Latency::new(micros, limit);
            assert_eq!((latency.range(limit), latency.is_slow), (range, is_slow));
            assert_eq!(Latency::from_code(latency.code()), Some(latency));
        }
    }
}
