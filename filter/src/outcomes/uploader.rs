//! Sends the observations of experiments to the controller. Unlike outcomes they never expire: a report is repeated until
//! it is stored, and the next one is not taken before. It has calls of its own, so that it cannot delay a fail-back.

use ombre_plan::experiments::{ObservationReport, Observations};

use super::uplink::Uplink;
use crate::host::{Clock, Entropy, Uploads};

const PERIOD_MS: u64 = 500;
/// The pause after a call that failed.
const RETRY_MS: u64 = 500;
/// The pause after a refusal, which the next call would meet too.
const REFUSED_MS: u64 = 10_000;
/// Envoy drops calls without a callback when it replaces a configuration.
const LOST_MS: u64 = 4000;

/// The sender of observations.
#[derive(Debug)]
pub struct Uploader {
    epoch: u64,
    sequence: u64,
    /// The report that the controller has not stored yet.
    pending: Option<Vec<u8>>,
    /// The token of the call that has no response yet.
    call: Option<u32>,
    /// Nothing is sent for `pause_ms` from this time on.
    since_ms: u64,
    pause_ms: u64,
    /// Whether the last report was full, so that more is waiting.
    has_backlog: bool,
}

impl Uploader {
    /// Nothing sent yet.
    pub fn new(host: &impl Entropy) -> Self {
        Self {
            epoch: u128::from_le_bytes(host.entropy()) as u64,
            sequence: 0,
            pending: None,
            call: None,
            since_ms: 0,
            pause_ms: 0,
            has_backlog: false,
        }
    }

    /// Whether it is time for [`Self::send`]. `may_have_news`: there may be observations to take.
    pub fn is_due(&self, now_ms: u64, may_have_news: bool) -> bool {
        (may_have_news || self.pending.is_some()) && now_ms.abs_diff(self.since_ms) >= self.pause_ms
    }

    /// Repeats the last report, or sends a new one with what `take` moves into it.
    pub fn send(
        &mut self,
        host: &impl Uploads,
        uplink: &Uplink,
        take: impl FnOnce(&mut Vec<Observations>, &mut usize),
    ) {
        if self.pending.is_none() {
            let (mut observed, mut room) = (Vec::new(), ObservationReport::ROOM);
            take(&mut observed, &mut room);
            if observed.is_empty() {
                return self.pause(host, PERIOD_MS);
            }
            self.sequence += 1;
            let head = uplink.head(self.epoch, self.sequence);
            self.pending = Some(ObservationReport { head, observed }.encode());
            self.has_backlog = room == 0;
        }
        let report = self.pending.as_deref().unwrap_or_default();
        self.call = uplink.post(host, ObservationReport::PATH, report);
        self.pause(host, self.call.map_or(RETRY_MS, |_| LOST_MS));
    }

    /// Handles the response to a call, which may be another's. `status` is `:status`, empty for a broken call.
    pub fn on_response(&mut self, host: &impl Clock, token: u32, status: &[u8]) {
        if self.call.take_if(|call| *call == token).is_none() {
            return;
        }
        let pause = match status {
            [b'2', ..] => {
                self.pending = None;
                if self.has_backlog { 0 } else { PERIOD_MS }
            }
            [b'4', ..] => REFUSED_MS,
            _ => RETRY_MS,
        };
        self.pause(host, pause);
    }

    /// Envoy has dropped the open call: the next tick repeats it.
    pub(super) const fn forget_call(&mut self) {
        if self.call.take().is_some() {
            self.pause_ms = 0;
        }
    }

    fn pause(&mut self, host: &impl Clock, millis: u64) {
        (self.since_ms, self.pause_ms) = (host.now_ms(), millis);
    }
}
