//! The store of experiments as the running controller reaches it. It opens at its first use, and may fail for a while
//! without any effect on releases.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ombre_runtime::logging::LogLimit;
use ombre_runtime::store::access::{StoreAccess, StoreUnavailable};
use ombre_store::{ExperimentStore, PostgresServer, StoreError};
use parking_lot::Mutex;
use tracing::error;

/// How long a failure is shown. Reads may succeed in between while writes keep failing.
const SHOWN: Duration = Duration::from_secs(5);

static FAILED: LogLimit = LogLimit::new();

pub(super) struct Storage {
    dir: PathBuf,
    server: Option<PostgresServer>,
    store: Mutex<Option<Arc<ExperimentStore>>>,
    failure: Mutex<Option<(Instant, String)>>,
}

impl Storage {
    pub(super) fn beside(store: &StoreAccess) -> Self {
        Self {
            dir: store.dir().to_owned(),
            server: store.server().cloned(),
            store: Mutex::default(),
            failure: Mutex::default(),
        }
    }

    /// Calls the store. Blocks.
    pub(super) fn with<T>(
        &self,
        work: impl FnOnce(&ExperimentStore) -> Result<T, StoreError>,
    ) -> Result<T, StoreUnavailable> {
        self.open().and_then(|store| work(&store)).map_err(|error| {
            let text = format!("the experiment store is unavailable: {error}");
            if FAILED.pass(&text) {
                error!(%error, "the experiment store is unavailable");
            }
            *self.failure.lock() = Some((Instant::now(), text.clone()));
            StoreUnavailable(text)
        })
    }

    pub(super) fn problem(&self) -> Option<String> {
        let failure = self.failure.lock().clone();
        failure
            .filter(|(at, _)| at.elapsed() < SHOWN)
            .map(|(_, text)| text)
    }

    fn open(&self) -> Result<Arc<ExperimentStore>, StoreError> {
        let mut store = self.store.lock();
        if let Some(open) = &*store {
            return Ok(Arc::clone(open));
        }
        let opened = match &self.server {
            Some(server) => ExperimentStore::connect(server)?,
            None => ExperimentStore::open(&self.dir)?,
        };
        Ok(Arc::clone(store.insert(Arc::new(opened))))
    }
}
