//! Sends what was counted to the controller: one report at a time, repeated until it is acknowledged or too old.

use std::time::Duration;

use ombre_plan::outcomes::{Batch, Report};

use super::uplink::Uplink;
use crate::host::{Clock, Entropy, Uploads};

/// Older counts are dropped: after an outage of the controller they would look like the present.
const OLDEST_MS: u64 = 10_000;
/// Envoy drops calls without a callback when it replaces a configuration.
const LOST_MS: u64 = 4000;
const RETRY_MS: u64 = 250;
/// The pause after a refusal, which the next report would meet too.
const REFUSED_MS: u64 = 10_000;
/// The time between two reports while monitored services have requests.
const TRAFFIC_MS: u64 = 500;

/// The sender of reports.
#[derive(Debug)]
pub struct Reporter {
    epoch: u64,
    sequence: u64,
    /// What the next report will have, and since when it has been collected. Without a time it is due at once.
    open: Batch,
    opened_ms: Option<u64>,
    delivery: Delivery,
    zone: String,
    pub(super) is_monitoring: bool,
    is_renewed: bool,
}

#[derive(Debug)]
enum Delivery {
    Idle,
    Refused { at_ms: u64 },
    Pending(Pending),
}

#[derive(Debug)]
struct Pending {
    report: Vec<u8>,
    sealed_ms: u64,
    sent_ms: u64,
    /// The token of the call that has no response yet.
    call: Option<u32>,
}

impl Reporter {
    /// Its first report is due at once, so that the controller stops using statistics for this Envoy.
    pub fn new(host: &impl Entropy) -> Self {
        Self {
            epoch: u128::from_le_bytes(host.entropy()) as u64,
            sequence: 0,
            open: Batch::default(),
            opened_ms: None,
            delivery: Delivery::Idle,
            zone: String::new(),
            is_monitoring: false,
            is_renewed: false,
        }
    }

    /// Names the Envoy's `node.locality.zone` in reports.
    pub fn set_zone(&mut self, zone: &str) {
        zone.clone_into(&mut self.zone);
    }

    /// Says whether the plan monitors any service. Reports then tell the controller so, also without a request.
    pub const fn set_monitoring(&mut self, is_monitoring: bool) {
        self.is_monitoring = is_monitoring;
    }

    /// The requests of the next report.
    pub const fn open(&mut self) -> &mut Batch {
        &mut self.open
    }

    /// Sends a report if one is due: every `period`, sooner with traffic, and at once after a burst of failures.
    pub fn on_tick(&mut self, host: &impl Uploads, uplink: &Uplink, period: Duration) {
        let now = host.now_ms();
        let is_over = match &self.delivery {
            Delivery::Idle => true,
            Delivery::Refused { at_ms } => now.abs_diff(*at_ms) >= REFUSED_MS,
            Delivery::Pending(pending) => now.abs_diff(pending.sealed_ms) >= OLDEST_MS,
        };
        let age = self.opened_ms.map(|opened| now.abs_diff(opened));
        let has_traffic = self.open.traffic().is_some_and(|it| !it.is_empty());
        let is_due = age.is_none_or(|age| {
            u128::from(age) >= period.as_millis() || has_traffic && age >= TRAFFIC_MS
        });
        if is_over && (is_due || self.open.has_burst()) {
            self.seal(uplink, now);
        }
        if let Delivery::Pending(pending) = &mut self.delivery {
            let wait = pending.call.map_or(RETRY_MS, |_| LOST_MS);
            if now.abs_diff(pending.sent_ms) >= wait {
                pending.call = uplink.post(host, Report::PATH, &pending.report);
                pending.sent_ms = now;
            }
        }
    }

    /// Handles the response to a call, which may be another's. `status` is `:status`, empty for a broken call.
    pub fn on_response(&mut self, host: &impl Clock, token: u32, status: &[u8]) {
        let Delivery::Pending(pending) = &mut self.delivery else {
            return;
        };
        if pending.call != Some(token) {
            return;
        }
        // A controller that cannot decide answers 202. One that refuses reports judges this Envoy by its statistics.
        self.is_renewed |= status != b"202" && matches!(status, [b'2' | b'4', ..]);
        match status {
            [b'2', ..] => self.delivery = Delivery::Idle,
            [b'4', ..] => {
                let status = String::from_utf8_lossy(status);
                log::warn!(
                    "the controller refuses reports of outcomes with {status}, and judges this Envoy by its statistics; see the controller's log"
                );
                let at_ms = host.now_ms();
                self.delivery = Delivery::Refused { at_ms };
            }
            _ => pending.call = None,
        }
    }

    /// Whether a controller has renewed the leases on shares since the last call.
    pub const fn take_renewal(&mut self) -> bool {
        std::mem::replace(&mut self.is_renewed, false)
    }

    /// Another reporter has taken over: returns what this one has not sent.
    pub(super) fn resign(&mut self) -> Batch {
        self.opened_ms = None;
        std::mem::take(&mut self.open)
    }

    /// Envoy has dropped the open call: the next tick repeats it.
    pub(super) const fn forget_call(&mut self) {
        if let Delivery::Pending(pending) = &mut self.delivery {
            (pending.call, pending.sent_ms) = (None, 0);
        }
    }

    fn seal(&mut self, uplink: &Uplink, now: u64) {
        let mut batch = std::mem::take(&mut self.open);
        let opened = self.opened_ms.replace(now);
        if opened.is_some_and(|opened| now.abs_diff(opened) >= OLDEST_MS) {
            batch = Batch::default();
        }
        if self.is_monitoring {
            batch.traffic_mut();
        } else {
            batch.take_traffic();
        }
        if !batch.is_plain() {
            batch.set_zone(&self.zone);
        }
        self.sequence += 1;
        let head = uplink.head(self.epoch, self.sequence);
        let report = Report { head, batch };
        self.delivery = Delivery::Pending(Pending {
            report: report.encode(),
            sealed_ms: now,
            sent_ms: 0,
            call: None,
        });
    }
}
