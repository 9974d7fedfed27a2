//! The recent requests of one version, with a bucket for each tick. A rule that asks about them reads a [`Span`].

use std::collections::VecDeque;

use crate::duration::{Millis, Moment};
use crate::samples::{Counts, Ending, Histogram, Row, Sample, Sum};

/// The newest ticks of one version. It is empty after a restart.
#[derive(Debug, Clone, Default)]
pub(crate) struct History {
    /// Newest first.
    buckets: VecDeque<Bucket>,
}

/// The requests that ended in one tick.
#[derive(Debug, Clone)]
pub(crate) struct Bucket {
    /// When the tick ended.
    pub(crate) at: Moment,
    length: Millis,
    pub(crate) sample: Sample,
    /// Those whose client left first, and that the sample does not count as errors.
    pub(crate) abandoned: u64,
    /// Those that were answered far too late.
    pub(crate) late: u64,
}

/// The newest buckets of a history.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Span<'h> {
    history: &'h History,
    ticks: usize,
}

impl History {
    /// Adds a tick, and drops those that are older than `keep`. Returns false for a tick that is no later than the last
    /// one: it is a duplicate, or the clock was set back.
    pub(crate) fn push(&mut self, bucket: Bucket, keep: Millis) -> bool {
        if self.newest().is_some_and(|last| bucket.at <= last.at) {
            return false;
        }
        let oldest = bucket.at.before(keep);
        self.buckets.push_front(bucket);
        while self.buckets.pop_back_if(|it| it.at <= oldest).is_some() {}
        true
    }

    /// Removes some requests of the tick that ended at `at`. Returns its sum before and after.
    pub(crate) fn retract(&mut self, at: Moment, part: &Counts) -> Option<(Sum, Sum)> {
        let bucket = self.buckets.iter_mut().find(|it| it.at == at)?;
        let before = bucket.sum();
        if let Sample::Counted(counts) = &mut bucket.sample {
            counts.subtract(part);
        }
        Some((before, bucket.sum()))
    }

    pub(crate) fn newest(&self) -> Option<&Bucket> {
        self.buckets.front()
    }

    /// The ticks that ended after a moment.
    pub(crate) fn after(&self, moment: Moment) -> Span<'_> {
        self.span(|it| it.at > moment)
    }

    /// The ticks that ended less than `duration` before `now`.
    pub(crate) fn last(&self, now: Moment, duration: Millis) -> Span<'_> {
        self.span(|it| now.since(it.at) < duration)
    }

    /// The shortest duration from `base` to `longest` that holds `enough` requests, and its sum. With fewer requests it
    /// is `longest`.
    pub(crate) fn grown(
        &self,
        now: Moment,
        base: Millis,
        longest: Millis,
        enough: u64,
    ) -> (Millis, Sum) {
        let mut sum = Sum::default();
        for bucket in self.last(now, longest).buckets() {
            let age = now.since(bucket.at);
            if age >= base && sum.requests >= enough {
                return (age, sum);
            }
            sum.merge(&bucket.sum());
        }
        let duration = if sum.requests >= enough {
            base
        } else {
            longest
        };
        (duration, sum)
    }

    fn span(&self, is_within: impl FnMut(&Bucket) -> bool) -> Span<'_> {
        Span {
            history: self,
            ticks: self.buckets.partition_point(is_within),
        }
    }
}

impl Bucket {
    pub(crate) const fn new(at: Moment, length: Millis, sample: Sample) -> Self {
        Self {
            at,
            length,
            sample,
            abandoned: 0,
            late: 0,
        }
    }

    /// Also counts the requests without a timely answer. `rows` are the details of the sample.
    pub(crate) fn with_unanswered(mut self, rows: &[Row], too_late: Millis) -> Self {
        if let Sample::Counted(counts) = &self.sample {
            let abandoned = rows.iter().map(|row| row.count(Ending::is_unfinished));
            // The sample counts them as errors once the version is known to hang.
            let ended = counts.errors.saturating_add(counts.timed);
            let untimed = counts.requests.saturating_sub(ended);
            self.abandoned = abandoned.fold(0, u64::saturating_add).min(untimed);
            let too_late_us = too_late.get().saturating_mul(1000);
            self.late = counts.latency.at_or_above(too_late_us);
        }
        self
    }

