use std::net::SocketAddr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use envoy_types::pb::envoy::config::core::v3 as core;
use envoy_types::pb::envoy::service::cluster::v3::cluster_discovery_service_client::ClusterDiscoveryServiceClient;
use envoy_types::pb::envoy::service::discovery::v3::aggregated_discovery_service_client::AggregatedDiscoveryServiceClient;
use envoy_types::pb::envoy::service::discovery::v3::{
    DeltaDiscoveryRequest, DeltaDiscoveryResponse, DiscoveryRequest, DiscoveryResponse,
};
use envoy_types::pb::google::rpc;
use futures_util::future::pending;
use futures_util::stream::unfold;
use ombre_listen::{ListenerKind, Tls};
use ombre_plan::document::Revision;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use super::*;
use crate::proto;
use crate::registry::StageName;
use crate::snapshot::Revisions;

mod tls;

const SOON: Duration = Duration::from_secs(10);

struct FixedCatalog(Arc<Snapshot>);

impl Catalog for FixedCatalog {
    fn snapshot(&self, _: &Node) -> Arc<Snapshot> {
        Arc::clone(&self.0)
    }
}

#[derive(Default)]
struct RecordedEvents(Mutex<Vec<String>>);

impl RecordedEvents {
    fn record(&self, what: String) {
        self.0.lock().unwrap().push(what);
    }

    fn all(&self) -> Vec<String> {
        self.0.lock().unwrap().clone()
    }
}

impl Observer for RecordedEvents {
    fn opened(&self) {}

    fn closed(&self) {}

    fn sent(&self, kind: Type) {
        self.record(format!("sent {}", kind.short()));
    }

    fn accepted(&self, node: &Node, kind: Type, changed: &[Arc<Resource>]) {
        let names: Vec<&str> = changed.iter().map(|resource| resource.name()).collect();
        self.record(format!("{} accepted {} {names:?}", node.id(), kind.short()));
    }

    fn rejected(&self, node: &Node, kind: Type, text: &str) {
        self.record(format!("{} rejected {}: {text}", node.id(), kind.short()));
    }

    fn refused(&self, why: &Status) {
        self.record(format!("refused {:?}", why.code()));
    }
}

/// Lets every client in until it is revoked.
#[derive(Default)]
struct RevocableAccess {
    is_revoked: AtomicBool,
    is_in_doubt: AtomicBool,
}

impl Authorizer for RevocableAccess {
    fn is_in_doubt(&self) -> bool {
        self.is_in_doubt.load(Ordering::Relaxed)
    }

    fn authorize(&self, _: &Peer, _: Option<&[u8]>) -> Result<(), Status> {
        match self.is_revoked.load(Ordering::Relaxed) {
            true => Err(Status::unauthenticated("revoked")),
            false => Ok(()),
        }
    }
}

/// A server on a free port.
struct TestServer {
    access: Arc<RevocableAccess>,
    address: SocketAddr,
    feed: watch::Sender<Option<Arc<dyn Catalog>>>,
    registry: Arc<Registry>,
    seen: Arc<RecordedEvents>,
    stop: watch::Sender<bool>,
}

impl TestServer {
    async fn start(limits: Limits, tls: Option<Tls>) -> Self {
        let (feed, fed) = watch::channel(None);
        let (stop, stopped) = watch::channel(false);
        let registry = Arc::new(Registry::new(8, 4));
        let seen = Arc::new(RecordedEvents::default());
        let access = Arc::new(RevocableAccess::default());
        let any = "127.0.0.1:0".parse().unwrap();
        let mut listener = BoundListener::plain(ListenerKind::Xds, any).unwrap();
        listener.tls = tls;
        let address = listener.address().unwrap();
        let server = Server {
            feed: fed,
            authorizer: Arc::clone(&access) as Arc<dyn Authorizer>,
            observer: Arc::clone(&seen) as Arc<dyn Observer>,
            registry: Arc::clone(&registry),
            archive: Arc::default(),
            limits,
        };
        tokio::spawn(server.serve(vec![listener], stopped));
        Self {
            access,
            address,
            feed,
            registry,
            seen,
            stop,
        }
    }

    fn publish(&self, snapshot: Snapshot) {
        self.feed
            .send_replace(Some(Arc::new(FixedCatalog(Arc::new(snapshot)))));
    }

