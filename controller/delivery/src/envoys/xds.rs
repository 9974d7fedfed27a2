//! The xDS side of the controller: what is offered after each change of policy or decisions, and who learns of the
//! Envoys' answers. The protocol itself is the crate `ombre_xds`.
//!
//! xDS resources have no TTL, because expiry would stop traffic during a controller outage. Over xDS, the module keeps
//! a snapshot per policy, so it never selects a cluster that Envoy has not received.

mod ack_observer;
mod catalog;
mod pods;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use axum::Router;
use ombre_listen::{BoundListener, ListenConfig, ListenError};
use ombre_runtime::metrics::Metrics;
use ombre_runtime::store::access::StoreAccess;
use ombre_xds::archive::Archive;
use ombre_xds::registry::Registry;
use ombre_xds::resources::FilterCode;
use ombre_xds::server::{Limits, Server};
use tokio::sync::{broadcast, watch};
use tonic::service::Routes;
use tracing::{error, warn};

use super::grpc_access::GrpcAccess;
use crate::policies::publish::Publisher;
use ack_observer::AckObserver;
pub use pods::PodWatch;

/// One controller serves no more Envoys than this.
const MOST_ENVOYS: usize = 10_000;
/// An Envoy without ADS has five streams, and twice as many while it reconnects.
const MOST_STREAMS_EACH: usize = 20;
/// Accepted clusters that the release loop has not read yet.
const PENDING_CLUSTERS: usize = 1024;

/// An xDS server that is bound and does not serve yet.
pub struct Xds {
    listeners: Vec<BoundListener>,
    wasm: FilterCode,
    registry: Arc<Registry>,
    clusters: broadcast::Sender<String>,
    pods: Option<PodWatch>,
}

impl Xds {
    /// Binds the address for other machines, if there is one. `wasm` is where Envoys get the filter.
    ///
    /// # Errors
    /// As [`BoundListener::open`].
    pub fn bind(
        config: Option<ListenConfig>,
        wasm: impl Into<FilterCode>,
        stop: &watch::Receiver<bool>,
    ) -> Result<Self, ListenError> {
        let listener = config.map(|config| BoundListener::open(config, stop));
        Ok(Self {
            listeners: listener.transpose()?.into_iter().collect(),
            wasm: wasm.into(),
            registry: Arc::new(Registry::new(MOST_ENVOYS, MOST_STREAMS_EACH)),
            clusters: broadcast::Sender::new(PENDING_CLUSTERS),
            pods: None,
        })
    }

    /// Serves Envoys on this machine too, over this socket.
    pub fn add_local(&mut self, listener: BoundListener) {
        self.listeners.push(listener);
    }

    /// Gives Envoys the pods of Kubernetes Services.
    pub fn add_pods(&mut self, pods: PodWatch) {
        self.pods = Some(pods);
    }

    /// Where it listens.
    pub fn listeners(&self) -> &[BoundListener] {
        &self.listeners
    }

    /// The registry of connected Envoys.
    pub fn registry(&self) -> Arc<Registry> {
        Arc::clone(&self.registry)
    }

    /// The cluster of each new configuration, once the first Envoy has accepted it.
    pub fn clusters(&self) -> broadcast::Receiver<String> {
        self.clusters.subscribe()
    }

    /// Serves what the publisher publishes to those who have access, until `stop` becomes true. `more` are other
    /// services for the same Envoys.
    pub async fn run(
        self,
        store: &Arc<StoreAccess>,
        publisher: Arc<Publisher>,
        metrics: Arc<Metrics>,
        access: GrpcAccess,
        more: Router,
        stop: watch::Receiver<bool>,
    ) {
        let (offer, feed) = watch::channel(None);
        let registry = self.registry();
        let may_run = move |policy| registry.may_run(policy);
        let following = catalog::follow(
            publisher,
            self.wasm,
            self.pods,
            may_run,
            offer,
            stop.clone(),
        );
        let observer = AckObserver::new(metrics, self.clusters);
        let server = Server {
            feed,
            authorizer: Arc::new(access),
            observer: Arc::new(observer),
            registry: self.registry,
            archive: Arc::new(archive(store)),
            limits: Limits::default(),
        };
        // Its own answer for a method that is unknown stays.
        let mut routes = Routes::default();
        let router = std::mem::take(routes.axum_router_mut());
        *routes.axum_router_mut() = router.merge(more);
        let serving = async {
            if let Err(error) = server.serve_with(self.listeners, routes, stop).await {
                error!(%error, "the xds server has stopped");
            }
        };
        tokio::join!(following, serving);
    }
}

/// The archive of an earlier run, saved in the store with every change.
fn archive(store: &Arc<StoreAccess>) -> Archive {
    let stored = store.read(|store| store.xds_clusters()).unwrap_or_default();
    let store = Arc::clone(store);
    Archive::new(&stored, move |bytes| {
        if let Err(error) = store.write(|store| store.save_xds_clusters(bytes)) {
            warn!(%error, "the clusters that Envoys have are not stored: an Envoy that reconnects after a restart may lose requests for a moment");
        }
    })
}
