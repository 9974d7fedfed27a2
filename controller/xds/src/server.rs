//! The gRPC services: ADS, and one service for each type, each in both variants of the protocol. They
//! translate messages for `session` and enforce limits.

mod connection;
mod encoding;
mod services;
mod stream;
mod token_bucket;

use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use envoy_types::pb::envoy::service as pb;
use ombre_listen::{BoundListener, Peer};
use ombre_plan::document::Revision;
use tokio::sync::{Semaphore, watch};
use tonic::Status;
use tonic::service::Routes;
use tonic::transport::Server as Grpc;

pub use connection::Client;

use crate::archive::Archive;
use crate::node::{Node, NodeFilter};
use crate::registry::Registry;
use crate::snapshot::{Resource, Snapshot, Type};

/// The newest resources, for each Envoy.
pub trait Catalog: Send + Sync + 'static {
    /// The resources of this Envoy. Envoys with equal resources get the same `Arc`.
    fn snapshot(&self, node: &Node) -> Arc<Snapshot>;

    /// The filter of an older policy with the current decisions, for Envoys that wait for clusters of the
    /// newer policy. `None` if nothing was decided since that policy was replaced, or if it is not
    /// remembered.
    fn interim_filter(&self, _: &NodeFilter, _policy: Revision) -> Option<Arc<Snapshot>> {
        None
    }

    /// A text that is appended to the version of the filter, so that an Envoy repeats it when it reconnects.
    fn note(&self) -> &str {
        ""
    }

    /// Whether an Envoy that repeats this note may get the filter.
    fn admits(&self, _note: &str) -> bool {
        true
    }

    /// The filter for an Envoy that starts while the server is in doubt. `None` if that of the snapshot will do.
    fn provisional_filter(&self, _: &NodeFilter) -> Option<Arc<Snapshot>> {
        None
    }
}

/// The newest catalog. `None` before the first valid policy. A slow stream skips those in between.
pub type Feed = watch::Receiver<Option<Arc<dyn Catalog>>>;

/// Decides which clients get resources.
pub trait Authorizer: Send + Sync + 'static {
    /// Whether this client may open a stream. `authorization` is the metadata of this name.
    ///
    /// # Errors
    /// When it may not. The client gets the status.
    fn authorize(&self, peer: &Peer, authorization: Option<&[u8]>) -> Result<(), Status>;

    /// Returns when the catalog has everything that was decided before this call: the client may come from a server that
    /// had it, and takes whatever it gets.
    fn is_up_to_date(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(async {})
    }

    /// Whether another server may have a newer catalog. Envoy would take an older one, and so a client that comes with
    /// resources gets none meanwhile.
    fn is_in_doubt(&self) -> bool {
        false
    }

    /// Whether a client that has access keeps a stream that was opened at this time.
    ///
    /// # Errors
    /// When it should open another one, which may lead to another server.
    fn keep(&self, _opened: Instant) -> Result<(), Status> {
        Ok(())
    }
}

/// Lets every client in: for tests and benchmarks.
#[derive(Clone, Copy, Debug)]
pub struct AllowAll;

impl Authorizer for AllowAll {
    fn authorize(&self, _: &Peer, _: Option<&[u8]>) -> Result<(), Status> {
        Ok(())
    }
}

/// Observes what happens on the streams.
pub trait Observer: Send + Sync + 'static {
    /// A stream was opened by a client that is known.
    fn opened(&self);
    /// Such a stream has ended.
    fn closed(&self);
    /// Resources were sent.
    fn sent(&self, kind: Type);
    /// An Envoy accepted them. `changed` are those that were new.
    fn accepted(&self, node: &Node, kind: Type, changed: &[Arc<Resource>]);
    /// An Envoy refused them.
    fn rejected(&self, node: &Node, kind: Type, text: &str);
    /// A stream was closed because the client broke a rule.
    fn refused(&self, why: &Status);
}

