//! Closes the streams of a build that has lost its users. They would otherwise stay on it for as long as they last.

use std::fmt::Debug;

use crate::request_table::RequestTable;

const PERIOD_US: u64 = 1_000_000;
/// The streams are closed over this many periods, so that their clients do not all reconnect at once.
const SPREAD: usize = 10;
/// So many are closed in one period in any case.
const FEWEST: usize = 32;
/// A younger gRPC call may be about to end by itself.
const CALL_US: u64 = 5_000_000;

/// Closes one stream, at both ends.
pub trait StreamCloser: Debug + Send {
    /// Envoy may end the request during this call, so no recorder may be borrowed.
    fn close(self: Box<Self>);
}

/// A response that stays open, and whose client asks again when it ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Closable {
    /// A WebSocket, or the event stream of a `GET`.
    Subscription,
    /// A gRPC call, which may also be unary.
    Call,
}

/// The streams of one thread that a release may have to close.
#[derive(Debug, Default)]
pub(super) struct Closers {
    open: RequestTable<Stream>,
    /// The builds of the last look, and its time.
    looked: (Vec<u64>, u64),
    /// How many streams a period closes.
    quota: usize,
}

#[derive(Debug)]
struct Stream {
    build: u64,
    due_us: u64,
    closer: Box<dyn StreamCloser>,
}

impl Closers {
    pub(super) fn add(
        &mut self,
        id: u64,
        (build, kind): (u64, Closable),
        closer: Box<dyn StreamCloser>,
        now_us: u64,
    ) {
        let due_us = now_us + if kind == Closable::Call { CALL_US } else { 0 };
        let stream = Stream {
            build,
            due_us,
            closer,
        };
        self.open.insert(id, stream);
    }

    pub(super) fn remove(&mut self, id: u64) -> Option<Box<dyn StreamCloser>> {
        Some(self.open.remove(&id)?.closer)
    }

    /// The streams of these builds whose turn it is.
    pub(super) fn due(&mut self, refused: &[u64], now_us: u64) -> Vec<u64> {
        let (known, looked_us) = &self.looked;
        if known == refused && (refused.is_empty() || now_us.abs_diff(*looked_us) < PERIOD_US) {
            return Vec::new();
        }
        self.looked = (refused.to_vec(), now_us);
        let is_due = |it: &Stream| refused.contains(&it.build) && now_us >= it.due_us;
        let due = self.open.iter().filter(|(_, it)| is_due(it));
        let mut due = Vec::from_iter(due.map(|(id, _)| *id));
        self.quota = match due.len() {
            0 => 0,
            left => self.quota.max(left.div_ceil(SPREAD)).max(FEWEST),
        };
        due.truncate(self.quota);
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug)]
    struct Nothing;

    impl StreamCloser for Nothing {
        fn close(self: Box<Self>) {}
    }

    #[test]
    fn streams_of_a_refused_build_are_closed_over_ten_seconds() {
        let mut closers = Closers::default();
        let streams = [(1, Closable::Subscription); 1000].into_iter();
        let others = [(2, Closable::Subscription), (1, Closable::Call)];
        for (id, stream) in (0..).zip(streams.chain(others)) {
            closers.add(id, stream, Box::new(Nothing), 0);
        }
        assert_eq!(closers.due(&[], 0), [0; 0]);
        let closed = (0..12).map(|second| {
            let due = closers.due(&[1], second * PERIOD_US);
            due.iter().filter_map(|id| closers.remove(*id)).count()
        });
        assert_eq!(
            Vec::from_iter(closed),
            [[100; 10].as_slice(), &[1, 0]].concat()
        );
        assert!(closers.remove(1000).is_some());
    }
}
