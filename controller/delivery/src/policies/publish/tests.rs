use std::time::{Duration, Instant};

use ombre_kubernetes::status::{Fault, FaultKind};
use ombre_language::decisions::ServiceDecisions;
use ombre_language::problem::Problem;
use ombre_plan::document::{Kind, open};
use ombre_plan::share::Share;
use ombre_release::health::VersionRecord;
use ombre_store::{HistoryQuery, Store};
use proptest::prelude::*;
use serde_json::json;

use super::*;
use crate::policies::hosts::MeshState;
use crate::testing::{USERS, compiled_of, publish, released, reporting, served, start, text};

fn revisions(publisher: &Publisher) -> (Revision, Revision) {
    let revision = |kind| {
        let document = publisher.documents().subscribe(kind).borrow().clone();
        let document = document.expect("a document");
        assert_eq!(open(&document.bytes).unwrap().revision, document.revision);
        document.revision
    };
    (revision(Kind::Policy), revision(Kind::Decisions))
}

fn bytes(publisher: &Publisher, kind: Kind) -> axum::body::Bytes {
    let document = publisher.documents().subscribe(kind).borrow().clone();
    document.expect("a document").bytes
}

fn degraded(version: &str, to: Option<&str>) -> OverridesPatch {
    let patch = json!({ "services": { "shop": { "degraded": { version: to } } } });
    serde_json::from_value(patch).unwrap()
}

fn patch(publisher: &Publisher, patch: OverridesPatch) -> Result<Revision, OverridesError> {
    publisher.patch_overrides(patch, "ann", "because", None)
}

fn shop(publisher: &Publisher) -> ServiceDecisions {
    let active = publisher.status().active.unwrap();
    active.decided.decisions.services["shop"].clone()
}

#[test]
fn revisions_rise_and_decisions_follow_the_policy() {
    let dir = tempfile::tempdir().unwrap();
    let (_, publisher, _) = start(dir.path());
    let mut last = Revision::default();
    for cluster in ["a", "b", "c"] {
        let outcome = publish(&publisher, &text(cluster));
        let (policy, decisions) = revisions(&publisher);
        assert_eq!(outcome, PublishOutcome::Published(policy));
        assert!(last < policy && policy < decisions);
        let sealed = bytes(&publisher, Kind::Decisions);
        assert_eq!(open(&sealed).unwrap().policy_revision, policy);
        last = decisions;
    }
}

#[test]
fn drift_and_missing_endpoints_hold_a_new_candidate() {
    let drift = Fault {
        kind: FaultKind::Drifted,
        message: String::new(),
    };
    for (fault, is_ready, expected) in [(None, true, 10), (None, false, 0), (Some(drift), true, 0)]
    {
        let dir = tempfile::tempdir().unwrap();
        let (_, publisher, _) = start(dir.path());
        let mesh = MeshState {
            faults: [("shop".to_owned(), fault)].into(),
            endpoints: [("canary".to_owned(), is_ready)].into(),
        };
        publisher.know_hosts(|hosts| hosts.mesh = Arc::new(mesh));
        publish(&publisher, &text("canary"));
        assert_eq!(shop(&publisher).share, Some(Share::whole_percent(expected)));
    }
}

#[test]
fn policy_gives_no_users_to_a_candidate_without_a_host() {
    for (envoy, expected) in [("", 10), ("canary=1/1", 10), ("canary=1/0", 0)] {
        let dir = tempfile::tempdir().unwrap();
        let (_, publisher, _) = start(dir.path());
        publisher.know_hosts(|hosts| *hosts = reporting(&[envoy]));
        publish(&publisher, &text("canary"));
        let expected = Some(Share::whole_percent(expected));
        assert_eq!(shop(&publisher).share, expected, "{envoy}");
    }
}

