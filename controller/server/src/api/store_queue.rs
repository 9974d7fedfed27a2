//! Bounds the store connections that API clients hold at once, so that the release loop always finds a free one.

use std::sync::Arc;

use ombre_runtime::store::access::{StoreAccess, StoreUnavailable};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use super::App;
use super::errors::ApiError;

/// Charts, history and audit, which may be slow.
pub(super) static QUERIES: StoreQueue = StoreQueue(Semaphore::const_new(2));
/// Sync logs. Applications and the answers to commands wait for these.
pub(super) static SYNC_LOGS: StoreQueue = StoreQueue(Semaphore::const_new(2));

pub(super) struct StoreQueue(Semaphore);

impl StoreQueue {
    /// Reads or writes the store in a thread that may block.
    pub(super) async fn run<T: Send + 'static>(
        &'static self,
        app: &App,
        work: impl FnOnce(&StoreAccess) -> Result<T, StoreUnavailable> + Send + 'static,
    ) -> Result<T, ApiError> {
        let store = Arc::clone(&app.store);
        let turn = self.0.acquire().await;
        let done = spawn_blocking(move || {
            // The thread keeps the turn, also when the client disconnects.
            let _turn = turn;
            work(&store)
        });
        Ok(done.await??)
    }
}
