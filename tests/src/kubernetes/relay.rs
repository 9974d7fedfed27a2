//! The way from pods to the API server, which a test can cut. It has a thread of its own, so that it forwards while the
//! test waits for a program.

use anyhow::Result;
use tokio::runtime::{Builder, Runtime};

use crate::forwarder::Forwarder;

#[derive(Debug)]
pub(super) struct Relay {
    pub(super) forwarder: Forwarder,
    runtime: Option<Runtime>,
}

impl Relay {
    pub(super) async fn start() -> Result<Self> {
        let mut builder = Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build()?;
        let forwarder = runtime.spawn(Forwarder::start()).await??;
        let runtime = Some(runtime);
        Ok(Self { forwarder, runtime })
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        // Dropping a runtime blocks, which panics inside another one.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
