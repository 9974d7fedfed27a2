//! Keeps the lease of a shared store, and sends Envoys away while another controller may have it.

use std::future::pending;
use std::sync::Arc;
use std::time::Instant;

use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::{HEARTBEAT, StoreAccess};

impl StoreAccess {
    /// Whether an Envoy that came at this time should ask again, because another controller may lead.
    pub fn dismisses(&self, came: Instant) -> bool {
        let store = self.store.get();
        store.is_some_and(|store| store.freshness().dismisses(came, Instant::now()))
    }

    /// Returns when all Envoys that wait here should ask again.
    pub async fn dismissal(&self) {
        self.dismissed.notified().await;
    }

    /// Renews the lease whenever this controller has it, and sends Envoys away while it is in doubt. Never returns.
    pub async fn keep_leading(self: &Arc<Self>) {
        if !self.is_shared() {
            return pending().await;
        }
        tokio::select! {
            () = self.send_heartbeats() => {}
            // Beside them: a heartbeat may wait long for a database that hangs.
            () = self.dismiss_envoys() => {}
        }
    }

    async fn send_heartbeats(self: &Arc<Self>) {
        loop {
            sleep(HEARTBEAT).await;
            let store = Arc::clone(self);
            // Whatever fails is noted.
            let _ = spawn_blocking(move || store.touch()).await;
        }
    }

    /// Wakes those that wait, once each time that this controller does not lead any more.
    async fn dismiss_envoys(&self) {
        let started = Instant::now();
        let mut is_done = false;
        loop {
            let is_due = self.dismisses(started);
            if is_due && !is_done {
                self.dismissed.notify_waiters();
            }
            is_done = is_due;
            sleep(HEARTBEAT).await;
        }
    }

    /// Lets another controller take over at once. Nothing can be written afterwards. Blocks.
    pub fn resign(&self) {
        if let Some(store) = self.store.get() {
            store.resign();
        }
    }

    fn touch(&self) {
        if let Some(store) = self.store.get().filter(|store| store.leads()) {
            self.note(store.touch().as_ref().err());
        }
    }
}
