//! Elects one of the VMs of an Envoy for a job, by a key in shared memory.

use crate::host::{Clock, Entropy, SharedMemory};
use crate::shared_documents::{decode_numbers, encode_numbers};

/// A holder that has not renewed its lease for this long has crashed.
const EXPIRES_MS: u64 = 1000;

/// One candidate's view of a lease.
#[derive(Debug)]
pub(crate) struct Lease {
    key: &'static str,
    candidate: u64,
}

impl Lease {
    pub(crate) fn new(host: &impl Entropy, key: &'static str) -> Self {
        let candidate = (u128::from_le_bytes(host.entropy()) >> 64) as u64;
        Self { key, candidate }
    }

    /// Renews the lease, or takes it if it is free. Returns whether this candidate holds it.
    pub(crate) fn hold(&self, host: &(impl SharedMemory + Clock)) -> bool {
        let (lease, seen) = host.read(self.key);
        let mut lease = decode_numbers(lease.as_deref().unwrap_or_default());
        let (holder, renewed, now) = (lease.next(), lease.next(), host.now_ms());
        let is_free = renewed.is_none_or(|renewed| now.abs_diff(renewed) >= EXPIRES_MS);
        (holder == Some(self.candidate) || is_free)
            && host.write(self.key, &encode_numbers(&[self.candidate, now]), seen)
    }

    /// Frees the lease if this candidate holds it.
    pub(crate) fn release(&self, memory: &impl SharedMemory) {
        let (lease, seen) = memory.read(self.key);
        if decode_numbers(lease.as_deref().unwrap_or_default()).next() == Some(self.candidate) {
            memory.write(self.key, &[], seen);
        }
    }
}
