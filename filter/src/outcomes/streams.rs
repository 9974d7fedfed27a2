//! The WebSockets and event streams of one thread. It tells a release which users hold one and which were refused, and
//! picks the few whose clients the release wants to see at the candidate.

use std::collections::BTreeMap;
use std::time::Duration;

use ombre_plan::outcomes::{Batch, Handshake, StreamCheck, StreamKind, StreamState};

use crate::host::{Exchange, ExchangeNumber, ExchangeText};
use crate::request_table::RequestTable;

/// A WebSocket that ends sooner was refused after its upgrade.
const SHORTEST: Duration = Duration::from_secs(1);
const LISTING_US: u64 = 5_000_000;
/// A listing has so many streams of each version at one endpoint, and of each service.
const MOST_AT_ENDPOINT: usize = 16;
const MOST_LISTED: usize = 96;
/// The most ended streams of a tick.
const MOST_ENDED: usize = 32;

#[derive(Debug, Default)]
pub(super) struct Streams {
    open: RequestTable<Stream>,
    ended: Vec<(Handshake, StreamState)>,
    /// The checks of the last listing, and its time.
    listed: (Vec<StreamCheck>, u64),
}

#[derive(Debug)]
struct Stream {
    handshake: Handshake,
    /// `None` until its version has accepted it.
    opened_us: Option<u64>,
}

impl Streams {
    pub(super) fn begin(&mut self, id: u64, handshake: Handshake) {
        let stream = Stream {
            handshake,
            opened_us: None,
        };
        self.open.insert(id, stream);
    }

    pub(super) fn on_head(&mut self, host: &impl Exchange, id: u64, buffer: &mut Vec<u8>) {
        let Some(stream) = self.open.get_mut(&id) else {
            return;
        };
        host.text(ExchangeText::Header(":status"), buffer);
        let is_accepted = match stream.handshake.kind {
            StreamKind::WebSocket => buffer == b"101",
            StreamKind::Events => {
                buffer == b"200" && {
                    host.text(ExchangeText::Header("content-type"), buffer);
                    buffer.make_ascii_lowercase();
                    buffer.starts_with(b"text/event-stream")
                }
            }
        };
        if is_accepted {
            stream.opened_us = Some(host.now_us());
        } else if let Some(stream) = self.open.remove(&id)
            && host.number(ExchangeNumber::Attempts) > 0
        {
            self.note_ended(stream.handshake, StreamState::Refused);
        }
    }

    /// The build of a stream that has been accepted.
    pub(super) fn build_key(&self, id: u64) -> Option<u64> {
        self.open.get(&id)?.handshake.build_key()
    }

    pub(super) fn on_end(&mut self, host: &impl Exchange, id: u64) {
        let Some(stream) = self.open.remove(&id) else {
            return;
        };
        let state = match (stream.age(host.now_us()), stream.handshake.kind) {
            (None, _) => return,
            (Some(age), StreamKind::WebSocket) if age < SHORTEST => StreamState::Refused,
            _ => StreamState::Open,
        };
        self.note_ended(stream.handshake, state);
    }

    /// Reports the streams of these releases, and returns those to close.
    pub(super) fn follow(
        &mut self,
        checks: &[StreamCheck],
        report: &mut Batch,
        now_us: u64,
    ) -> Vec<u64> {
        for (handshake, state) in self.ended.drain(..) {
            let own = checks.iter().filter(|it| it.covers(&handshake));
            own.filter_map(|it| it.sampled(&handshake, state))
                .for_each(|it| report.add_body(it));
        }
        let (listed, listed_us) = &self.listed;
        if listed == checks && now_us.abs_diff(*listed_us) < LISTING_US {
            return Vec::new();
        }
        self.listed = (checks.to_vec(), now_us);
        let mut closed = Vec::new();
        for check in checks {
            self.list(check, report, now_us);
            for (id, stream) in self.open.iter() {
                let is_closed = |age| check.closes(&stream.handshake, age);
                if check.covers(&stream.handshake) && stream.age(now_us).is_some_and(is_closed) {
                    closed.push(*id);
                }
            }
        }
        closed
    }

    /// Lists the users who are the first to get the candidate.
    fn list(&self, check: &StreamCheck, report: &mut Batch, now_us: u64) {
        let mut by_slot = BTreeMap::new();
        for (id, stream) in self
            .open
            .iter()
            .filter(|(_, it)| check.covers(&it.handshake))
        {
            if let Some(age) = stream.age(now_us).filter(|it| *it >= SHORTEST) {
                by_slot.insert(
                    (check.slot(&stream.handshake), id),
                    (&stream.handshake, age),
                );
            }
        }
        let mut counts = BTreeMap::new();
        let listed = by_slot.into_values().filter(|(handshake, _)| {
            let count = counts.entry(handshake.place()).or_insert(0);
            *count += 1;
            *count <= MOST_AT_ENDPOINT
        });
        listed
            .take(MOST_LISTED)
            .filter_map(|(it, age)| check.sampled(it, check.state(it, age)))
            .for_each(|it| report.add_body(it));
    }

    fn note_ended(&mut self, handshake: Handshake, state: StreamState) {
        if self.ended.len() < MOST_ENDED {
            self.ended.push((handshake, state));
        }
    }
}

impl Stream {
    fn age(&self, now_us: u64) -> Option<Duration> {
        Some(Duration::from_micros(
            now_us.saturating_sub(self.opened_us?),
        ))
    }
}