    async fn channel(&self) -> Channel {
        let address = format!("http://{}", self.address);
        Channel::from_shared(address)
            .unwrap()
            .connect()
            .await
            .unwrap()
    }

    async fn sotw(&self) -> TestStream<DiscoveryRequest, DiscoveryResponse> {
        let mut client = AggregatedDiscoveryServiceClient::new(self.channel().await);
        let (requests, stream) = request_channel();
        let responses = client
            .stream_aggregated_resources(stream)
            .await
            .unwrap()
            .into_inner();
        TestStream {
            requests,
            responses,
        }
    }

    async fn delta(&self) -> TestStream<DeltaDiscoveryRequest, DeltaDiscoveryResponse> {
        let mut client = AggregatedDiscoveryServiceClient::new(self.channel().await);
        let (requests, stream) = request_channel();
        let responses = client
            .delta_aggregated_resources(stream)
            .await
            .unwrap()
            .into_inner();
        TestStream {
            requests,
            responses,
        }
    }

    /// Waits until the check passes for the only node of the registry.
    async fn wait_for(&self, what: &str, check: impl Fn(&crate::registry::NodeEntry) -> bool) {
        let deadline = Instant::now() + SOON;
        loop {
            let list = self.registry.list();
            if list.first().is_some_and(&check) {
                return;
            }
            assert!(Instant::now() < deadline, "{what}: {list:#?}");
            sleep(Duration::from_millis(5)).await;
        }
    }
}

/// The client's end of a stream.
struct TestStream<A, T> {
    requests: mpsc::Sender<A>,
    responses: Streaming<T>,
}

impl<A: std::fmt::Debug, T> TestStream<A, T> {
    async fn send(&self, request: A) {
        self.requests
            .send(request)
            .await
            .expect("the stream is open");
    }

    async fn next(&mut self) -> Result<Option<T>, Status> {
        timeout(SOON, self.responses.message())
            .await
            .expect("an answer in time")
    }

    async fn receive(&mut self) -> T {
        self.next().await.unwrap().expect("a response")
    }

    async fn end_status(&mut self) -> Status {
        loop {
            match self.next().await {
                Ok(Some(_)) => {}
                Ok(None) => return Status::ok(""),
                Err(status) => return status,
            }
        }
    }

    async fn expect_nothing(&mut self) {
        let silence = timeout(Duration::from_millis(100), self.responses.message()).await;
        assert!(silence.is_err(), "the server sent something");
    }
}

impl TestStream<DiscoveryRequest, DiscoveryResponse> {
    async fn answer(&self, response: &DiscoveryResponse, names: &[&str], error: Option<&str>) {
        self.send(proto!(DiscoveryRequest {
            version_info: response.version_info.clone(),
            response_nonce: response.nonce.clone(),
            error_detail: error.map(status),
            ..request(&response.type_url, names)
        }))
        .await;
    }
}

fn request_channel<A: Send + 'static>()
-> (mpsc::Sender<A>, impl futures_util::Stream<Item = A> + Send) {
    let (requests, receiver) = mpsc::channel::<A>(64);
    let stream = unfold(receiver, async |mut receiver| {
        Some((receiver.recv().await?, receiver))
    });
    (requests, stream)
}

fn status(message: &str) -> rpc::Status {
    proto!(rpc::Status {
        code: 13,
        message: message.to_owned(),
        details: Vec::new(),
    })
}

fn request(url: &str, names: &[&str]) -> DiscoveryRequest {
    proto!(DiscoveryRequest {
        type_url: url.to_owned(),
        resource_names: names.iter().map(|name| (*name).to_owned()).collect(),
    })
}

fn first_request(kind: Type, names: &[&str]) -> DiscoveryRequest {
    proto!(DiscoveryRequest {
        node: Some(node("e1")),
        ..request(kind.url(), names)
    })
}

fn node(id: &str) -> core::Node {
    proto!(core::Node { id: id.to_owned() })
}

/// Clusters with these names, and a filter whose content is the revision.
fn snapshot(revision: u64, clusters: &[&str]) -> Snapshot {
    let mut snapshot = Snapshot::new(Revisions {
        policy: Revision::new(revision),
        decisions: Revision::new(revision + 1),
    });
    for name in clusters {
        let body = name.as_bytes().to_vec();
        snapshot.insert(Type::Cluster, Resource::new(*name, body));
    }
    let body = revision.to_le_bytes().to_vec();
    snapshot.insert(Type::Extension, Resource::new("ombre", body));
    snapshot
}

