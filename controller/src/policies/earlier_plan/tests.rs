use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use ombre_plan::active::{ActivePlan, ApplyError};

use super::*;
use crate::policies::publish::Publisher;
use crate::testing::policies::{
    BEFORE, USERS, apply_before, as_left_by_the_release_before, publish, released, served_by,
    start, text,
};

/// A filter that has run the policy `text("a")` since before the upgrade, and the controller after it.
fn upgraded(dir: &Path) -> (Arc<Publisher>, ActivePlan) {
    let (store, publisher, _) = start(dir);
    publish(&publisher, &text("a"));
    drop((store, publisher));
    as_left_by_the_release_before(dir);
    let (_, publisher, _) = start(dir);
    let mut filter = ActivePlan::default();
    let earlier = publisher.documents().earlier().unwrap();
    assert_eq!(earlier.format, BEFORE);
    apply_before(&mut filter, &earlier.policy.bytes).unwrap();
    (publisher, filter)
}

/// Where the filter sends its users, after it got the newest decisions.
fn served(publisher: &Publisher, filter: &mut ActivePlan) -> BTreeMap<String, usize> {
    let earlier = publisher.documents().earlier().unwrap();
    apply_before(filter, &earlier.decisions.bytes).unwrap();
    let newest = publisher.documents().revision(Kind::Decisions);
    assert_eq!(
        Some(filter.decisions_revision()),
        newest,
        "counts as the newest"
    );
    served_by(filter, "/shop")
}

#[test]
fn decisions_reach_filters_of_the_release_before() {
    let dir = tempfile::tempdir().unwrap();
    let (publisher, mut filter) = upgraded(dir.path());
    let users = served(&publisher, &mut filter);
    assert!((20..=80).contains(&users["a"]), "a tenth: {users:?}");

    // The policy has another service before this one, and v2 another number.
    let edited = text("b").replace("services:\n", "services:\n  - name: first\n    routes: [{ name: one, path: /one }]\n    versions: [{ name: v9, cluster: stable }]\n    default: v9\n");
    let edited = edited.replace(
        "      - { name: v1,",
        "      - { name: v0, cluster: stable }\n      - { name: v1,",
    );
    publish(&publisher, &edited);
    publisher.publish_with_diversions(released("v2", 100.0, false), Default::default(), false);
    assert_eq!(
        served(&publisher, &mut filter),
        [("a".to_owned(), USERS)].into()
    );
    publisher.publish_with_diversions(released("v2", 0.0, true), Default::default(), false);
    let stable: BTreeMap<_, _> = [("stable".to_owned(), USERS)].into();
    assert_eq!(served(&publisher, &mut filter), stable);
    drop(publisher);

    let (_, publisher, _) = start(dir.path());
    publisher.publish_with_diversions(released("v2", 100.0, false), Default::default(), false);
    let users = served(&publisher, &mut filter);
    assert_eq!(users, [("a".to_owned(), USERS)].into(), "after a restart");
}

/// The state of the release before was restored from an old backup: its filters have a newer policy.
#[test]
fn policy_of_the_release_before_is_published_above_its_filters() {
    let dir = tempfile::tempdir().unwrap();
    let (publisher, mut filter) = upgraded(dir.path());
    let now = publisher.documents().revision(Kind::Policy).unwrap();
    let ahead = Revision::new(now.get() + 10);
    publisher.publish_earlier_above(ahead, Instant::now());
    let earlier = publisher.documents().earlier().unwrap();
    assert!(earlier.policy.revision > ahead);
    let refused = apply_before(&mut filter, &earlier.decisions.bytes);
    assert!(matches!(refused, Err(ApplyError::OtherPolicy { .. })));
    apply_before(&mut filter, &earlier.policy.bytes).unwrap();
    apply_before(&mut filter, &earlier.decisions.bytes).unwrap();
}

#[test]
fn documents_of_this_release_need_no_second_form() {
    let dir = tempfile::tempdir().unwrap();
    let (store, publisher, _) = start(dir.path());
    publish(&publisher, &text("a"));
    drop((store, publisher));
    let (_, publisher, _) = start(dir.path());
    assert!(publisher.documents().earlier().is_none());
}
