//! A client for both variants of the protocol and both kinds of service. It sends only what a test asks for.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use envoy_types::pb::envoy::config::core::v3::Node;
use envoy_types::pb::envoy::service::cluster::v3::cluster_discovery_service_client::ClusterDiscoveryServiceClient as Cds;
use envoy_types::pb::envoy::service::discovery::v3 as pb;
use envoy_types::pb::envoy::service::discovery::v3::aggregated_discovery_service_client::AggregatedDiscoveryServiceClient as Ads;
use envoy_types::pb::envoy::service::endpoint::v3::endpoint_discovery_service_client::EndpointDiscoveryServiceClient as Eds;
use envoy_types::pb::envoy::service::extension::v3::extension_config_discovery_service_client::ExtensionConfigDiscoveryServiceClient as Ecds;
use envoy_types::pb::envoy::service::listener::v3::listener_discovery_service_client::ListenerDiscoveryServiceClient as Lds;
use envoy_types::pb::envoy::service::route::v3::route_discovery_service_client::RouteDiscoveryServiceClient as Rds;
use envoy_types::pb::google::rpc;
use futures_util::Stream;
use futures_util::stream::unfold;
use ombre_xds::message::Flavor;
use ombre_xds::proto;
use ombre_xds::snapshot::Type;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use super::server::TestServer;

/// The time limit for an answer.
const DEADLINE: Duration = Duration::from_secs(10);
/// How long to wait before concluding that the server sends nothing.
const SILENCE: Duration = Duration::from_millis(60);

/// A stream.
pub(crate) struct Client {
    encoding: Encoding,
    node: Option<Node>,
    /// The subscription of each type, and the nonce that was answered last.
    subscribed: BTreeMap<Type, BTreeSet<String>>,
    nonces: BTreeMap<Type, String>,
    pub(crate) versions: BTreeMap<Type, String>,
}

enum Encoding {
    Sotw(
        mpsc::UnboundedSender<pb::DiscoveryRequest>,
        Streaming<pb::DiscoveryResponse>,
    ),
    Delta(
        mpsc::UnboundedSender<pb::DeltaDiscoveryRequest>,
        Streaming<pb::DeltaDiscoveryResponse>,
    ),
}

/// A response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Response {
    pub(crate) kind: Type,
    pub(crate) nonce: String,
    pub(crate) version: String,
    /// The names of the resources. Only in delta: a state of the world response has them in the content.
    pub(crate) contents: Vec<String>,
    pub(crate) names: Vec<String>,
    pub(crate) removed: Vec<String>,
}

/// The service of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Service {
    Aggregated,
    Own(Type),
}

impl Client {
    /// Opens a stream with `node.id` `test`.
    pub(crate) async fn open(server: &TestServer, flavor: Flavor, service: Service) -> Self {
        Self::with_node_id(server, flavor, service, "test").await
    }

    pub(crate) async fn ads(server: &TestServer, flavor: Flavor) -> Self {
        Self::open(server, flavor, Service::Aggregated).await
    }

    pub(crate) async fn with_node_id(
        server: &TestServer,
        flavor: Flavor,
        service: Service,
        node: &str,
    ) -> Self {
        let address = format!("http://{}", server.address);
        let endpoint = Channel::from_shared(address).unwrap();
        let channel = timeout(DEADLINE, endpoint.connect())
            .await
            .unwrap()
            .unwrap();
        let encoding = match flavor {
            Flavor::Sotw => {
                let (sender, requests) = outbound();
                let stream = match service {
                    Service::Aggregated => {
                        Ads::new(channel)
                            .stream_aggregated_resources(requests)
                            .await
                    }
                    Service::Own(Type::Cluster) => {
                        Cds::new(channel).stream_clusters(requests).await
                    }
                    Service::Own(Type::Endpoint) => {
                        Eds::new(channel).stream_endpoints(requests).await
                    }
                    Service::Own(Type::Extension) => {
                        Ecds::new(channel).stream_extension_configs(requests).await
                    }
                    Service::Own(Type::Listener) => {
                        Lds::new(channel).stream_listeners(requests).await
                    }
                    Service::Own(Type::Route) => Rds::new(channel).stream_routes(requests).await,
                };
                Encoding::Sotw(sender, stream.unwrap().into_inner())
            }
            Flavor::Delta => {
                let (sender, requests) = outbound();
                let stream = match service {
                    Service::Aggregated => {
                        Ads::new(channel).delta_aggregated_resources(requests).await
                    }
                    Service::Own(Type::Cluster) => Cds::new(channel).delta_clusters(requests).await,
                    Service::Own(Type::Endpoint) => {
                        Eds::new(channel).delta_endpoints(requests).await
                    }
                    Service::Own(Type::Extension) => {
                        Ecds::new(channel).delta_extension_configs(requests).await
                    }
                    Service::Own(Type::Listener) => {
                        Lds::new(channel).delta_listeners(requests).await
                    }
                    Service::Own(Type::Route) => Rds::new(channel).delta_routes(requests).await,
                };
                Encoding::Delta(sender, stream.unwrap().into_inner())
            }
        };
        let node = proto!(Node {
            id: node.to_owned(),
        });
        Self {
            encoding,
            node: Some(node),
            subscribed: BTreeMap::new(),
            nonces: BTreeMap::new(),
            versions: BTreeMap::new(),
        }
    }