fn values(response: &DiscoveryResponse) -> Vec<String> {
    let values = response.resources.iter();
    values
        .map(|any| String::from_utf8_lossy(&any.value).into_owned())
        .collect()
}

#[tokio::test]
async fn sotw_pushes_in_order_and_registry_follows() {
    let server = TestServer::start(Limits::default(), None).await;
    let mut stream = server.sotw().await;
    stream.send(first_request(Type::Cluster, &[])).await;
    stream
        .send(request(Type::Extension.url(), &["ombre"]))
        .await;
    stream.expect_nothing().await;
    server.publish(snapshot(5, &["a"]));
    let clusters = stream.receive().await;
    assert_eq!(clusters.type_url, Type::Cluster.url());
    assert_eq!(values(&clusters), ["a"]);
    assert_eq!(clusters.resources[0].type_url, Type::Cluster.url());
    stream.expect_nothing().await;
    stream.answer(&clusters, &[], None).await;
    let filter = stream.receive().await;
    assert_eq!(filter.type_url, Type::Extension.url());
    stream.answer(&filter, &["ombre"], None).await;
    server
        .wait_for("settled", |entry| {
            entry.applied.is_some() && entry.streams[0].stage == StageName::Settled
        })
        .await;
    server.publish(snapshot(7, &["b"]));
    let both = stream.receive().await;
    assert_eq!(values(&both), ["a", "b"], "nothing is removed yet");
    stream.answer(&both, &[], None).await;
    let filter = stream.receive().await;
    stream.answer(&filter, &["ombre"], None).await;
    let last = stream.receive().await;
    assert_eq!(values(&last), ["b"]);
    stream.answer(&last, &[], None).await;
    let revisions = Revisions {
        policy: Revision::new(7),
        decisions: Revision::new(8),
    };
    server
        .wait_for("applied", |entry| entry.applied == Some(revisions))
        .await;
    server
        .wait_for("settled", |entry| {
            entry.streams[0].stage == StageName::Settled
        })
        .await;
    let seen = server.seen.all();
    assert_eq!(
        seen,
        [
            "sent cds",
            "e1 accepted cds [\"a\"]",
            "sent ecds",
            "e1 accepted ecds [\"ombre\"]",
            "sent cds",
            "e1 accepted cds [\"b\"]",
            "sent ecds",
            "e1 accepted ecds [\"ombre\"]",
            "sent cds",
            "e1 accepted cds []",
        ]
    );
    drop(stream);
    server
        .wait_for("gone", |entry| entry.streams.is_empty())
        .await;
    assert_eq!(server.registry.list()[0].applied, Some(revisions));
}

/// A newer policy, and the filter of an older policy with newer decisions.
struct InterimCatalog {
    newest: Arc<Snapshot>,
    policy: Revision,
    filter: Arc<Snapshot>,
}

impl Catalog for InterimCatalog {
    fn snapshot(&self, _: &Node) -> Arc<Snapshot> {
        Arc::clone(&self.newest)
    }

    fn interim_filter(&self, _: &NodeFilter, policy: Revision) -> Option<Arc<Snapshot>> {
        (policy == self.policy).then(|| Arc::clone(&self.filter))
    }
}