#[test]
fn policy_loaded_before_the_store_was_read_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let (_, publisher, _) = start(dir.path());
    let compiled = || compiled_of(&text("b"));
    let early = publisher.publish_policy(compiled(), Vec::new(), 0).unwrap();
    assert_eq!(early, PublishOutcome::Outdated, "before the store was open");
    publish(&publisher, &text("a"));
    let reloads = publisher.status().reloads;
    publisher.reload().unwrap();
    let before = revisions(&publisher);
    let late = publisher.publish_policy(compiled(), Vec::new(), reloads);
    assert_eq!(late.unwrap(), PublishOutcome::Outdated);
    assert_eq!(revisions(&publisher), before);
}

/// Two controllers that serve the same Envoys would outbid each other forever.
#[test]
fn outbidding_stops_after_a_limit() {
    let dir = tempfile::tempdir().unwrap();
    let (_, publisher, _) = start(dir.path());
    publish(&publisher, &text("a"));
    let begun = Instant::now();
    let raises = || {
        (0..100).fold(0, |raised, round| {
            let ahead = Revision::new(revisions(&publisher).1.get() + 10);
            let now = begun + Duration::from_secs(10 * round);
            publisher.publish_above(Kind::Decisions, ahead, now);
            raised + usize::from(revisions(&publisher).1 > ahead)
        })
    };
    assert_eq!(raises(), 16);
    patch(&publisher, degraded("v2", Some("v1"))).unwrap();
    publisher.recover(Revision::new(1 << 50)).unwrap();
    assert_eq!(raises(), 16, "a person begins anew");
}

#[test]
fn many_filters_that_are_ahead_are_overtaken_at_once() {
    let dir = tempfile::tempdir().unwrap();
    let (_, publisher, _) = start(dir.path());
    publish(&publisher, &text("a"));
    let begun = Instant::now();
    let mut seen = std::collections::BTreeSet::from([revisions(&publisher)]);
    let mut highest = Revision::default();
    for _ in 0..16 {
        highest = Revision::new(revisions(&publisher).1.get() + 1);
        let pause = publisher.publish_above(Kind::Decisions, highest, begun);
        assert_eq!(pause, (seen.len() > 1).then_some(Duration::from_secs(10)));
        seen.insert(revisions(&publisher));
    }
    assert_eq!(seen.len(), 2, "published once");
    let far = Revision::new(1 << 50);
    assert!(publisher.publish_above(Kind::Policy, far, begun).is_some());
    let later = begun + Duration::from_secs(10);
    let done = publisher.publish_above(Kind::Decisions, highest, later);
    assert_eq!(done, None);
    assert!(revisions(&publisher).0 > far, "above the farthest");
}

#[test]
fn last_good_policy_is_active_again_after_a_restart_without_its_file() {
    let dir = tempfile::tempdir().unwrap();
    let (store, publisher, _) = start(dir.path());
    publish(&publisher, &text("a"));
    patch(&publisher, degraded("v2", Some("v1"))).unwrap();
    let before = revisions(&publisher);
    let documents = [Kind::Policy, Kind::Decisions].map(|kind| bytes(&publisher, kind));
    drop((store, publisher));

    let (store, publisher, _) = start(dir.path());
    assert_eq!(revisions(&publisher), before);
    let again = [Kind::Policy, Kind::Decisions].map(|kind| bytes(&publisher, kind));
    assert_eq!(again, documents);
    assert_eq!(publisher.status().active.unwrap().overrides[0].actor, "ann");
    let query = HistoryQuery {
        kind: None,
        service: Some("shop".to_owned()),
        before: None,
        limit: 9,
    };
    let history = store.read(|store| store.history(&query)).unwrap();
    assert_eq!(history[0].kind, "override");
    let outcome = publish(&publisher, &text("a"));
    assert_eq!(outcome, PublishOutcome::Unchanged(before.0));
    assert_eq!(revisions(&publisher), before);
    drop((store, publisher));

    let (_, publisher, _) = start(dir.path());
    publish(&publisher, &text("b"));
    assert!(revisions(&publisher).0 > before.1);
}

