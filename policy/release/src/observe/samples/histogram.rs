//! A latency histogram with fixed bins. Equal bins merge exactly, so quantiles are computed from sums only.

use serde::{Deserialize, Serialize};

/// One bin, from its lower edge (inclusive) over its width, in microseconds.
///
/// Envoy's detailed `/stats` give both numbers. For cumulative `le` buckets the lower edge is the edge of
/// the bucket before.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Bin {
    /// The lower edge in microseconds.
    pub lower: u64,
    /// The width in microseconds; zero for a bin that is one value.
    pub width: u64,
}

/// Latencies counted in bins. As JSON each bin is `[[lower, width], count]`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<((u64, u64), u64)>", into = "Vec<((u64, u64), u64)>")]
pub struct Histogram {
    /// In ascending order, each once, and none empty. There is a histogram for each cluster of each Envoy, and most have
    /// few bins: a tree would take several times the memory.
    bins: Vec<(Bin, u64)>,
}

impl Histogram {
    pub(crate) const EMPTY: Self = Self { bins: Vec::new() };

    /// Adds all of `other`.
    pub fn merge(&mut self, other: &Self) {
        let mut new = Vec::new();
        for &(bin, count) in &other.bins {
            match self.position(bin).and_then(|at| self.bins.get_mut(at)) {
                Some((_, held)) => *held = held.saturating_add(count),
                None => new.push((bin, count)),
            }
        }
        if !new.is_empty() {
            self.bins.append(&mut new);
            self.bins.sort();
        }
    }

    /// Removes what it has of `part`.
    pub(super) fn subtract(&mut self, part: &Self) {
        for &(bin, count) in &part.bins {
            if let Some((_, held)) = self.position(bin).and_then(|at| self.bins.get_mut(at)) {
                *held = held.saturating_sub(count);
            }
        }
        self.bins.retain(|(_, count)| *count > 0);
    }

    /// Half of each bin.
    pub(crate) fn halved(&self) -> Self {
        self.bins
            .iter()
            .map(|(bin, count)| (*bin, count / 2))
            .collect()
    }

    /// What was added since `earlier`. `None` if a bin lost counts, which means a restart.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Option<Self> {
        let mut bins = self.bins.clone();
        for &(bin, before) in &earlier.bins {
            let (_, count) = bins.get_mut(self.position(bin)?)?;
            *count = count.checked_sub(before)?;
        }
        bins.retain(|(_, count)| *count > 0);
        Some(Self { bins })
    }

    /// How many latencies there are.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.at_or_above(0)
    }

    /// How many lie in bins that begin at or above `micros` microseconds.
    #[must_use]
    pub fn at_or_above(&self, micros: u64) -> u64 {
        let bins = self.bins.iter().filter(|(bin, _)| bin.lower >= micros);
        bins.fold(0, |sum, (_, count)| sum.saturating_add(*count))
    }

    /// The sum of the natural logarithms of the latencies in microseconds, each taken at the middle of its bin.
    pub(crate) fn log_sum(&self) -> f64 {
        let middle = |bin: &Bin| (bin.lower as f64 + bin.width as f64 / 2.0).max(1.0);
        let logs = self
            .bins
            .iter()
            .map(|(bin, count)| middle(bin).ln() * *count as f64);
        logs.sum()
    }

    /// How many are above `micros` microseconds, interpolated within a bin.
    pub(crate) fn above(&self, micros: f64) -> u64 {
        let parts = self.bins.iter().map(|(bin, count)| {
            let (lower, width) = (bin.lower as f64, bin.width.max(1) as f64);
            *count as f64 * ((lower + width - micros) / width).clamp(0.0, 1.0)
        });
        parts.sum::<f64>().round() as u64
    }

    /// The quantile `q` (0 to 1) in milliseconds, interpolated within its bin. `None` without latencies
    /// or for a `q` outside 0 to 1.
    #[must_use]
    pub fn quantile(&self, q: f64) -> Option<f64> {
        let total = self.total();
        if total == 0 || !(0.0..=1.0).contains(&q) {
            return None;
        }
        let rank = q * total as f64;
        let mut below = 0.0;
        let mut reached = None;
        for (bin, count) in &self.bins {
            let count = *count as f64;
            let inside = ((rank - below) / count).clamp(0.0, 1.0);
            reached = Some((bin.lower as f64 + bin.width as f64 * inside) / 1000.0);
            below += count;
            if below >= rank {
                break;
            }
        }
        reached
    }

    fn position(&self, bin: Bin) -> Option<usize> {
        self.bins.binary_search_by_key(&bin, |(it, _)| *it).ok()
    }
}

impl FromIterator<(Bin, u64)> for Histogram {
    fn from_iter<I: IntoIterator<Item = (Bin, u64)>>(bins: I) -> Self {
        let mut bins: Vec<_> = bins.into_iter().filter(|(_, count)| *count > 0).collect();
        bins.sort();
        bins.dedup_by(|(bin, count), (kept, sum)| {
            if bin == kept {
                *sum = sum.saturating_add(*count);
            }
            bin == kept
        });
        bins.shrink_to_fit();
        Self { bins }
    }
}

impl From<Vec<((u64, u64), u64)>> for Histogram {
    fn from(bins: Vec<((u64, u64), u64)>) -> Self {
        let bins = bins.into_iter();
        bins.map(|((lower, width), count)| (Bin { lower, width }, count))
            .collect()
    }
}

impl From<Histogram> for Vec<((u64, u64), u64)> {
    fn from(histogram: Histogram) -> Self {
        let bins = histogram.bins.into_iter();
        bins.map(|(bin, count)| ((bin.lower, bin.width), count))
            .collect()
    }
}