    /// Leaves `node` out of the first request.
    pub(crate) fn forget_node(&mut self) {
        self.node = None;
    }

    /// Sends the versions that the client has from an earlier stream. State of the world has only one version
    /// for all.
    pub(crate) fn resume(&mut self, kind: Type, names: &[&str], known: &[(&str, String)]) {
        let had = self.versions.entry(kind);
        had.or_insert_with(|| "0000000000000001".to_owned());
        let known = known
            .iter()
            .map(|(name, version)| ((*name).to_owned(), version.clone()));
        let known = known.collect();
        self.add_subscription(kind, names);
        self.send(kind, "", None, names, &[], known);
    }

    /// Subscribes to everything in the old way, without names.
    pub(crate) fn ask_all(&mut self, kind: Type) {
        self.send(kind, "", None, &[], &[], Vec::new());
    }

    /// Subscribes to more names.
    pub(crate) fn subscribe(&mut self, kind: Type, names: &[&str]) {
        self.add_subscription(kind, names);
        let nonce = self.sotw_nonce(kind);
        self.send(kind, &nonce, None, names, &[], Vec::new());
    }

    /// Unsubscribes from names.
    pub(crate) fn unsubscribe(&mut self, kind: Type, names: &[&str]) {
        let subscribed = self.subscribed.entry(kind).or_default();
        subscribed.retain(|name| !names.contains(&name.as_str()));
        let nonce = self.sotw_nonce(kind);
        self.send(kind, &nonce, None, &[], names, Vec::new());
    }

    pub(crate) fn ack(&mut self, got: &Response) {
        self.nonces.insert(got.kind, got.nonce.clone());
        self.versions.insert(got.kind, got.version.clone());
        self.send(got.kind, &got.nonce, None, &[], &[], Vec::new());
    }

    pub(crate) fn nack(&mut self, got: &Response, text: &str) {
        self.nonces.insert(got.kind, got.nonce.clone());
        self.send(got.kind, &got.nonce, Some(text), &[], &[], Vec::new());
    }

    /// Answers with any nonce and subscribes to names at the same time.
    pub(crate) fn answer(&mut self, kind: Type, nonce: &str, names: &[&str]) {
        self.add_subscription(kind, names);
        self.send(kind, nonce, None, names, &[], Vec::new());
    }

    /// The next response.
    pub(crate) async fn next(&mut self) -> Response {
        timeout(DEADLINE, self.read())
            .await
            .expect("an answer in time")
            .expect("no error")
            .expect("the stream is open")
    }

    /// Accepts the next response.
    pub(crate) async fn take(&mut self) -> Response {
        let got = self.next().await;
        self.ack(&got);
        got
    }

    /// Fails if the server sends something.
    pub(crate) async fn expect_nothing(&mut self) {
        if let Ok(response) = timeout(SILENCE, self.read()).await {
            panic!("unexpected response: {response:?}");
        }
    }

    /// The status with which the stream ended.
    pub(crate) async fn end(&mut self) -> Status {
        loop {
            match timeout(DEADLINE, self.read())
                .await
                .expect("an end in time")
            {
                Ok(Some(_)) => {}
                Ok(None) => panic!("the stream ended without a status"),
                Err(status) => return status,
            }
        }
    }