#[test]
fn overrides_are_in_both_documents() {
    let dir = tempfile::tempdir().unwrap();
    let (_, publisher, _) = start(dir.path());
    let early = patch(&publisher, degraded("v2", Some("v1"))).unwrap_err();
    assert!(matches!(early, OverridesError::NoPolicy), "{early}");
    publish(&publisher, &text("a"));
    let before = [Kind::Policy, Kind::Decisions].map(|kind| bytes(&publisher, kind));
    let (policy, _) = revisions(&publisher);
    let revision = patch(&publisher, degraded("v2", Some("v1"))).unwrap();
    assert_eq!(revisions(&publisher), (policy, revision));
    let after = [Kind::Policy, Kind::Decisions].map(|kind| bytes(&publisher, kind));
    assert_ne!(after[0], before[0], "for filters that start now");
    assert_ne!(after[1], before[1]);
    assert_eq!(
        served(&publisher, "/shop"),
        [("stable".to_owned(), USERS)].into()
    );
    patch(&publisher, degraded("v2", None)).unwrap();
    assert!(served(&publisher, "/shop").contains_key("a"));
    assert!(publisher.status().active.unwrap().overrides.is_empty());
}

#[test]
fn invalid_overrides_change_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let (_, publisher, _) = start(dir.path());
    publish(&publisher, &text("a"));
    patch(&publisher, degraded("v2", Some("v1"))).unwrap();
    let before = revisions(&publisher);
    for (version, to, expected) in [("v9", "v1", "v9"), ("v1", "v2", "v1")] {
        let error = patch(&publisher, degraded(version, Some(to))).unwrap_err();
        let OverridesError::Invalid(problems) = error else {
            panic!("{error}");
        };
        assert!(problems.to_string().contains(expected), "{problems}");
    }
    assert_eq!(revisions(&publisher), before);
    assert_eq!(publisher.status().active.unwrap().overrides.len(), 1);
}

#[test]
fn release_decides_only_for_its_candidate() {
    let of = |default: &str, candidate: &str, weight: u8| {
        format!(
            "apiVersion: ombre/v1\nservices:\n  - name: shop\n    routes: [{{ name: shop, path: /shop }}]\n    \
             versions: [{{ name: v1, cluster: s1 }}, {{ name: v2, cluster: s2 }}, {{ name: v3, cluster: s3 }}]\n    \
             default: {default}\n    unit: [{{ header: x-user-id }}]\n    rollout: {{ candidate: {candidate}, weight: {weight} }}\n"
        )
    };
    let dir = tempfile::tempdir().unwrap();
    let (_, publisher, _) = start(dir.path());
    publish(&publisher, &of("v1", "v2", 10));
    publisher
        .publish_with_diversions(released("v2", 100.0, false), Default::default(), false)
        .unwrap();
    let all = |cluster: &str| [(cluster.to_owned(), USERS)].into();
    assert_eq!(served(&publisher, "/shop"), all("s2"));
    publish(&publisher, &of("v2", "v3", 0));
    assert_eq!(served(&publisher, "/shop"), all("s2"));
    assert_eq!(shop(&publisher).share, Some(Share::ZERO), "of v3");
    publish(&publisher, &of("v1", "v2", 10));
    assert_eq!(
        served(&publisher, "/shop"),
        all("s2"),
        "the first candidate again"
    );
}

#[test]
fn publishes_above_a_filter_that_is_ahead() {
    let dir = tempfile::tempdir().unwrap();
    let (store, publisher, _) = start(dir.path());
    let far = Revision::new(1 << 50);
    let now = Instant::now();
    publisher.publish_above(Kind::Policy, far, now);
    publish(&publisher, &text("a"));
    publisher.publish_above(Kind::Decisions, far, now);
    let overtaken = revisions(&publisher);
    assert!(overtaken.0 > far && overtaken.1 > overtaken.0);
    publisher.publish_above(Kind::Policy, far, now);
    assert_eq!(revisions(&publisher), overtaken, "once is enough");
    drop((store, publisher));

    let (_, publisher, _) = start(dir.path());
    assert_eq!(revisions(&publisher), overtaken, "also after a restart");
}