/// The limits of one server. The defaults are far above what Envoys need.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Connections at a time.
    pub connections: usize,
    /// Streams at a time.
    pub streams: usize,
    /// Streams of one connection at a time.
    pub streams_per_connection: u32,
    /// Names of one type on a stream.
    pub names: usize,
    /// The size of a request in bytes.
    pub message_bytes: usize,
    /// The number of requests that a stream may send at once.
    pub request_burst: u32,
    /// The number of requests a second that a stream may send after that.
    pub requests_per_second: u32,
    /// How long the first request of a stream and the TLS handshake may take.
    pub patience: Duration,
    /// The time without a message after which a client is pinged, and the time that it has to answer.
    pub keepalive: Duration,
    /// The time after which an open stream is authorized again, if nothing changes before.
    pub authorized: Duration,
}

/// Shared by all streams.
struct Shared {
    server: Server,
    places: Arc<Semaphore>,
    stop: watch::Receiver<bool>,
}

/// A server that does not run yet.
pub struct Server {
    /// The resources to serve.
    pub feed: Feed,
    /// Decides which clients get them.
    pub authorizer: Arc<dyn Authorizer>,
    /// Is notified of what happens.
    pub observer: Arc<dyn Observer>,
    /// The connected Envoys.
    pub registry: Arc<Registry>,
    /// The clusters that Envoys may have from earlier streams.
    pub archive: Arc<Archive>,
    /// The limits.
    pub limits: Limits,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections: 20_000,
            streams: 20_000,
            streams_per_connection: 100,
            names: 20_000,
            message_bytes: 4 << 20,
            request_burst: 1000,
            requests_per_second: 100,
            patience: Duration::from_secs(15),
            keepalive: Duration::from_secs(10),
            authorized: Duration::from_secs(3),
        }
    }
}

impl Server {
    /// Serves at these addresses until `stop` becomes true. Then every stream ends, and Envoys keep what they have.
    ///
    /// # Errors
    /// When the connections cannot be served.
    pub async fn serve(
        self,
        listeners: Vec<BoundListener>,
        stop: watch::Receiver<bool>,
    ) -> Result<(), tonic::transport::Error> {
        self.serve_with(listeners, Routes::default(), stop).await
    }

    /// The same, with other services for the same Envoys. Their requests have the [`Client`] as an extension.
    ///
    /// # Errors
    /// When the connections cannot be served.
    pub async fn serve_with(
        self,
        listeners: Vec<BoundListener>,
        more: Routes,
        mut stop: watch::Receiver<bool>,
    ) -> Result<(), tonic::transport::Error> {
        let limits = self.limits.clone();
        let incoming = connection::incoming(listeners, &limits, &stop);
        let (keepalive, bytes) = (limits.keepalive, limits.message_bytes);
        let shared = services::Services(Arc::new(Shared {
            server: self,
            places: Arc::new(Semaphore::new(limits.streams)),
            stop: stop.clone(),
        }));
        use pb::cluster::v3::cluster_discovery_service_server::ClusterDiscoveryServiceServer as Cds;
        use pb::discovery::v3::aggregated_discovery_service_server::AggregatedDiscoveryServiceServer as Ads;
        use pb::endpoint::v3::endpoint_discovery_service_server::EndpointDiscoveryServiceServer as Eds;
        use pb::extension::v3::extension_config_discovery_service_server::ExtensionConfigDiscoveryServiceServer as Ecds;
        use pb::listener::v3::listener_discovery_service_server::ListenerDiscoveryServiceServer as Lds;
        use pb::route::v3::route_discovery_service_server::RouteDiscoveryServiceServer as Rds;
        Grpc::builder()
            .http2_keepalive_interval(Some(keepalive))
            .http2_keepalive_timeout(Some(keepalive))
            .max_concurrent_streams(limits.streams_per_connection)
            .http2_max_pending_accept_reset_streams(Some(20))
            .http2_max_header_list_size(16 << 10)
            .add_routes(more)
            .add_service(Ads::new(shared.clone()).max_decoding_message_size(bytes))
            .add_service(Cds::new(shared.clone()).max_decoding_message_size(bytes))
            .add_service(Eds::new(shared.clone()).max_decoding_message_size(bytes))
            .add_service(Ecds::new(shared.clone()).max_decoding_message_size(bytes))
            .add_service(Lds::new(shared.clone()).max_decoding_message_size(bytes))
            .add_service(Rds::new(shared).max_decoding_message_size(bytes))
            .serve_with_incoming_shutdown(incoming, async move {
                let _ = stop.wait_for(|stop| *stop).await;
            })
            .await
    }
}

#[cfg(test)]
mod tests;
