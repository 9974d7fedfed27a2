//! Finds a queue that keeps growing, from the latencies of the last seconds.
//!
//! A queue delays every request, so it shows in the quickest ones, which long polls and slow endpoints leave alone. It
//! also delays each request more than the one before, whereas a cold cache or a slow dependency adds its time at once.

use crate::samples::Histogram;

/// Stands for the quickest requests. The minimum itself may be a request that was refused without waiting.
const QUANTILE: f64 = 0.25;
/// Half the width of a latency bin. A smaller relative change may be only rounding.
const MIN_GROWTH: f64 = 0.1;

/// The latency of the quickest requests has risen twice in a row.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Growth {
    /// That latency now, in milliseconds.
    pub(crate) latency: f64,
    /// The smaller of the two rises.
    pub(crate) rise: f64,
}

/// Compares the last three spans that each have this many ticks and requests. The newest tick comes first.
pub(crate) fn growth<'h>(
    mut ticks: impl Iterator<Item = &'h Histogram>,
    min_ticks: usize,
    min_requests: u64,
) -> Option<Growth> {
    let mut next_span = || {
        let mut span = Histogram::default();
        for _ in 0..min_ticks {
            span.merge(ticks.next()?);
        }
        while span.total() < min_requests {
            span.merge(ticks.next()?);
        }
        span.quantile(QUANTILE)
    };
    let (latency, before, first) = (next_span()?, next_span()?, next_span()?);
    let rise = (latency - before).min(before - first);
    (rise > MIN_GROWTH * latency).then_some(Growth { latency, rise })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::Bin;

    #[test]
    fn only_a_repeated_rise_of_the_quickest_is_a_queue() {
        for (name, newest_first, is_queue) in [
            ("queue", [[900, 900], [400, 400], [100, 100]], true),
            (
                "queue beside long polls",
                [[900, 12_000], [400, 12_000], [100, 12_000]],
                true,
            ),
            ("cold cache", [[1500, 1500], [1500, 1500], [30, 30]], false),
            ("one stall", [[1500, 1500], [30, 30], [30, 30]], false),
            (
                "one endpoint slows down",
                [[30, 900], [30, 400], [30, 100]],
                false,
            ),
            ("draining", [[100, 100], [400, 400], [900, 900]], false),
        ] {
            let ticks = newest_first.map(|tick| {
                Histogram::from_iter(tick.map(|millis| {
                    (
                        Bin {
                            lower: millis * 1000,
                            width: 0,
                        },
                        5,
                    )
                }))
            });
            assert_eq!(growth(ticks.iter(), 1, 5).is_some(), is_queue, "{name}");
        }
    }
}