#[test]
fn recovery_leaves_numbers_for_later_documents() {
    let dir = tempfile::tempdir().unwrap();
    let (_, publisher, _) = start(dir.path());
    let far = Revision::new((1 << 62) - 1);
    let early = publisher.recover(far).unwrap_err();
    assert!(matches!(early, RecoverError::NoPolicy), "{early}");
    publish(&publisher, &text("a"));
    for above in [1 << 62, u64::MAX] {
        let error = publisher.recover(Revision::new(above)).unwrap_err();
        assert!(matches!(error, RecoverError::TooLarge), "{error}");
    }
    let revision = publisher.recover(far).unwrap();
    assert_eq!(revisions(&publisher).0, revision);
    assert!(revision > far);
    publish(&publisher, &text("b"));
    assert!(revisions(&publisher).0 > revision);
}

#[test]
fn restored_backup_is_published_above_what_envoys_have() {
    let dir = tempfile::tempdir().unwrap();
    let (_, publisher, _) = start(dir.path());
    publish(&publisher, &text("a"));
    let backup = dir.path().join("backup");
    Store::backup(dir.path(), &backup).unwrap();
    publisher.recover(Revision::new(1 << 50)).unwrap();
    let before = revisions(&publisher);
    Store::restore(dir.path(), &backup).unwrap();
    publisher.reload().unwrap();
    assert!(revisions(&publisher).0 > before.1);
}

#[test]
fn what_cannot_be_stored_is_not_published_unless_it_is_urgent() {
    let dir = tempfile::tempdir().unwrap();
    let (store, publisher, _) = start(dir.path());
    publish(&publisher, &text("a"));
    let before = revisions(&publisher);
    let sql = |sql: &str| store.read(|store| store.execute(sql)).unwrap();
    sql("ALTER TABLE meta RENAME TO away");
    let error = patch(&publisher, degraded("v2", Some("v1"))).unwrap_err();
    assert!(matches!(error, OverridesError::Store(_)), "{error}");
    for _ in 0..2 {
        let published = publisher.publish_with_diversions(
            released("v2", 50.0, false),
            Default::default(),
            false,
        );
        assert_eq!(published, None, "also when it is repeated");
    }
    assert_eq!(revisions(&publisher), before);
    assert!(store.error().is_some());
    let urgent =
        publisher.publish_with_diversions(released("v2", 0.0, true), Default::default(), true);
    assert_eq!(urgent, Some(revisions(&publisher).1));
    assert_eq!(
        served(&publisher, "/shop"),
        [("stable".to_owned(), USERS)].into()
    );
    sql("ALTER TABLE away RENAME TO meta");
    let again =
        publisher.publish_with_diversions(released("v2", 0.0, true), Default::default(), false);
    assert_eq!(again, urgent, "stored late, and not published again");
    assert!(store.error().is_none());
    let stored = store.read(|store| store.load()).unwrap().documents.unwrap();
    assert_eq!(stored.decisions, bytes(&publisher, Kind::Decisions));
}

#[test]
fn policy_that_could_not_be_stored_is_stored_with_the_next_decision() {
    let dir = tempfile::tempdir().unwrap();
    let (store, publisher, _) = start(dir.path());
    publish(&publisher, &text("a"));
    let sql = |sql: &str| store.read(|store| store.execute(sql)).unwrap();
    sql("ALTER TABLE meta RENAME TO away");
    publisher.publish_above(Kind::Policy, Revision::new(1 << 50), Instant::now());
    sql("ALTER TABLE away RENAME TO meta");
    publisher.publish_with_diversions(released("v2", 50.0, false), Default::default(), false);
    let stored = store.read(|store| store.load()).unwrap().documents.unwrap();
    let revision = open(&stored.policy).unwrap().revision;
    assert_eq!(revision, revisions(&publisher).0);
}

