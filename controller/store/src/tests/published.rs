//! What is published, as a whole, and each write of the store when it fails.

use std::collections::BTreeMap;

use ombre_language::policy::SlotTables;
use ombre_plan::document::{Kind, Revision, seal};
use tokio::sync::mpsc::unbounded_channel;

use super::*;
use crate::fault::Side;

on_both_databases!(
    published_change_is_found_again,
    releases_without_a_policy_are_bounded,
    clusters_for_xds_are_bounded,
    every_write_is_whole_when_the_controller_dies,
);

fn file(path: &str, service: &str) -> PolicyFile {
    PolicyFile {
        path: path.to_owned(),
        text: format!("services:\n  - {{ name: \"{service}\", experiment: ab.yaml }}\n"),
        included: vec![IncludedFile {
            reference: "ab.yaml".to_owned(),
            path: "policies/ab.yaml".to_owned(),
            text: "experiment: 'ab'".to_owned(),
        }],
        accepted_at: NOW,
    }
}

fn override_of(service: &str, value: Value) -> OverrideEntry {
    OverrideEntry {
        service: service.to_owned(),
        field: "degraded".to_owned(),
        name: "v2".to_owned(),
        value,
        actor: "ann".to_owned(),
        reason: "because".to_owned(),
        since: NOW,
    }
}

fn slots() -> SlotTables {
    let arms = json!([{ "name": "red", "stack": [{ "start": 0, "end": 500 }] }]);
    serde_json::from_value(json!({ "tables": { "arm:shop/ab": arms } })).unwrap()
}

fn revisions(last: u64) -> Revisions {
    Revisions {
        last: Revision::new(last),
        policy: Some(PublishedPolicy {
            fingerprint: u64::MAX - 1,
            revision: Revision::new(3),
        }),
        decisions: Revision::new(last),
    }
}

/// Publishes a policy with one override.
pub(super) fn publish(store: &Store, last: u64) -> Result<(), StoreError> {
    store.save_published(&PublishedChange {
        revisions: revisions(last),
        policy: Some(PolicyPart {
            slots: &slots(),
            files: &[file("b.yaml", "shop"), file("a.yaml", "cart")],
            document: b"policy",
        }),
        overrides: Some(OverridesPart {
            entries: &[override_of("shop", json!(last))],
            history: &BTreeMap::new(),
        }),
        decisions: b"decisions",
    })
}

fn published_change_is_found_again(place: &Place) {
    let store = place.open();
    let new = store.load().unwrap();
    assert_eq!(new.revisions, Revisions::default());
    assert!(new.documents.is_none() && new.policies.is_empty());
    publish(&store, u64::MAX).unwrap();
    let store = place.reopen(store);
    let stored = store.load().unwrap();
    assert_eq!(stored.revisions, revisions(u64::MAX));
    assert_eq!(stored.slots, slots());
    let files = [file("b.yaml", "shop"), file("a.yaml", "cart")];
    assert_eq!(stored.policies, files, "in their order");
    assert_eq!(stored.overrides, [override_of("shop", json!(u64::MAX))]);
    let documents = stored.documents.unwrap();
    assert_eq!(documents.policy, b"policy");
    assert_eq!(documents.decisions, b"decisions");

    let decisions = PublishedChange {
        revisions: revisions(9),
        policy: None,
        overrides: None,
        decisions: b"newer",
    };
    store.save_published(&decisions).unwrap();
    let stored = store.load().unwrap();
    assert_eq!(stored.revisions, revisions(9));
    assert_eq!(stored.policies, files, "the rest stays");
    assert_eq!(stored.overrides.len(), 1);
    assert_eq!(stored.documents.unwrap().decisions, b"newer");
}

fn releases_without_a_policy_are_bounded(place: &Place) {
    let store = place.open();
    let save = |service: &str| {
        let record = StoredRelease {
            service: service.to_owned(),
            ..record(1)
        };
        store.save_release(&record, &[]).unwrap();
    };
    let names = (0..1_003).map(|number| format!("old-{number}"));
    let names = ["shop".to_owned()].into_iter().chain(names);
    if place.server.is_none() {
        // Each write would wait for the disk.
        store.execute("PRAGMA synchronous = off").unwrap();
    }
    names.for_each(|name| save(&name));
    save("old-0");
    publish(&store, 1).unwrap();
    let stored = store.load().unwrap().releases;
    assert_eq!(stored.len(), 1_001);
    assert!(stored.contains_key("shop"), "the policy has it");
    assert!(stored.contains_key("old-0"), "it was saved last");
    assert!(!stored.contains_key("old-3") && stored.contains_key("old-4"));
}