#[tokio::test]
async fn decisions_apply_while_cluster_is_slow() {
    let server = TestServer::start(Limits::default(), None).await;
    let mut stream = server.sotw().await;
    server.publish(snapshot(5, &["a"]));
    stream.send(first_request(Type::Cluster, &[])).await;
    stream
        .send(request(Type::Extension.url(), &["ombre"]))
        .await;
    for names in [&[][..], &["ombre"]] {
        let response = stream.receive().await;
        stream.answer(&response, names, None).await;
    }
    let applied = |policy, decisions| {
        let revisions = Revisions {
            policy: Revision::new(policy),
            decisions: Revision::new(decisions),
        };
        move |entry: &crate::registry::NodeEntry| entry.applied == Some(revisions)
    };
    server.wait_for("the first policy", applied(5, 6)).await;
    let mut filter = Snapshot::new(Revisions {
        policy: Revision::new(5),
        decisions: Revision::new(9),
    });
    filter.insert(Type::Extension, Resource::new("ombre", b"decided".to_vec()));
    server.feed.send_replace(Some(Arc::new(InterimCatalog {
        newest: Arc::new(snapshot(8, &["a", "b"])),
        policy: Revision::new(5),
        filter: Arc::new(filter),
    })));
    let slow = stream.receive().await;
    assert_eq!(values(&slow), ["a", "b"]);
    let decided = stream.receive().await;
    assert_eq!(values(&decided), ["decided"]);
    stream.answer(&decided, &["ombre"], None).await;
    server.wait_for("the decision", applied(5, 9)).await;
    stream.answer(&slow, &[], None).await;
    let newest = stream.receive().await;
    assert_eq!(newest.type_url, Type::Extension.url());
    stream.answer(&newest, &["ombre"], None).await;
    server.wait_for("the newest policy", applied(8, 9)).await;
}

#[tokio::test]
async fn delta_sends_changes_and_removals() {
    let server = TestServer::start(Limits::default(), None).await;
    server.publish(snapshot(5, &["a", "b"]));
    let mut stream = server.delta().await;
    let first = proto!(DeltaDiscoveryRequest {
        node: Some(node("e1")),
        type_url: Type::Cluster.url().to_owned(),
    });
    stream.send(first.clone()).await;
    let answer = |nonce: String| {
        proto!(DeltaDiscoveryRequest {
            node: None,
            response_nonce: nonce,
            ..first.clone()
        })
    };
    let response = stream.receive().await;
    let names: Vec<&str> = response
        .resources
        .iter()
        .map(|one| one.name.as_str())
        .collect();
    assert_eq!(names, ["a", "b"]);
    stream.send(answer(response.nonce)).await;
    server.publish(snapshot(6, &["b", "c"]));
    let response = stream.receive().await;
    let names: Vec<&str> = response
        .resources
        .iter()
        .map(|one| one.name.as_str())
        .collect();
    assert_eq!((names, response.removed_resources.len()), (vec!["c"], 0));
    stream.send(answer(response.nonce)).await;
    let response = stream.receive().await;
    assert_eq!(
        (response.resources.len(), response.removed_resources),
        (0, vec!["a".to_owned()])
    );
}

#[tokio::test]
async fn rejected_resource_is_resent_only_when_changed() {
    let server = TestServer::start(Limits::default(), None).await;
    server.publish(snapshot(5, &["a"]));
    let mut stream = server.sotw().await;
    stream
        .send(first_request(Type::Extension, &["ombre"]))
        .await;
    let response = stream.receive().await;
    stream
        .answer(&response, &["ombre"], Some("unknown field"))
        .await;
    server
        .wait_for("held", |entry| entry.streams[0].stage == StageName::Held)
        .await;
    let (status, since) = server.registry.list()[0].streams[0].types[&Type::Extension].clone();
    let (version, text) = status.rejected.unwrap();
    assert_eq!(
        (version.to_string(), text.as_str()),
        (response.version_info, "unknown field")
    );
    assert!(since.is_some());
    server.publish(snapshot(5, &["a", "b"]));
    stream.expect_nothing().await;
    server.publish(snapshot(6, &["a"]));
    stream.receive().await;
    let seen = server.seen.all();
    assert!(
        seen.contains(&"e1 rejected ecds: unknown field".to_owned()),
        "{seen:?}"
    );
}

#[tokio::test]
async fn rejected_listener_does_not_hide_accepted_filter() {
    let server = TestServer::start(Limits::default(), None).await;
    let with_listener = |revision| {
        let mut snapshot = snapshot(revision, &["a"]);
        snapshot.insert(Type::Listener, Resource::new("l", b"l".to_vec()));
        snapshot
    };
    server.publish(with_listener(5));
    let mut stream = server.sotw().await;
    stream.send(first_request(Type::Listener, &[])).await;
    let listener = stream.receive().await;
    stream.answer(&listener, &[], Some("cannot bind")).await;
    for revision in [5, 7] {
        server.publish(with_listener(revision));
        stream
            .send(request(Type::Extension.url(), &["ombre"]))
            .await;
        let filter = stream.receive().await;
        assert_eq!(filter.type_url, Type::Extension.url());
        stream.answer(&filter, &["ombre"], None).await;
        server
            .wait_for("the filter is applied", |entry| {
                entry.applied.map(|applied| applied.policy) == Some(Revision::new(revision))
                    && entry.streams[0].stage == StageName::Held
            })
            .await;
    }
}

