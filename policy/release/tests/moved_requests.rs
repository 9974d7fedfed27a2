//! Which requests a failover moves, beside rules, testers and freezes.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on must stop")]

use std::collections::BTreeMap;

use ombre_language::compile::{compile, follow_health};
use ombre_language::decisions::{Decisions, ServiceDecisions};
use ombre_language::load::load_text;
use ombre_language::policy::{Policy, SlotTables};
use ombre_plan::active::{ActivePlan, Scratch};
use ombre_plan::document::{Kind, Revision, seal};
use ombre_plan::headers::HeaderMap;
use ombre_plan::outcomes::{Ending, Fingerprint, FlowName, Latency, SampledRequest, Traffic};
use ombre_plan::verdict::Verdict;
use ombre_release::duration::Moment;
use ombre_release::health::{Oversight, ServiceHealth, Stage, VersionRecord};

pub(super) const POLICY: &str = "
apiVersion: ombre/v1
services:
  - name: shop
    routes: [{ name: all, path: '/{*rest}' }]
    versions: [{ name: v1, cluster: v1 }, { name: v2, cluster: v2, degrade_to: stable }]
    default: v1
    unit: [{ header: x-user-id }]
    verification: { token: sesame-sesame }
    rules: [{ audience: { header: x-app, is: new }, never: v1, version: v2 }]
    degrade: {}
";

/// The record of a dead v2 whose requests have all moved.
fn degraded(policy: &Policy) -> VersionRecord {
    let mut traffic = Traffic::default();
    for (version, ending) in [("v1", Ending::Ok), ("v2", Ending::ServerError)] {
        let name = FlowName::new("shop", version, 0);
        traffic.count(name, 20);
        for client in (1..=20).map(|user| Fingerprint::new(user << 40)) {
            traffic.sample(
                name,
                SampledRequest::new(client, ending, Latency::new(5000, 800_000)),
            );
        }
    }
    let (_, spec) = policy.health().next().unwrap();
    let mut health = ServiceHealth::new(spec, None, &BTreeMap::new());
    let record = (100..110).find_map(|second| {
        let now = Moment::from_unix_millis(second * 1000);
        health.observe(traffic.of("shop"), now);
        let (record, _) = health.step("v2", &VersionRecord::default(), Oversight::Own, now)?;
        (record.episode()?.stage == Stage::Degraded).then_some(record)
    });
    record.unwrap()
}

fn plan(frozen: Option<&str>) -> ActivePlan {
    let policy = load_text(POLICY).unwrap().policy;
    let mut stored = policy.slots(&SlotTables::default());
    stored.health.insert(
        "shop".to_owned(),
        [("v2".to_owned(), degraded(&policy))].into(),
    );
    let policy = policy.with_builds(&stored);
    let decided = ServiceDecisions {
        frozen: frozen
            .map(|it| (it.to_owned(), 5.into()))
            .into_iter()
            .collect(),
        ..ServiceDecisions::default()
    };
    let services = [("shop".to_owned(), decided)].into();
    let body = compile(&policy, &stored).encode(&Decisions { services }.table(&policy));
    let (mut plan, revision) = (ActivePlan::default(), Revision::new(1));
    plan.apply(&seal(Kind::Policy, revision, revision, &body))
        .unwrap();
    plan
}

#[test]
fn rules_testers_and_freezes_outrank_a_failover() {
    let tester = [("x-stage", "v2"), ("x-stage-token", "sesame-sesame")];
    for (name, frozen, method, headers, expected) in [
        ("any write", None, "POST", &[][..], "v1"),
        (
            "a rule with `never`",
            None,
            "GET",
            &[("x-app", "new")],
            "v2",
        ),
        ("a tester", None, "GET", &tester, "v2"),
        ("a read of a frozen v2", Some("v2"), "GET", &[], "v1"),
        ("a write to it", Some("v2"), "POST", &[], "refused"),
        ("a read while v1 is frozen", Some("v1"), "GET", &[], "v1"),
        ("a write meanwhile", Some("v1"), "POST", &[], "v2"),
    ] {
        let usual = [
            (":method", method),
            (":path", "/cart"),
            ("x-user-id", "7"),
            ("accept", "application/vnd.api+v2"),
        ];
        let bytes = HeaderMap::encode(&[&usual, headers].concat());
        let (plan, mut scratch) = (plan(frozen), Scratch::default());
        let verdict = plan
            .snapshot()
            .decide(HeaderMap::new(&bytes), &mut scratch, || [0; 16]);
        let served = match &verdict {
            Verdict::Route(routed) => routed.version(),
            Verdict::Refuse(_) => "refused",
            Verdict::Pass => "passed",
        };
        assert_eq!(served, expected, "{name}");
    }
}

#[test]
fn failover_is_written_into_the_plan_of_its_service_alone() {
    let (_, shop) = POLICY.split_once("services:\n").unwrap();
    let cart = shop
        .replace("shop", "cart")
        .replace("all, path: '", "cart, path: '/cart");
    let policy = load_text(&[POLICY, &cart].concat()).unwrap().policy;
    let record = degraded(&policy);
    let failing = |services: &[&str]| {
        let mut stored = policy.slots(&SlotTables::default());
        for service in services {
            let records = [("v2".to_owned(), record.clone())];
            stored.health.insert((*service).to_owned(), records.into());
        }
        stored
    };
    let mut plan = compile(&policy, &failing(&[]));
    assert_ne!(plan, compile(&policy, &failing(&["cart"])));
    for (records, changed, expected) in [
        (&["shop", "cart"][..], "cart", &["cart"][..]),
        (&["shop", "cart"], "shop", &["shop", "cart"]),
        (&[], "cart", &["shop"]),
    ] {
        follow_health(&mut plan, &policy, &failing(records), |it| it == changed);
        assert_eq!(plan, compile(&policy, &failing(expected)), "{expected:?}");
    }
}
