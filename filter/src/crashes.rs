//! Finds VMs that have crashed and were not replaced. Envoy may then bypass the filter on their thread, and tells no other
//! VM. So each VM is on a list in shared memory, renews its entry, and removes it when it ends in order.

use crate::host::{Clock, Entropy, SharedMemory};
use crate::shared_documents::{decode_numbers, encode_numbers};

const VMS: &str = "ombre/vms/1";
/// Shorter than the time after which a silent worker no longer holds back confirmations: a freeze must learn of the crash
/// first.
const SILENT_MS: u64 = 3000;
const RENEW_MS: u64 = 200;

/// The entry of this VM.
#[derive(Debug)]
pub struct Heartbeat {
    id: u64,
    /// Zero once it is on the list.
    started_ms: u64,
    renewed_ms: u64,
}

/// The VMs of an Envoy, as its poller counts them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct VmCount {
    pub(crate) running: usize,
    pub(crate) crashed: usize,
    counted_ms: Option<u64>,
}

#[derive(Clone, Copy)]
struct Listed {
    id: u64,
    /// When the thread of this VM began to run the filter.
    started_ms: u64,
    renewed_ms: u64,
}

impl Heartbeat {
    /// A VM that starts now. It is listed at its first beat, which Envoy's throw-away VM never has.
    pub fn new(host: &(impl SharedMemory + Entropy)) -> Self {
        host.create(VMS);
        Self {
            id: u128::from_le_bytes(host.entropy()) as u64,
            started_ms: host.now_ms(),
            renewed_ms: 0,
        }
    }

    /// Renews the entry, if that is due.
    pub fn beat(&mut self, host: &(impl SharedMemory + Clock)) {
        let (id, started_ms, renewed_ms) = (self.id, self.started_ms, host.now_ms());
        if renewed_ms.abs_diff(self.renewed_ms) < RENEW_MS {
            return;
        }
        let renewed = change(host, |vms| match vms.iter_mut().find(|vm| vm.id == id) {
            Some(own) => own.renewed_ms = renewed_ms,
            None => vms.push(Listed {
                id,
                started_ms,
                renewed_ms,
            }),
        });
        if renewed.is_some() {
            (self.started_ms, self.renewed_ms) = (0, renewed_ms);
        }
    }

    /// Removes the entry.
    pub fn end(self, memory: &impl SharedMemory) {
        change(memory, |vms| vms.retain(|vm| vm.id != self.id));
    }
}

impl VmCount {
    /// Counts again. A VM that started after the last beat of a silent one has replaced it.
    pub(crate) fn refresh(&mut self, host: &(impl SharedMemory + Clock)) {
        let now = host.now_ms();
        // After a pause of the process, or a jump of the clock, all VMs look silent until their next beat.
        let last = self.counted_ms.replace(now);
        if last.is_some_and(|last| now.abs_diff(last) >= SILENT_MS) {
            return;
        }
        let is_silent = |vm: &Listed| now.abs_diff(vm.renewed_ms) >= SILENT_MS;
        let counted = change(host, |vms| {
            let mut at = 0;
            while let Some(&vm) = vms.get(at) {
                // The list is in the order in which VMs started.
                let mut later = vms.iter_mut().skip(at + 1);
                match later.find(|it| is_silent(&vm) && it.started_ms >= vm.renewed_ms) {
                    Some(successor) => {
                        successor.started_ms = vm.started_ms;
                        vms.remove(at);
                    }
                    None => at += 1,
                }
            }
            let crashed = vms.iter().filter(|vm| is_silent(vm)).count();
            (vms.len() - crashed, crashed)
        });
        if let Some(counted) = counted {
            (self.running, self.crashed) = counted;
        }
    }
}

fn change<T>(
    memory: &impl SharedMemory,
    mut apply: impl FnMut(&mut Vec<Listed>) -> T,
) -> Option<T> {
    memory.update(VMS, |value| {
        let (mut numbers, mut vms) = (decode_numbers(value), Vec::new());
        let mut next = || numbers.next();
        while let (Some(id), Some(started_ms), Some(renewed_ms)) = (next(), next(), next()) {
            vms.push(Listed {
                id,
                started_ms,
                renewed_ms,
            });
        }
        let result = apply(&mut vms);
        let numbers = vms.iter().map(|vm| [vm.id, vm.started_ms, vm.renewed_ms]);
        (
            encode_numbers(Vec::from_iter(numbers).as_flattened()),
            result,
        )
    })
}

#[cfg(test)]
mod tests;