#[tokio::test]
async fn slow_client_skips_to_newest_snapshot() {
    let server = TestServer::start(Limits::default(), None).await;
    server.publish(snapshot(0, &["a"]));
    let mut stream = server.sotw().await;
    stream
        .send(first_request(Type::Extension, &["ombre"]))
        .await;
    let first = stream.receive().await;
    for revision in 1..=1000 {
        server.publish(snapshot(revision, &["a"]));
    }
    stream.answer(&first, &["ombre"], None).await;
    let next = stream.receive().await;
    assert_eq!(next.resources[0].value, 1000_u64.to_le_bytes());
    stream.answer(&next, &["ombre"], None).await;
    stream.expect_nothing().await;
}

#[tokio::test]
async fn stream_needs_node_id_in_time() {
    let limits = Limits {
        patience: Duration::from_millis(50),
        ..Limits::default()
    };
    let server = TestServer::start(limits, None).await;
    let mut stream = server.sotw().await;
    let status = stream.end_status().await;
    assert_eq!(status.code(), Code::DeadlineExceeded, "{status}");
    for (name, first) in [
        ("no node", request(Type::Cluster.url(), &[])),
        (
            "no id",
            proto!(DiscoveryRequest {
                node: Some(node("")),
                ..first_request(Type::Cluster, &[])
            }),
        ),
    ] {
        let mut stream = server.sotw().await;
        stream.send(first).await;
        let status = stream.end_status().await;
        assert_eq!(status.code(), Code::InvalidArgument, "{name}");
        assert!(status.message().contains("node"), "{name}: {status}");
    }
    assert!(server.registry.list().is_empty());
}

#[tokio::test]
async fn exceeded_limit_ends_only_that_stream() {
    let limits = Limits {
        names: 3,
        request_burst: 3,
        requests_per_second: 1,
        message_bytes: 1000,
        ..Limits::default()
    };
    let server = TestServer::start(limits, None).await;
    server.publish(snapshot(5, &["a"]));
    let mut calm = server.sotw().await;
    calm.send(first_request(Type::Cluster, &[])).await;
    calm.receive().await;

    let mut stream = server.sotw().await;
    stream
        .send(first_request(Type::Endpoint, &["a", "b", "c", "d"]))
        .await;
    let status = stream.end_status().await;
    assert_eq!(status.code(), Code::ResourceExhausted, "{status}");
    assert!(status.message().contains("more than 3 names"), "{status}");

    let mut stream = server.sotw().await;
    for _ in 0..4 {
        stream.send(first_request(Type::Cluster, &[])).await;
    }
    let status = stream.end_status().await;
    assert_eq!(status.code(), Code::ResourceExhausted, "{status}");
    assert!(status.message().contains("requests a second"), "{status}");

    let mut stream = server.sotw().await;
    stream
        .send(first_request(Type::Endpoint, &[&"x".repeat(2000)]))
        .await;
    let status = stream.end_status().await;
    assert_eq!(status.code(), Code::OutOfRange, "{status}");

    server.publish(snapshot(6, &["b"]));
    calm.expect_nothing().await;
    server
        .wait_for("one stream remains", |entry| entry.streams.len() == 1)
        .await;
}

#[tokio::test]
async fn streams_are_limited_in_total_and_per_node() {
    let limits = Limits {
        streams: 5,
        ..Limits::default()
    };
    let server = TestServer::start(limits, None).await;
    let mut open = Vec::new();
    for _ in 0..4 {
        let stream = server.sotw().await;
        stream.send(first_request(Type::Cluster, &[])).await;
        open.push(stream);
    }
    server
        .wait_for("four streams", |entry| entry.streams.len() == 4)
        .await;
    let mut fifth = server.sotw().await;
    fifth.send(first_request(Type::Cluster, &[])).await;
    let status = fifth.end_status().await;
    assert_eq!(status.code(), Code::ResourceExhausted, "{status}");
    assert!(
        status.message().contains("already has 4 streams"),
        "{status}"
    );

    let silent = server.sotw().await;
    let mut client = AggregatedDiscoveryServiceClient::new(server.channel().await);
    let (_requests, stream) = request_channel();
    let status = client
        .stream_aggregated_resources(stream)
        .await
        .unwrap_err();
    assert_eq!(status.code(), Code::ResourceExhausted, "{status}");
    assert!(status.message().contains("5 streams are open"), "{status}");
    drop((silent, open));
    server
        .wait_for("all are gone", |entry| entry.streams.is_empty())
        .await;
    let stream = server.sotw().await;
    stream.send(first_request(Type::Cluster, &[])).await;
    server
        .wait_for("there is room again", |entry| entry.streams.len() == 1)
        .await;
}

