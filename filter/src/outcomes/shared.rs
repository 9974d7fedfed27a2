//! The outcomes of one wasm VM. Every VM appends what it has counted to an outbox in shared memory, and the one that
//! holds a lease empties it and reports. That needs no poller, and so works over xDS too.

use std::time::Duration;

use ombre_plan::outcomes::{NamedUnits, Report};

use super::{Recorder, Reporter, Uplink};
use crate::host::{Entropy, SharedMemory, Uploads};
use crate::shared_documents::{decode_numbers, encode_numbers};

// The keys have the number of their format, because VMs of two releases overlap during an update.
const OUTBOX: &str = "ombre/outcomes/1";
const LEASE: &str = "ombre/reporter/1";
const UPLINK: &str = "ombre/uplink/1";
/// A VM that has not renewed the lease for this long has crashed, or was replaced.
const LEASE_MS: u64 = 1000;

/// What one VM counts, and its reporter.
#[derive(Debug)]
pub struct SharedOutcomes {
    /// Follows the requests of this VM.
    pub recorder: Recorder,
    reporter: Reporter,
    /// Names this VM in the lease.
    id: u64,
    /// Read when this VM gets the lease.
    uplink: Option<Uplink>,
}

impl SharedOutcomes {
    /// Nothing counted yet.
    pub fn new(host: &impl Entropy) -> Self {
        Self {
            recorder: Recorder::default(),
            reporter: Reporter::new(host),
            id: (u128::from_le_bytes(host.entropy()) >> 64) as u64,
            uplink: None,
        }
    }

    /// Tells all VMs where reports go. Call it while Envoy configures, because creating a key is not atomic.
    pub fn connect(memory: &impl SharedMemory, uplink: &Uplink) {
        memory.write(
            UPLINK,
            &postcard::to_allocvec(uplink).unwrap_or_default(),
            None,
        );
        for key in [OUTBOX, LEASE] {
            if memory.read(key).1.is_none() {
                memory.write(key, &[], None);
            }
        }
    }

    /// Envoy has replaced the configuration, which may have another uplink, and dropped its calls.
    pub fn on_configure(&mut self) {
        self.uplink = None;
        self.reporter.forget_call();
    }

    /// Hands in what was counted, and reports if this VM holds the lease. `period` is the time between two reports;
    /// without one nothing is counted any more.
    pub fn on_tick(&mut self, host: &(impl SharedMemory + Uploads), period: Option<Duration>) {
        let mut counted = self.recorder.take(host.now_us());
        let Some(period) = period else {
            return;
        };
        if !self.holds_lease(host) {
            self.uplink = None;
            counted.merge(&self.reporter.resign());
            if !counted.is_empty() {
                counted.trim(NamedUnits::OPEN);
                host.update(OUTBOX, |before| {
                    let mut after = before.to_vec();
                    if after.len() < Report::LARGEST {
                        counted.encode_into(&mut after);
                    }
                    (after, ())
                });
            }
            return;
        }
        let open = self.reporter.open();
        open.merge(&counted);
        if host.read(OUTBOX).0.is_some_and(|all| !all.is_empty()) {
            let outbox = host.update(OUTBOX, |all| (Vec::new(), all.to_vec()));
            open.merge_encoded(&outbox.unwrap_or_default());
        }
        if self.uplink.is_none() {
            let (bytes, _) = host.read(UPLINK);
            self.uplink = bytes.and_then(|bytes| postcard::from_bytes(&bytes).ok());
        }
        if let Some(uplink) = &self.uplink {
            self.reporter.on_tick(host, uplink, period);
        }
    }

    /// As [`Reporter::on_response`].
    pub fn on_response(&mut self, host: &impl Uploads, token: u32, status: &[u8]) {
        self.reporter.on_response(host, token, status);
    }

    /// Renews the lease, or takes it if it has expired.
    fn holds_lease(&self, host: &(impl SharedMemory + Uploads)) -> bool {
        let (lease, seen) = host.read(LEASE);
        let mut lease = decode_numbers(lease.as_deref().unwrap_or_default());
        let (holder, renewed, now) = (lease.next(), lease.next(), host.now_ms());
        let is_free = renewed.is_none_or(|renewed| now.abs_diff(renewed) >= LEASE_MS);
        (holder == Some(self.id) || is_free)
            && host.write(LEASE, &encode_numbers(&[self.id, now]), seen)
    }
}