#[test]
fn rejected_files_are_shown_beside_the_active_policy() {
    let dir = tempfile::tempdir().unwrap();
    let (_, publisher, _) = start(dir.path());
    publish(&publisher, &text("a"));
    let problem = Problem::of_file("policy.yaml", "is not a policy");
    let rejected = RejectedFile {
        path: "policy.yaml".to_owned(),
        problems: Problems::from(problem),
        since: std::time::SystemTime::now(),
        has_last_good: true,
    };
    publisher.set_rejected(vec![rejected]);
    publisher.publish_above(Kind::Policy, Revision::new(1 << 50), Instant::now());
    assert_eq!(
        publisher.status().rejected.len(),
        1,
        "the file has not changed"
    );
    publisher.set_rejected(Vec::new());
    assert!(publisher.status().rejected.is_empty());
}

/// A change by the files, by the release loop or by a person.
#[derive(Clone, Debug)]
enum Step {
    Edited(u8),
    Decided(u8, bool),
    Degraded(bool),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        (0..=100_u8).prop_map(Step::Edited),
        (0..=100_u8, any::<bool>()).prop_map(|(share, degraded)| Step::Decided(share, degraded)),
        any::<bool>().prop_map(Step::Degraded),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    /// Filters that start now, filters that only got the changes, and a restarted controller agree.
    #[test]
    fn documents_always_have_the_newest_decisions(steps in prop::collection::vec(step(), 1..8)) {
        let dir = tempfile::tempdir().unwrap();
        let (_, publisher, _) = start(dir.path());
        let edit = |weight: u8| text("a").replace("weight: 10", &format!("weight: {weight}"));
        publish(&publisher, &edit(10));
        let (mut weight, mut decided, mut by_hand) = (10, None, false);
        for step in steps {
            match step {
                Step::Edited(to) => {
                    weight = to;
                    publish(&publisher, &edit(to));
                }
                Step::Decided(share, degraded) => {
                    decided = Some((share, degraded));
                    publisher.publish_with_diversions(released("v2", share.into(), degraded), Default::default(), false);
                }
                Step::Degraded(on) => {
                    by_hand = on;
                    patch(&publisher, degraded("v2", on.then_some("v1"))).unwrap();
                }
            }
            let (share, degraded) = decided.unwrap_or((weight, false));
            let shop = shop(&publisher);
            prop_assert_eq!(shop.share, Some(Share::percent(share.into()).unwrap()));
            prop_assert_eq!(shop.degraded.contains_key("v2"), degraded || by_hand);
            let decisions = bytes(&publisher, Kind::Decisions);
            let table = ombre_plan::decisions::DecisionTable::decode(open(&decisions).unwrap().body).unwrap();
            let policy = bytes(&publisher, Kind::Policy);
            let (_, inside) = ombre_plan::plan::Plan::decode(open(&policy).unwrap().body).unwrap();
            prop_assert_eq!(inside, table);
        }
    }
}

#[test]
fn health_is_published_without_deriving_the_policy_again() {
    let dir = tempfile::tempdir().unwrap();
    let (_, publisher, _) = start(dir.path());
    publish(
        &publisher,
        &format!("{}    degrade: {{}}\n", text("canary")),
    );
    let compiled = || publisher.status().active.unwrap().compiled;
    let before = compiled();
    let mut record = VersionRecord::default();
    record.asked_keys.push(7);
    let records = [("shop".to_owned(), [("v2".to_owned(), record)].into())];
    publisher
        .publish_health(&before, records.into(), BTreeMap::new())
        .unwrap();

    let after = compiled();
    assert!(Arc::ptr_eq(&before.policy, &after.policy));
    assert_ne!(after.fingerprint, before.fingerprint);
    assert_eq!(
        after.fingerprint,
        before.replanned(&after.slots).fingerprint
    );
}
