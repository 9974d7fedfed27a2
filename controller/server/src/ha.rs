//! High availability: a controller follows until it gets the lease, runs the release loop while it has it, and then follows
//! again. A standalone controller takes the same path, and its only term begins when its store opens.
//!
//! One connection carries the lease and the leader's writes. Reads use a pool, so a slow query cannot cost the lease.

mod follower;
pub(crate) mod peers;
pub(crate) mod relay;
pub(crate) mod reports;

use std::sync::Arc;
use std::time::Duration;

use ombre_delivery::policies::publish::Publisher;
use ombre_engine::{Engine, EngineParts, Handle, Inbox};
use ombre_store::{StoreError, Stored};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use follower::Follower;

/// The time between two attempts to open a store that fails.
const RETRY: Duration = Duration::from_secs(2);
/// The time between two polls of the leader's decisions and lease.
const POLL: Duration = Duration::from_millis(250);

/// What outlives a term as leader.
pub(crate) struct Elector<F> {
    pub publisher: Arc<Publisher>,
    pub handle: Handle,
    /// Builds the parts of a term's release loop.
    pub(crate) parts: F,
    pub stop: watch::Receiver<bool>,
}

impl<F: Fn() -> reqwest::Result<EngineParts>> Elector<F> {
    /// Leads and follows in turn until `stop` becomes true. `first` is a term that was won at the start.
    pub(crate) async fn run(mut self, mut first: Option<(Stored, Inbox)>) -> anyhow::Result<()> {
        loop {
            let term = match first.take() {
                None => self.follow().await?,
                won => won,
            };
            let Some((stored, inbox)) = term else {
                return Ok(());
            };
            let mut engine = Engine::attach((self.parts)()?, &self.handle, inbox)?;
            engine.restore(&stored.releases);
            drop(stored);
            engine.run(true, self.stop.clone()).await;
            if *self.stop.borrow() {
                return Ok(());
            }
            let store = Arc::clone(self.publisher.store());
            spawn_blocking(move || store.resign()).await?;
        }
    }

    /// Follows until this controller may write. `None` when it stops first.
    async fn follow(&mut self) -> anyhow::Result<Option<(Stored, Inbox)>> {
        let (mut follower, mut pause) = (Follower::default(), POLL);
        while timeout(pause, self.stop.wait_for(|stop| *stop))
            .await
            .is_err()
        {
            // Opened first: commands arrive from the moment the lease is won.
            let inbox = self.handle.open_inbox();
            let (publisher, events) = (Arc::clone(&self.publisher), self.handle.events.clone());
            let attempt = spawn_blocking(move || match publisher.open() {
                Ok(stored) => Ok(stored),
                // The store has logged it. The leader may end, or an operator accept the database.
                Err(StoreError::Standby(_) | StoreError::Behind(_)) => {
                    follower.follow(&publisher, &events);
                    Err((follower, POLL))
                }
                Err(_) => Err((follower, RETRY)),
            });
            match attempt.await? {
                Ok(stored) => return Ok(Some((stored, inbox))),
                Err(next) => (follower, pause) = next,
            }
        }
        Ok(None)
    }
}
