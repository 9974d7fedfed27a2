use std::time::Duration;

use ombre_plan::active::ActivePlan;
use ombre_plan::document::{Revision, split};
use ombre_xds::node::Node;
use ombre_xds::server::{Catalog, Observer};
use ombre_xds::snapshot::{Resource, Snapshot, Type};
use serde_json::json;
use tokio::time::timeout;

use super::*;
use crate::testing::{self as policies, USERS, publish, released, served_by};

const CLUSTERS: &str = "
clusters:
  - { name: stable, endpoints: [127.0.0.1:9001] }
  - { name: canary, endpoints: [127.0.0.1:9002] }
listeners:
  - { name: traffic, address: 127.0.0.1:8080, default_cluster: stable }
  - { name: edge, address: 127.0.0.1:8081, default_cluster: stable, nodes: { cluster: edge } }
";

fn policy(clusters: &str) -> String {
    policies::text("canary") + clusters
}

fn node(id: &str, cluster: &str) -> Node {
    Node::new(id, cluster, []).unwrap()
}

/// Sends the requests for this version of `shop` to v1.
fn degrade(publisher: &Publisher, version: &str) {
    let patch = json!({ "services": { "shop": { "degraded": { version: "v1" } } } });
    let patch = serde_json::from_value(patch).unwrap();
    publisher
        .patch_overrides(patch, "ann", "because", None)
        .unwrap();
}

/// The revisions of the documents in the filter's configuration.
fn revisions_inside(snapshot: &Snapshot) -> (Revision, Revision) {
    let filter = filter_inside(snapshot);
    (filter.policy_revision(), filter.decisions_revision())
}

/// A filter with the documents in its configuration.
fn filter_inside(snapshot: &Snapshot) -> ActivePlan {
    let resource = snapshot.of(Type::Extension).get("ombre").unwrap();
    let body = resource.body();
    let at = body.windows(4).position(|four| four == b"OMB2").unwrap();
    let decoded = (at + 1..=body.len()).rev().find_map(|end| {
        let pair = split(&body[at..end]).ok()?;
        let mut filter = ActivePlan::default();
        filter.apply(pair.policy).unwrap();
        filter.apply(pair.decisions).unwrap();
        Some(filter)
    });
    decoded.expect("documents that the filter takes")
}

struct Following {
    publisher: Arc<Publisher>,
    feed: watch::Receiver<Option<Arc<dyn Catalog>>>,
    _stop: watch::Sender<bool>,
    _dir: tempfile::TempDir,
}

impl Following {
    fn start() -> Self {
        Self::with(|_| true)
    }

    fn with(may_run: fn(Revision) -> bool) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let (_, publisher, _) = policies::start(dir.path());
        let (offer, feed) = watch::channel(None);
        let (stop, stopped) = watch::channel(false);
        let wasm = "/ombre.wasm".to_owned();
        tokio::spawn(catalog::follow(
            publisher.clone(),
            wasm,
            None,
            may_run,
            offer,
            stopped,
        ));
        Self {
            publisher,
            feed,
            _stop: stop,
            _dir: dir,
        }
    }

    async fn next(&mut self) -> Arc<dyn Catalog> {
        let changed = timeout(Duration::from_secs(10), self.feed.changed()).await;
        changed.expect("an offer in time").unwrap();
        self.feed.borrow_and_update().clone().unwrap()
    }

    async fn is_silent(&mut self) {
        let silence = timeout(Duration::from_millis(100), self.feed.changed()).await;
        assert!(silence.is_err(), "there was nothing to offer");
    }
}

#[tokio::test]
async fn every_visible_change_is_offered() {
    let mut following = Following::start();
    following.is_silent().await;
    publish(&following.publisher, &policy(CLUSTERS));
    let first = following.next().await.snapshot(&node("e1", ""));
    let now = following.publisher.status().active.unwrap();
    let inside = revisions_inside(&first);
    assert_eq!(inside, (now.revision, now.decisions_revision));
    assert_eq!(
        (first.revisions().policy, first.revisions().decisions),
        inside
    );

    degrade(&following.publisher, "v2");
    let second = following.next().await.snapshot(&node("e1", ""));
    let inside = revisions_inside(&second);
    assert_eq!(inside.0, now.revision);
    assert!(inside.1 > now.decisions_revision);
    assert_eq!(second.of(Type::Cluster), first.of(Type::Cluster));

    // Filters cannot tell this policy from the previous one, but Envoy can.
    let moved = CLUSTERS.replace("9002", "9003");
    publish(&following.publisher, &policy(&moved));
    let third = following.next().await.snapshot(&node("e1", ""));
    assert_eq!(revisions_inside(&third), inside);
    assert_eq!(third.of(Type::Extension), second.of(Type::Extension));
    assert_ne!(third.of(Type::Endpoint), second.of(Type::Endpoint));

    following.publisher.set_rejected(Vec::new());
    following.is_silent().await;
}

#[tokio::test]
async fn envoys_with_equal_resources_share_a_snapshot() {
    let mut following = Following::start();
    publish(&following.publisher, &policy(CLUSTERS));
    let catalog = following.next().await;
    let [one, two, edge] = [("e1", "core"), ("e2", ""), ("e3", "edge")]
        .map(|(id, cluster)| catalog.snapshot(&node(id, cluster)));
    assert!(Arc::ptr_eq(&one, &two));
    assert_eq!(one.of(Type::Listener).len(), 1);
    assert_eq!(edge.of(Type::Listener).len(), 2);
}

