//! Counts the answers of Envoys, and reports accepted clusters to the release loop.

use std::collections::HashMap;
use std::sync::Arc;

use ombre_runtime::metrics::{Metrics, XdsMessage};
use ombre_xds::node::Node;
use ombre_xds::server::Observer;
use ombre_xds::snapshot::{Resource, Type, Version};
use parking_lot::Mutex;
use tokio::sync::broadcast;
use tonic::Status;

pub(super) struct AckObserver {
    metrics: Arc<Metrics>,
    clusters: broadcast::Sender<String>,
    /// The last reported configuration of each cluster.
    known: Mutex<HashMap<String, Version>>,
}

impl AckObserver {
    pub(super) fn new(metrics: Arc<Metrics>, clusters: broadcast::Sender<String>) -> Self {
        Self {
            metrics,
            clusters,
            known: Mutex::default(),
        }
    }

    /// Reports a configuration once, however many Envoys accept it.
    fn cluster(&self, resource: &Resource) {
        let mut known = self.known.lock();
        let before = known.insert(resource.name().to_owned(), resource.version());
        if before == Some(resource.version()) {
            return;
        }
        // Fails without a subscriber.
        let _ = self.clusters.send(resource.name().to_owned());
    }
}

impl Observer for AckObserver {
    fn opened(&self) {
        self.metrics.xds_streams.inc();
    }

    fn closed(&self) {
        self.metrics.xds_streams.dec();
    }

    fn sent(&self, kind: Type) {
        self.metrics.xds_messages(kind, XdsMessage::Push).inc();
    }

    fn accepted(&self, _: &Node, kind: Type, changed: &[Arc<Resource>]) {
        self.metrics.xds_messages(kind, XdsMessage::Ack).inc();
        if kind == Type::Cluster {
            for resource in changed {
                self.cluster(resource);
            }
        }
    }

    fn rejected(&self, _: &Node, kind: Type, _: &str) {
        self.metrics.xds_messages(kind, XdsMessage::Nack).inc();
    }

    fn refused(&self, _: &Status) {
        self.metrics.xds_streams_refused.inc();
    }
}