#[tokio::test]
async fn service_of_one_type_rejects_other_types() {
    let server = TestServer::start(Limits::default(), None).await;
    server.publish(snapshot(5, &["a"]));
    let mut client = ClusterDiscoveryServiceClient::new(server.channel().await);
    let (requests, stream) = request_channel();
    let responses = client.stream_clusters(stream).await.unwrap().into_inner();
    let mut stream = TestStream {
        requests,
        responses,
    };
    // The type is optional here.
    stream
        .send(proto!(DiscoveryRequest {
            type_url: String::new(),
            ..first_request(Type::Cluster, &[])
        }))
        .await;
    assert_eq!(values(&stream.receive().await), ["a"]);
    stream.send(first_request(Type::Listener, &[])).await;
    let status = stream.end_status().await;
    assert_eq!(status.code(), Code::InvalidArgument, "{status}");
    let status = client
        .fetch_clusters(first_request(Type::Cluster, &[]))
        .await
        .unwrap_err();
    assert_eq!(status.code(), Code::Unimplemented);
}

#[tokio::test]
async fn unknown_type_is_ignored_and_missing_type_rejected() {
    let server = TestServer::start(Limits::default(), None).await;
    server.publish(snapshot(5, &["a"]));
    let mut stream = server.sotw().await;
    let mut other = first_request(Type::Cluster, &[]);
    other.type_url = "type.googleapis.com/envoy.service.runtime.v3.Runtime".to_owned();
    stream.send(other).await;
    stream.expect_nothing().await;
    stream.send(request(Type::Cluster.url(), &[])).await;
    stream.receive().await;
    stream.send(request("", &[])).await;
    let status = stream.end_status().await;
    assert_eq!(status.code(), Code::InvalidArgument, "{status}");
}

#[tokio::test]
async fn client_without_access_gets_no_newer_configuration() {
    let server = TestServer::start(Limits::default(), None).await;
    server.publish(snapshot(1, &["a"]));
    let mut stream = server.sotw().await;
    stream.send(first_request(Type::Cluster, &[])).await;
    stream.receive().await;
    server.access.is_revoked.store(true, Ordering::Relaxed);
    server.publish(snapshot(2, &["a", "b"]));
    assert_eq!(stream.end_status().await.code(), Code::Unauthenticated);
}

#[tokio::test]
async fn client_without_access_leaves_soon() {
    let limits = Limits {
        authorized: Duration::from_millis(50),
        ..Limits::default()
    };
    let server = TestServer::start(limits, None).await;
    server.publish(snapshot(1, &["a"]));
    let mut stream = server.sotw().await;
    stream.send(first_request(Type::Cluster, &[])).await;
    stream.receive().await;
    server.access.is_revoked.store(true, Ordering::Relaxed);
    assert_eq!(stream.end_status().await.code(), Code::Unauthenticated);
}

#[tokio::test]
async fn shutdown_ends_every_stream_with_unavailable() {
    let server = TestServer::start(Limits::default(), None).await;
    let mut silent = server.sotw().await;
    let mut stream = server.sotw().await;
    stream.send(first_request(Type::Cluster, &[])).await;
    server
        .wait_for("connected", |entry| entry.streams.len() == 1)
        .await;
    server.stop.send_replace(true);
    for stream in [&mut silent, &mut stream] {
        let status = stream.end_status().await;
        assert_eq!(status.code(), Code::Unavailable, "{status}");
    }
    assert_eq!(server.seen.all(), [""; 0], "no client broke a rule");
}