    /// An unknown tick has neither counts nor time.
    pub(crate) fn sum(&self) -> Sum {
        Sum::of(&self.sample, self.length)
    }

    pub(crate) const fn counts(&self) -> Option<&Counts> {
        match &self.sample {
            Sample::Counted(counts) => Some(counts),
            Sample::Idle | Sample::Unknown(_) => None,
        }
    }
}

impl<'h> Span<'h> {
    /// Its ticks that ended after a moment.
    pub(crate) fn after(self, moment: Moment) -> Self {
        self.newest(self.history.after(moment).ticks)
    }

    /// At most so many of its ticks.
    pub(crate) fn newest(self, ticks: usize) -> Self {
        Self {
            ticks: self.ticks.min(ticks),
            ..self
        }
    }

    /// Newest first.
    pub(crate) fn buckets(self) -> impl Iterator<Item = &'h Bucket> {
        self.history.buckets.range(..self.ticks)
    }

    pub(crate) fn sum(self) -> Sum {
        let mut sum = Sum::default();
        self.buckets().for_each(|it| sum.merge(&it.sum()));
        sum
    }

    pub(crate) fn latency(self) -> Histogram {
        let mut merged = Histogram::default();
        self.latencies().for_each(|it| merged.merge(it));
        merged
    }

    /// The latencies of each tick, newest first.
    pub(crate) fn latencies(self) -> impl Iterator<Item = &'h Histogram> {
        static NONE: Histogram = Histogram::EMPTY;
        self.buckets()
            .map(|it| it.counts().map_or(&NONE, |counts| &counts.latency))
    }
}

#[cfg(test)]
mod tests {
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    use super::*;
    use crate::samples::Gap;

    const KEEP: Millis = Millis::from_secs(300);

    const fn at(second: u64) -> Moment {
        Moment::from_unix_millis(1_000_000 + 1000 * second)
    }

    const fn bucket(second: u64, sample: Sample) -> Bucket {
        Bucket::new(at(second), Millis::from_secs(1), sample)
    }

    /// Two requests in each second.
    fn steady(seconds: u64) -> History {
        let counts = Counts {
            requests: 2,
            ..Counts::default()
        };
        let mut history = History::default();
        for second in 1..=seconds {
            history.push(bucket(second, Sample::Counted(counts.clone())), KEEP);
        }
        history
    }

    #[test]
    fn spans_have_the_newest_ticks() {
        let history = steady(400);
        let minute = history.last(at(400), Millis::from_secs(60));
        for (name, span, seconds) in [
            ("all that is kept", history.after(at(0)), 300),
            ("a duration", minute, 60),
            ("a later mark", minute.after(at(390)), 10),
            ("an earlier mark", minute.after(at(200)), 60),
            ("a number of ticks", minute.newest(3), 3),
            ("the future", history.after(at(400)), 0),
        ] {
            assert_eq!(span.sum().requests, 2 * seconds, "{name}");
        }
    }

    #[test]
    fn durations_grow_until_they_hold_enough() {
        let history = steady(300);
        for (enough, seconds) in [(10, 30), (300, 150), (10_000, 300)] {
            let (duration, sum) = history.grown(at(300), Millis::from_secs(30), KEEP, enough);
            assert_eq!(
                (duration, sum.requests),
                (Millis::from_secs(seconds), 2 * seconds)
            );
        }
    }

    #[test]
    fn unknown_ticks_add_neither_counts_nor_time() {
        let mut history = History::default();
        history.push(bucket(1, Sample::Idle), KEEP);
        history.push(bucket(2, Sample::Unknown(Gap::Stale)), KEEP);
        assert_eq!(history.after(at(0)).sum().observed, Millis::from_secs(1));
        assert!(!history.push(bucket(2, Sample::Idle), KEEP), "a duplicate");
    }
}
