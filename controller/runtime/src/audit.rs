//! Records who changed something, and who tried to. The store itself records commands to releases, overrides and policy
//! changes, in the transaction of the change: everything else is recorded here.
//!
//! Recording never waits: a task writes the entries. Equal refusals are counted together, so that a flood of refused
//! requests fills neither the memory nor the disk.

use std::collections::HashMap;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use ombre_release::duration::Moment;
use ombre_store::NewAudit;
pub use ombre_store::{AuditEntry, AuditOutcome};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until, timeout};
use tracing::warn;

use crate::clock::wall;
use crate::store::access::StoreAccess;

/// A refusal that is repeated within this time is counted, and written at its end.
const WINDOW: Duration = Duration::from_secs(60);
/// Different refusals of one principal, or of all anonymous clients, that are written in a window. Those beyond are
/// counted by their action.
const MOST_REFUSALS: usize = 500;
/// Entries that wait for the store. A full disk can delay them.
const MOST_WAITING: usize = 10_000;
/// The time between two tries to write.
const PAUSE: Duration = Duration::from_secs(2);

/// The audit log, for everything that records. Clones record into the same log.
#[derive(Clone, Debug, Default)]
pub struct Audit(Arc<Queue>);

#[derive(Debug, Default)]
struct Queue {
    pending: Mutex<Pending>,
    news: Notify,
}

#[derive(Debug, Default)]
struct Pending {
    entries: Vec<NewAudit>,
    /// The refusals of this window, by their principal and text, and how often each was repeated.
    refusals: HashMap<Option<String>, HashMap<String, NewAudit>>,
    /// Entries that found no place.
    lost: u64,
}

impl Audit {
    /// Records something that was done, refused or has failed. Returns at once.
    pub fn record(&self, entry: AuditEntry) {
        let now = wall();
        if self.0.pending.lock().add(entry, now) {
            self.0.news.notify_one();
        }
    }

    /// Writes the entries until `stop` becomes true.
    pub async fn run(self, store: Arc<StoreAccess>, mut stop: watch::Receiver<bool>) {
        let mut window = Instant::now() + WINDOW;
        let mut stops = false;
        while !stops {
            tokio::select! {
                () = async { let _ = stop.wait_for(|stop| *stop).await; } => stops = true,
                () = self.0.news.notified() => {}
                () = sleep_until(window) => {}
            }
            if stops || window <= Instant::now() {
                self.0.pending.lock().end_window(wall());
                window = Instant::now() + WINDOW;
            }
            if !self.write(&store).await && !stops {
                let _ = timeout(PAUSE, stop.wait_for(|stop| *stop)).await;
                self.0.news.notify_one();
            }
        }
    }

    /// Writes what waits. Whether that succeeded.
    async fn write(&self, store: &Arc<StoreAccess>) -> bool {
        let entries = Arc::new(mem::take(&mut self.0.pending.lock().entries));
        if entries.is_empty() {
            return true;
        }
        let written = Arc::clone(&entries);
        let done = store.write_async(move |store| store.save_audit(&written));
        if done.await.is_ok() {
            return true;
        }
        let mut pending = self.0.pending.lock();
        let newer = mem::take(&mut pending.entries);
        for entry in entries.iter().cloned().chain(newer) {
            pending.push(entry);
        }
        false
    }
}

impl Pending {
    /// Adds an entry, and returns whether there is something to write.
    fn add(&mut self, entry: AuditEntry, at: Moment) -> bool {
        let counted = |times, entry| NewAudit { at, times, entry };
        if entry.outcome != AuditOutcome::Refused {
            self.push(counted(1, entry));
            return true;
        }
        let own = self.refusals.entry(entry.principal.clone()).or_default();
        let text = serde_json::to_string(&entry).unwrap_or_default();
        let (text, entry) = if own.len() < MOST_REFUSALS || own.contains_key(&text) {
            (text, entry)
        } else {
            (entry.action.clone(), others(entry))
        };
        if let Some(known) = own.get_mut(&text) {
            known.times += 1;
            return false;
        }
        own.insert(text, counted(0, entry.clone()));
        self.push(counted(1, entry));
        true
    }

    /// Adds how often refusals were repeated.
    fn end_window(&mut self, at: Moment) {
        let refusals = mem::take(&mut self.refusals)
            .into_values()
            .flat_map(HashMap::into_values);
        for repeated in refusals.filter(|refusal| refusal.times > 0) {
            self.push(NewAudit { at, ..repeated });
        }
    }

    fn push(&mut self, entry: NewAudit) {
        // Refusals leave room for changes, and anonymous ones for those of principals.
        let room = match (entry.entry.outcome, &entry.entry.principal) {
            (AuditOutcome::Refused, None) => MOST_WAITING / 4,
            (AuditOutcome::Refused, Some(_)) => MOST_WAITING / 2,
            _ => MOST_WAITING,
        };
        if self.entries.len() < room {
            self.entries.push(entry);
            return;
        }
        self.lost += 1;
        if self.lost.is_power_of_two() {
            let lost = self.lost;
            warn!(
                lost,
                "the audit log cannot be written, and has lost entries"
            );
        }
    }
}

/// Stands for refusals that have no entry of their own.
fn others(refusal: AuditEntry) -> AuditEntry {
    AuditEntry {
        principal: refusal.principal,
        action: "other requests".to_owned(),
        service: None,
        detail: serde_json::json!({ "action": refusal.action }),
        outcome: AuditOutcome::Refused,
    }
}

#[cfg(test)]
mod tests;
