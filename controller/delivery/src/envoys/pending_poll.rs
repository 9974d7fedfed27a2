//! A pending poll. If it ends before the answer, the Envoy has closed its connection, or was cut off.

use std::sync::Arc;
use std::time::Instant;

use axum::http::HeaderMap;
use ombre_listen::Hangup;

use super::{EnvoyId, Envoys};
use crate::envoys::identify;

/// A pending poll. Dropping it without [`PendingPoll::answered`] means that the client disconnected.
pub struct PendingPoll {
    envoys: Arc<Envoys>,
    id: EnvoyId,
    answered: bool,
}

impl PendingPoll {
    /// Registers a poll that [`Envoys::polled`] has seen. `None` if it has no `node.id`.
    pub fn begin(envoys: &Arc<Envoys>, headers: &HeaderMap) -> Option<Self> {
        let id = identify(headers)?;
        envoys.table.lock().get_mut(&id)?.waiting += 1;
        Some(Self {
            envoys: Arc::clone(envoys),
            id,
            answered: false,
        })
    }

    /// The same with what is known of its connection.
    #[must_use]
    pub fn over(self, connection: Option<Hangup>) -> Self {
        if let Some(envoy) = self.envoys.table.lock().get_mut(&self.id) {
            envoy.hangup = connection;
        }
        self
    }

    /// The poll gets an answer. Whether that arrives is not known.
    pub fn answered(mut self) {
        self.answered = true;
    }
}

impl Drop for PendingPoll {
    fn drop(&mut self) {
        self.envoys.waited(&self.id, self.answered, Instant::now());
    }
}

impl Envoys {
    /// Ends a poll. The Envoy has left if that was its last one and the client closed it.
    pub fn waited(&self, id: &EnvoyId, answered: bool, now: Instant) {
        let mut table = self.table.lock();
        // It may have been removed from the table meanwhile.
        let Some(envoy) = table.get_mut(id) else {
            return;
        };
        envoy.waiting = envoy.waiting.saturating_sub(1);
        if envoy.waiting == 0 && !answered {
            (envoy.left, envoy.last_seen) = (true, now);
        }
    }
}
