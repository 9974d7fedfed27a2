//! A client that subscribes to everything over delta xDS, as Envoy does. It has its own connection.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Context, Result};
use envoy_types::pb::envoy::config::core::v3::Node;
use envoy_types::pb::envoy::service::discovery::v3::aggregated_discovery_service_client::AggregatedDiscoveryServiceClient as Ads;
use envoy_types::pb::envoy::service::discovery::v3::{
    DeltaDiscoveryRequest, DeltaDiscoveryResponse,
};
use futures_util::stream::unfold;
use ombre_tests::envoy::{CANARY, STABLE};
use ombre_xds::proto;
use ombre_xds::snapshot::Type;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tonic::Streaming;
use tonic::transport::Endpoint;

/// The listener whose routes the client subscribes to.
pub(super) const LISTENER: &str = "traffic";
const LARGEST_MESSAGE: usize = 64 << 20;

/// A response that a client received.
pub(super) struct Received {
    pub(super) kind: Type,
    /// Whether it is the client's first response of this type.
    pub(super) first: bool,
    pub(super) when: Instant,
}

/// Subscribes to everything, acknowledges each response, and reports it to `received`.
pub(super) async fn run(
    server: PathBuf,
    number: usize,
    received: UnboundedSender<Received>,
) -> Result<()> {
    let endpoint = Endpoint::from_shared(format!("unix:{}", server.display()))?;
    let channel = endpoint.connect().await?;
    let (sender, receiver) = unbounded_channel();
    let requests = unfold(
        receiver,
        async |mut receiver: UnboundedReceiver<DeltaDiscoveryRequest>| {
            Some((receiver.recv().await?, receiver))
        },
    );
    let mut node = Some(proto!(Node {
        id: format!("client-{number}"),
    }));
    for kind in Type::ALL {
        let names: &[&str] = match kind {
            Type::Cluster | Type::Listener => &["*"],
            Type::Endpoint => &[STABLE, CANARY],
            Type::Extension => &["ombre"],
            Type::Route => &[LISTENER],
        };
        sender.send(proto!(DeltaDiscoveryRequest {
            node: node.take(),
            type_url: kind.url().to_owned(),
            resource_names_subscribe: names.iter().map(|name| (*name).to_owned()).collect(),
        }))?;
    }
    let mut ads = Ads::new(channel).max_decoding_message_size(LARGEST_MESSAGE);
    let responses = ads.delta_aggregated_resources(requests).await?;
    let mut responses: Streaming<DeltaDiscoveryResponse> = responses.into_inner();
    let mut kinds = BTreeSet::new();
    while let Some(response) = responses.message().await? {
        let when = Instant::now();
        let kind = Type::from_url(&response.type_url).context("an unknown type")?;
        sender.send(proto!(DeltaDiscoveryRequest {
            type_url: response.type_url,
            response_nonce: response.nonce,
        }))?;
        let first = kinds.insert(kind);
        if received.send(Received { kind, first, when }).is_err() {
            break;
        }
    }
    Ok(())
}