#[tokio::test]
async fn waiting_envoy_gets_newer_decisions() {
    let mut following = Following::start();
    let in_force = |following: &Following| {
        let now = following.publisher.status().active.unwrap();
        (now.revision, now.decisions_revision)
    };
    publish(&following.publisher, &policy(CLUSTERS));
    let first = following.next().await.snapshot(&node("e1", ""));
    let (old, _) = in_force(&following);

    // Another timeout is visible to Envoy, but not to the filter.
    let slow = CLUSTERS.replace(
        "cluster: stable }\n  - { name: edge",
        "cluster: stable, timeout: 3s }\n  - { name: edge",
    );
    publish(&following.publisher, &policy(&slow));
    let same = following
        .next()
        .await
        .interim_filter(&Default::default(), old)
        .unwrap();
    assert_eq!(same.of(Type::Extension), first.of(Type::Extension));

    let other = |number: u32| {
        let name = format!("path: \"/other-{number}/{{*rest}}\"");
        let service = format!(
            "  - name: other\n    routes: [{{ name: other, {name} }}]\n    versions: [{{ name: v1, cluster: stable }}]\n    default: v1\n"
        );
        policy(&(service + CLUSTERS))
    };
    publish(&following.publisher, &other(0));
    let catalog = following.next().await;
    let (new, _) = in_force(&following);
    assert!(new > old);
    assert!(
        catalog.interim_filter(&Default::default(), old).is_none(),
        "nothing was decided since"
    );

    degrade(&following.publisher, "v2");
    let catalog = following.next().await;
    let (_, decided) = in_force(&following);
    let interim = catalog.interim_filter(&Default::default(), old).unwrap();
    assert_eq!(revisions_inside(&interim), (old, decided));
    assert!(interim.of(Type::Cluster).is_empty());
    assert!(Arc::ptr_eq(
        &interim,
        &catalog.interim_filter(&Default::default(), old).unwrap()
    ));
    assert!(
        catalog
            .interim_filter(&Default::default(), Revision::new(1))
            .is_none()
    );

    // A newer policy says no more about the old one.
    publish(&following.publisher, &other(1));
    let catalog = following.next().await;
    let again = catalog.interim_filter(&Default::default(), old).unwrap();
    assert_eq!(again.of(Type::Extension), interim.of(Type::Extension));
    assert!(catalog.interim_filter(&Default::default(), new).is_none());
    for number in 2..9 {
        publish(&following.publisher, &other(number));
        following.next().await;
    }
    publish(&following.publisher, &other(9));
    let catalog = following.next().await;
    assert!(
        catalog.interim_filter(&Default::default(), old).is_none(),
        "it is forgotten"
    );
}

/// The policy gives v2 10 %. Without the last decision of its release it would get them again.
#[tokio::test]
async fn waiting_envoy_keeps_the_decision_of_the_last_candidate() {
    let mut following = Following::start();
    publish(&following.publisher, &policy(CLUSTERS));
    let old = following.next().await.snapshot(&node("e1", ""));
    let failed_back = released("v2", 0.0, true);
    following
        .publisher
        .publish_with_diversions(failed_back, Default::default(), false);
    following.next().await;
    let next = policy(CLUSTERS)
        .replace(
            "    default: v1",
            "      - { name: v3, cluster: canary }\n    default: v1",
        )
        .replace("candidate: v2", "candidate: v3");
    publish(&following.publisher, &next);
    following.next().await;
    let released = released("v3", 50.0, false);
    following
        .publisher
        .publish_with_diversions(released, Default::default(), false);
    let catalog = following.next().await;
    let interim = catalog
        .interim_filter(&Default::default(), revisions_inside(&old).0)
        .unwrap();
    let served = served_by(&mut filter_inside(&interim), "/shop");
    assert_eq!(served, [("stable".to_owned(), USERS)].into());
}

#[test]
fn accepted_cluster_is_reported_once() {
    let (clusters, mut accepted) = broadcast::channel(8);
    let observer = AckObserver::new(Arc::default(), clusters);
    let resource = |body: &[u8]| [Arc::new(Resource::new("canary", body.to_vec()))];
    let mut reported = |envoy: &str, kind, body: &[u8]| {
        observer.accepted(&node(envoy, ""), kind, &resource(body));
        accepted.try_recv().is_ok()
    };
    assert!(reported("e1", Type::Cluster, b"one"));
    assert!(!reported("e2", Type::Cluster, b"one"), "the same again");
    assert!(reported("e1", Type::Cluster, b"two"));
    assert!(!reported("e1", Type::Endpoint, b"three"), "not a cluster");
}

#[tokio::test]
async fn policies_that_no_envoy_runs_are_freed() {
    let (mut following, mut policies) = (Following::with(|_| false), Vec::new());
    for edit in 0..6 {
        publish(
            &following.publisher,
            &policies::text(&format!("canary{edit}")),
        );
        following.next().await;
        policies.push(Arc::downgrade(
            &following.publisher.status().active.unwrap().compiled,
        ));
    }
    assert_eq!(
        policies.iter().filter_map(std::sync::Weak::upgrade).count(),
        2
    );
}