fn clusters_for_xds_are_bounded(place: &Place) {
    let store = place.open();
    assert!(store.xds_clusters().unwrap().is_empty());
    store.save_xds_clusters(b"clusters").unwrap();
    let error = store.save_xds_clusters(&vec![0; (64 << 20) + 1]);
    let error = error.unwrap_err().to_string();
    assert!(error.contains("67108865 bytes"), "{error}");
    assert_eq!(store.xds_clusters().unwrap(), b"clusters");
}

type Write = fn(&Store) -> Result<(), StoreError>;

/// Each kind of write, on a store with one release of `shop`.
const WRITES: [(&str, Write); 8] = [
    ("published", |store| publish(store, 7)),
    ("release", |store| {
        let entries = [entry(EntryKind::Transition)];
        store.save_release(&record(9), &entries).map(drop)
    }),
    ("entries", |store| {
        store
            .save_entries("shop", &[entry(EntryKind::Refused)])
            .map(drop)
    }),
    ("log", |store| {
        store
            .log("shop", &[sync_log::change("b", 1, json!(0))], NOW)
            .map(drop)
    }),
    ("applied", |store| store.applied("shop", 1)),
    ("give_up", |store| store.give_up("shop")),
    ("clusters", |store| store.save_xds_clusters(b"clusters")),
    ("forget_applied", |store| {
        let later = NOW.after(Millis::from_secs(999_999));
        store.forget_applied(later, 9).map(drop)
    }),
];

/// Everything in the database.
pub(super) fn contents(store: &Store) -> String {
    let stored = store.load().unwrap();
    let query = HistoryQuery {
        kind: None,
        service: None,
        before: None,
        limit: 99_999,
    };
    let history = store.history(&query).unwrap();
    let backlog = store.backlog("shop").unwrap();
    let pending = store.pending("shop", 0, u64::MAX, 99).unwrap();
    let clusters = store.xds_clusters().unwrap();
    format!("{stored:?} {history:?} {backlog:?} {pending:?} {clusters:?}")
}

/// Takes everything away that tests of one write look at.
fn empty(store: &Store) {
    for table in [
        "releases",
        "history",
        "sync_log",
        "sync_state",
        "meta",
        "slots",
        "policies",
        "documents",
        "overrides",
        "xds_clusters",
    ] {
        store.execute(&format!("DELETE FROM {table}")).unwrap();
    }
}

fn every_write_is_whole_when_the_controller_dies(place: &Place) {
    for (name, write) in WRITES {
        for side in [Side::Before, Side::After] {
            let store = place.open();
            empty(&store);
            store
                .save_release(&record(1), &[entry(EntryKind::Begun)])
                .unwrap();
            let change = sync_log::change("a", 1, json!(0));
            store.log("shop", &[change], NOW).unwrap();
            if name == "forget_applied" {
                store.applied("shop", 1).unwrap();
            }
            let before = contents(&store);
            let (reached, mut seen) = unbounded_channel();
            drop(store.faults.plan(store.faults.written(), side, reached));
            let result = write(&store);
            assert!(seen.try_recv().is_ok(), "{name}");
            assert_eq!(result.is_ok(), side == Side::After, "{name}");
            let store = place.reopen(store);
            assert_eq!(
                contents(&store) != before,
                side == Side::After,
                "{name} {side:?}"
            );
            store.resign();
        }
    }
}

#[test]
fn copies_are_read_as_an_undamaged_pair() {
    let dir = tempfile::tempdir().unwrap();
    let sealed = |kind, revision, policy| {
        seal(
            kind,
            Revision::new(revision),
            Revision::new(policy),
            b"body",
        )
    };
    let policy = sealed(Kind::Policy, 5, 5);
    let write = |kind, bytes: &[u8]| super::sealed::write(dir.path(), kind, bytes).unwrap();
    let read = || super::sealed::read(dir.path());
    write(Kind::Policy, &policy);
    assert_eq!(read(), None, "one is missing");
    write(Kind::Decisions, &sealed(Kind::Decisions, 6, 4));
    assert_eq!(read(), None, "they do not belong together");
    let decisions = sealed(Kind::Decisions, 7, 5);
    write(Kind::Decisions, &decisions);
    let pair = Documents { policy, decisions };
    assert_eq!(read(), Some(pair.clone()));
    let path = dir.path().join("decisions.sealed");
    let mode = fs::metadata(&path).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    fs::write(path, &pair.decisions[..9]).unwrap();
    assert_eq!(read(), None, "one is cut off");
}
