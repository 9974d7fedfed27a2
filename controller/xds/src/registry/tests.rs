use envoy_types::pb::envoy::config::core::v3 as core;
use ombre_plan::document::Revision;

use super::*;
use crate::message::{Request, SubscriptionUpdate};
use crate::proto;
use crate::snapshot::{Resource, Snapshot};

fn node(id: &str) -> Node {
    let node = proto!(core::Node { id: id.to_owned() });
    Node::read(Some(&node)).unwrap()
}

fn snapshot(revision: u64) -> Arc<Snapshot> {
    let revisions = Revisions {
        policy: Revision::new(revision),
        decisions: Revision::new(revision),
    };
    let mut snapshot = Snapshot::new(revisions);
    let body = revision.to_le_bytes().to_vec();
    snapshot.insert(Type::Extension, Resource::new("ombre", body));
    Arc::new(snapshot)
}

fn request(nonce: &str, error: Option<&str>) -> Request {
    Request {
        kind: Type::Extension,
        nonce: nonce.to_owned(),
        error: error.map(str::to_owned),
        subscription: SubscriptionUpdate::Names(vec!["ombre".to_owned()]),
    }
}

/// Sends a snapshot, which the client accepts or rejects.
fn push(session: &mut Session, revision: u64, error: Option<&str>) {
    session.set_target(snapshot(revision));
    let responses = session.responses();
    let response = responses.first().expect("a response");
    session.request(request(&response.nonce, error)).unwrap();
    session.responses();
}

/// Connects a node that accepts this revision.
fn running(registry: &Arc<Registry>, revision: u64) -> (StreamSlot, Session) {
    let slot = registry
        .reserve(&node("e1"), Flavor::Sotw, Hangup::default())
        .unwrap();
    let mut session = Session::new(Flavor::Sotw, 10);
    session.request(request("", None)).unwrap();
    push(&mut session, revision, None);
    slot.note(&session, None);
    (slot, session)
}

fn applied(registry: &Registry) -> Option<u64> {
    let list = registry.list();
    let applied = list.first().expect("a node").applied;
    applied.map(|revisions| revisions.policy.get())
}

#[test]
fn node_runs_last_accepted_and_reports_rejection() {
    let registry = Arc::new(Registry::new(4, 4));
    let (slot, mut session) = running(&registry, 5);
    assert_eq!(applied(&registry), Some(5));
    push(&mut session, 6, Some("broken"));
    slot.note(&session, None);
    assert_eq!(applied(&registry), Some(5));
    let list = registry.list();
    let stream = &list[0].streams[0];
    assert_eq!(stream.stage, StageName::Held);
    let (status, since) = &stream.types[&Type::Extension];
    assert_eq!(status.rejected.as_ref().unwrap().1, "broken");
    assert!(since.is_some());
    let before = Instant::now();
    drop(slot);
    assert_eq!(applied(&registry), Some(5), "the node keeps running it");
    assert!(registry.list()[0].filter_seen >= Some(before));
    assert!(registry.list()[0].streams.is_empty());
}

#[test]
fn stream_without_filter_does_not_count_as_filter_seen() {
    let registry = Arc::new(Registry::new(4, 4));
    let others = registry
        .reserve(&node("e1"), Flavor::Sotw, Hangup::default())
        .unwrap();
    let mut clusters = Session::new(Flavor::Sotw, 10);
    clusters
        .request(Request {
            kind: Type::Cluster,
            ..request("", None)
        })
        .unwrap();
    others.note(&clusters, None);
    assert_eq!(registry.list()[0].filter_seen, None);
    let slot = registry
        .reserve(&node("e1"), Flavor::Sotw, Hangup::default())
        .unwrap();
    let mut session = Session::new(Flavor::Sotw, 10);
    session.request(request("", None)).unwrap();
    slot.note(&session, None);
    let seen = |before| registry.list()[0].filter_seen >= Some(before);
    assert!(seen(Instant::now()), "a stream carries the filter now");
    drop(slot);
    let ended = Instant::now();
    others.note(&clusters, None);
    assert!(!seen(ended), "not after the stream ended");
    assert!(registry.list()[0].filter_seen.is_some());
}

#[test]
fn oldest_revision_counts_for_duplicate_node_ids() {
    let registry = Arc::new(Registry::new(4, 4));
    let slots = [(); 2].map(|()| {
        registry
            .reserve(&node("e1"), Flavor::Sotw, Hangup::default())
            .unwrap()
    });
    let mut sessions = [(); 2].map(|()| Session::new(Flavor::Sotw, 10));
    for (session, slot) in sessions.iter_mut().zip(&slots) {
        session.request(request("", None)).unwrap();
        push(session, 5, None);
        slot.note(session, None);
    }
    push(&mut sessions[0], 6, None);
    slots[0].note(&sessions[0], None);
    assert_eq!(applied(&registry), Some(5));
    push(&mut sessions[1], 6, None);
    slots[1].note(&sessions[1], None);
    assert_eq!(applied(&registry), Some(6));
    // The first waits for clusters and has newer decisions, the second has the newer policy.
    let waiting = Revisions {
        policy: Revision::new(6),
        decisions: Revision::new(9),
    };
    slots[0].note(&sessions[0], Some(waiting));
    push(&mut sessions[1], 8, None);
    slots[1].note(&sessions[1], None);
    let least = Revisions {
        policy: Revision::new(6),
        decisions: Revision::new(8),
    };
    assert_eq!(registry.list()[0].applied, Some(least));
}

#[test]
fn full_registry_replaces_disconnected_node() {
    let registry = Arc::new(Registry::new(2, 2));
    let first = registry
        .reserve(&node("e1"), Flavor::Delta, Hangup::default())
        .unwrap();
    let _second = registry
        .reserve(&node("e1"), Flavor::Delta, Hangup::default())
        .unwrap();
    let full = registry
        .reserve(&node("e1"), Flavor::Delta, Hangup::default())
        .unwrap_err();
    assert_eq!(full, RegistryFull::Streams(2));
    drop(first);
    drop(
        registry
            .reserve(&node("gone"), Flavor::Delta, Hangup::default())
            .unwrap(),
    );
    let _third = registry
        .reserve(&node("e2"), Flavor::Delta, Hangup::default())
        .unwrap();
    let names: Vec<String> = registry
        .list()
        .iter()
        .map(|entry| entry.node.id().to_owned())
        .collect();
    assert_eq!(names, ["e1", "e2"], "the disconnected node is removed");
    let full = registry
        .reserve(&node("e3"), Flavor::Delta, Hangup::default())
        .unwrap_err();
    assert_eq!(full, RegistryFull::Nodes(2));
}

#[test]
fn node_may_run_its_policy_and_while_connected_any_later_one() {
    let registry = Arc::new(Registry::new(4, 4));
    let may_run = || [4, 5, 6].map(|policy| registry.may_run(Revision::new(policy)));
    let (slot, _) = running(&registry, 5);
    assert_eq!(may_run(), [false, true, true]);
    drop(slot);
    assert_eq!(may_run(), [false, true, false]);
}