    /// Sends a request with this type and these names.
    pub(crate) fn send_raw(&mut self, type_url: &str, names: Vec<String>) {
        match &self.encoding {
            Encoding::Sotw(sender, _) => {
                let request = proto!(pb::DiscoveryRequest {
                    node: self.node.take(),
                    type_url: type_url.to_owned(),
                    resource_names: names,
                });
                sender.send(request).unwrap();
            }
            Encoding::Delta(sender, _) => {
                let request = proto!(pb::DeltaDiscoveryRequest {
                    node: self.node.take(),
                    type_url: type_url.to_owned(),
                    resource_names_subscribe: names,
                });
                sender.send(request).unwrap();
            }
        }
    }

    fn add_subscription(&mut self, kind: Type, names: &[&str]) {
        let subscribed = self.subscribed.entry(kind).or_default();
        subscribed.extend(names.iter().map(|name| (*name).to_owned()));
    }

    /// In state of the world a new subscription carries the last nonce, in delta it carries none.
    fn sotw_nonce(&self, kind: Type) -> String {
        match self.encoding {
            Encoding::Sotw(..) => self.nonces.get(&kind).cloned().unwrap_or_default(),
            Encoding::Delta(..) => String::new(),
        }
    }

    fn send(
        &mut self,
        kind: Type,
        nonce: &str,
        error: Option<&str>,
        subscribe: &[&str],
        unsubscribe: &[&str],
        known: Vec<(String, String)>,
    ) {
        let error = error.map(|text| {
            proto!(rpc::Status {
                code: 13,
                message: text.to_owned(),
                details: Vec::new(),
            })
        });
        let owned = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        match &self.encoding {
            Encoding::Sotw(sender, _) => {
                let subscribed = self.subscribed.get(&kind).into_iter().flatten();
                let request = proto!(pb::DiscoveryRequest {
                    version_info: self.versions.get(&kind).cloned().unwrap_or_default(),
                    node: self.node.take(),
                    resource_names: subscribed.cloned().collect(),
                    type_url: kind.url().to_owned(),
                    response_nonce: nonce.to_owned(),
                    error_detail: error,
                });
                sender.send(request).unwrap();
            }
            Encoding::Delta(sender, _) => {
                let request = proto!(pb::DeltaDiscoveryRequest {
                    node: self.node.take(),
                    type_url: kind.url().to_owned(),
                    resource_names_subscribe: owned(subscribe),
                    resource_names_unsubscribe: owned(unsubscribe),
                    initial_resource_versions: known.into_iter().collect(),
                    response_nonce: nonce.to_owned(),
                    error_detail: error,
                });
                sender.send(request).unwrap();
            }
        }
    }

    async fn read(&mut self) -> Result<Option<Response>, Status> {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        Ok(match &mut self.encoding {
            Encoding::Sotw(_, responses) => responses.message().await?.map(|response| Response {
                kind: Type::from_url(&response.type_url).unwrap(),
                nonce: response.nonce,
                version: response.version_info,
                contents: response
                    .resources
                    .iter()
                    .map(|any| text(&any.value))
                    .collect(),
                names: Vec::new(),
                removed: Vec::new(),
            }),
            Encoding::Delta(_, responses) => responses.message().await?.map(|response| Response {
                kind: Type::from_url(&response.type_url).unwrap(),
                nonce: response.nonce,
                version: response.system_version_info,
                contents: response
                    .resources
                    .iter()
                    .filter_map(|resource| resource.resource.as_ref())
                    .map(|any| text(&any.value))
                    .collect(),
                names: response
                    .resources
                    .into_iter()
                    .map(|resource| resource.name)
                    .collect(),
                removed: response.removed_resources,
            }),
        })
    }
}

fn outbound<T: Send + 'static>() -> (
    mpsc::UnboundedSender<T>,
    impl Stream<Item = T> + Send + 'static,
) {
    let (sender, receiver) = mpsc::unbounded_channel();
    let stream = unfold(
        receiver,
        async |mut receiver: mpsc::UnboundedReceiver<T>| {
            let message = receiver.recv().await?;
            Some((message, receiver))
        },
    );
    (sender, stream)
}
