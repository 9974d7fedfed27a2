//! The reports that have arrived and are not read yet. The leader's release loop takes them; a follower forwards them.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use ombre_plan::outcomes::Report;
use parking_lot::{Mutex, MutexGuard};

/// Older reports are dropped: they would look like the present.
const OLDEST: Duration = Duration::from_secs(10);
/// The most bytes of reports that wait.
const MOST: usize = 16 << 20;
/// What a report takes beside its bytes.
const OVERHEAD: usize = 256;

/// The waiting reports.
#[derive(Debug, Default)]
pub struct OutcomeInbox(Mutex<Queue>);

#[derive(Debug, Default)]
struct Queue {
    /// Each with its arrival and its size, oldest first.
    reports: VecDeque<(Instant, usize, Report)>,
    bytes: usize,
}

impl OutcomeInbox {
    /// Keeps a report that had `bytes` bytes. Returns whether there was room for it.
    pub fn keep(&self, report: Report, bytes: usize, now: Instant) -> bool {
        let (mut queue, size) = (self.queue(now), bytes + OVERHEAD);
        let has_room = queue.bytes + size <= MOST;
        if has_room {
            queue.bytes += size;
            queue.reports.push_back((now, size, report));
        }
        has_room
    }

    /// Empties it.
    pub(super) fn take(&self) -> impl Iterator<Item = Report> + use<> {
        let taken = std::mem::take(&mut *self.queue(Instant::now()));
        taken.reports.into_iter().map(|(.., report)| report)
    }

    /// Empties it, for the leader. The result is empty if there was nothing.
    pub fn news(&self) -> Vec<u8> {
        let reports = self.take().map(Report::encode);
        let framed = reports.filter_map(|report| postcard::to_vec(&report).ok());
        framed.flatten().collect()
    }

    /// Keeps the [`OutcomeInbox::news`] of another controller. Returns whether all of it can be read.
    pub fn take_over(&self, mut news: &[u8]) -> bool {
        while let Ok((bytes, rest)) = postcard::take_from_bytes::<&[u8]>(news)
            && let Ok(report) = Report::decode(bytes)
        {
            self.keep(report, bytes.len(), Instant::now());
            news = rest;
        }
        news.is_empty()
    }

    /// The queue, without the reports that are too old.
    fn queue(&self, now: Instant) -> MutexGuard<'_, Queue> {
        let mut queue = self.0.lock();
        let is_old =
            |(arrived, ..): &mut (Instant, usize, Report)| now.duration_since(*arrived) >= OLDEST;
        while let Some((_, size, _)) = queue.reports.pop_front_if(is_old) {
            queue.bytes -= size;
        }
        queue
    }
}