#[tokio::test]
async fn only_broken_rules_count_as_refused() {
    let limits = Limits {
        message_bytes: 1000,
        ..Limits::default()
    };
    let server = TestServer::start(limits, None).await;
    let refused = || {
        let seen = server.seen.all();
        seen.into_iter().filter(|it| it.starts_with("refused"))
    };
    // Its connection breaks, as when an Envoy is killed.
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, target) = (listener.local_addr().unwrap(), server.address);
    let proxy = tokio::spawn(async move {
        let (mut client, _) = listener.accept().await.unwrap();
        let mut server = TcpStream::connect(target).await.unwrap();
        drop(copy_bidirectional(&mut client, &mut server).await);
    });
    let channel = Channel::from_shared(format!("http://{address}")).unwrap();
    let mut client = AggregatedDiscoveryServiceClient::new(channel.connect().await.unwrap());
    let (requests, stream) = request_channel();
    let responses = client.stream_aggregated_resources(stream);
    let killed = TestStream {
        requests,
        responses: responses.await.unwrap().into_inner(),
    };
    // A stream without a first request.
    let (_silent, stream) = request_channel();
    let _responses = client.stream_aggregated_resources(stream).await.unwrap();
    killed.send(first_request(Type::Cluster, &[])).await;
    let streams =
        |wanted: usize| move |entry: &crate::registry::NodeEntry| entry.streams.len() == wanted;
    server.wait_for("connected", streams(1)).await;
    proxy.abort();
    server.wait_for("lost", streams(0)).await;
    // It ends its stream, and the connection stays open.
    let left = server.sotw().await;
    left.send(first_request(Type::Cluster, &[])).await;
    server.wait_for("connected", streams(1)).await;
    drop(left);
    server.wait_for("left", streams(0)).await;
    assert_eq!(refused().count(), 0);

    let mut loud = server.sotw().await;
    loud.send(first_request(Type::Cluster, &[])).await;
    loud.send(first_request(Type::Endpoint, &[&"x".repeat(2000)]))
        .await;
    let status = loud.end_status().await;
    assert_eq!(status.code(), Code::OutOfRange, "{status}");
    assert_eq!(refused().collect::<Vec<_>>(), ["refused OutOfRange"]);
}

/// Forwards bytes to the server until `cut`, and keeps every connection open.
async fn relay(server: SocketAddr, mut cut: watch::Receiver<bool>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        let (mut client, _) = listener.accept().await.unwrap();
        let mut server = TcpStream::connect(server).await.unwrap();
        tokio::select! {
            _ = copy_bidirectional(&mut client, &mut server) => {}
            () = async { drop(cut.wait_for(|cut| *cut).await) } => pending::<()>().await,
        }
    });
    address
}

#[tokio::test]
async fn closed_connection_counts_as_left_and_lost_one_not() {
    let limits = Limits {
        keepalive: Duration::from_millis(100),
        ..Limits::default()
    };
    for left in [true, false] {
        let mut server = TestServer::start(limits.clone(), None).await;
        let (cut, is_cut) = watch::channel(false);
        server.address = relay(server.address, is_cut).await;
        server.publish(snapshot(5, &["a"]));
        let mut stream = server.sotw().await;
        stream
            .send(first_request(Type::Extension, &["ombre"]))
            .await;
        stream.receive().await;
        server
            .wait_for("there", |node| node.streams.len() == 1)
            .await;
        if left {
            drop(stream);
            server.wait_for("gone", |node| node.left).await;
        } else {
            cut.send_replace(true);
            server
                .wait_for("lost", |node| node.streams.is_empty())
                .await;
            server.wait_for("not left", |node| !node.left).await;
        }
    }
}

#[tokio::test]
async fn server_in_doubt_replaces_nothing_that_a_client_has() {
    let limits = Limits {
        authorized: Duration::from_millis(20),
        ..Limits::default()
    };
    let server = TestServer::start(limits, None).await;
    server.publish(snapshot(5, &["a"]));
    server.access.is_in_doubt.store(true, Ordering::Relaxed);
    let mut stream = server.sotw().await;
    let mut first = first_request(Type::Cluster, &[]);
    first.version_info = "of another server".to_owned();
    stream.send(first).await;
    stream.expect_nothing().await;
    server.access.is_in_doubt.store(false, Ordering::Relaxed);
    assert_eq!(values(&stream.receive().await), ["a"]);
}
