//! Assignments without a request are those of requests, for random experiments with a past.
#![expect(
    clippy::expect_used,
    clippy::panic,
    reason = "a test that cannot go on must stop"
)]

use std::fmt::Write;

use ombre_language::assign::{assign, assign_list};
use ombre_language::compile::compile;
use ombre_language::load::load_text;
use ombre_language::policy::{Policy, SlotTables};
use ombre_plan::active::ActivePlan;
use ombre_plan::decisions::DecisionTable;
use ombre_plan::document::Revision;

use ombre_plan::headers::HeaderMap;
use ombre_plan::plan::Plan;
use ombre_plan::trace::{Trace, TracedVerdict};
use proptest::collection::vec;
use proptest::prelude::*;

/// The layer of an experiment, its share in percent, and the weight of the first of its two groups.
type Experiment = (u8, u8, u8);

fn policy(experiments: &[Experiment]) -> Policy {
    let mut text = "apiVersion: ombre/v1
services:
  - name: other
    routes: [{ name: other, path: /other }]
    versions: [{ name: v1, cluster: v1 }]
    default: v1
  - name: shop
    routes: [{ name: shop, path: / }]
    versions: [{ name: v1, cluster: v1 }]
    default: v1
    unit: [{ header: id }]
    experiments:
"
    .to_owned();
    for (number, (layer, share, weight)) in experiments.iter().enumerate() {
        let rest = 100 - weight;
        writeln!(text, "      - {{ experiment: e{number}, layer: l{layer}, share: {share}, groups: [{{ name: a, weight: {weight} }}, {{ name: b, weight: {rest} }}] }}")
            .expect("memory");
    }
    match load_text(&text) {
        Ok(loaded) => loaded.policy,
        Err(problems) => panic!("{problems}\n{text}"),
    }
}

/// The labels and slots that a request with this unit gets.
fn by_request(active: &mut ActivePlan, id: &str) -> Vec<(String, Option<u32>)> {
    let request = [(":method", "GET"), (":path", "/"), ("id", id)];
    let request = HeaderMap::encode(&request);
    match Trace::of(active.decide(HeaderMap::new(&request), || [0; 16])).verdict {
        TracedVerdict::Routed(routed) => routed.groups,
        other => panic!("{other:?}"),
    }
}

fn decoded(plan: &Plan) -> (Plan, DecisionTable) {
    Plan::decode(&plan.encode(&DecisionTable::default())).expect("what was encoded")
}

fn experiments() -> impl Strategy<Value = Vec<Experiment>> {
    // Four experiments of 25 % fit in one layer.
    vec((0u8..3, 1u8..=25, 0u8..=100), 1..=4)
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn assignments_are_those_of_requests(
        before in experiments(),
        now in experiments(),
        ids in vec("[a-z0-9@-]{1,20}", 50),
    ) {
        let policy_now = policy(&now);
        let slots = policy_now.slots(&policy(&before).slots(&SlotTables::default()));
        let plan = compile(&policy_now, &slots);
        let (copy, decisions) = decoded(&plan);
        let mut active = ActivePlan::default();
        active.replace(copy, Revision::new(1), decisions);
        let shop = plan.services().iter().find(|service| service.name == "shop").expect("a service");
        for id in &ids {
            let assigned = assign(shop, id.as_bytes()).map(|it| (format!("{}={}", it.experiment, it.group), Some(it.slot)));
            prop_assert_eq!(assigned.collect::<Vec<_>>(), by_request(&mut active, id));
        }
    }
}

#[test]
fn each_id_has_a_line_for_each_of_its_groups() {
    let policy = policy(&[(0, 100, 50), (1, 100, 100)]);
    let plan = compile(&policy, &policy.slots(&SlotTables::default()));
    let shop = plan.services().last().expect("a service");
    let long = "x".repeat(257);
    let ids = format!("alice\r\n\n{long}\nbob");
    let mut out = Vec::new();
    assign_list(shop, ids.as_bytes(), |id, it| it.write_line(id, &mut out)).expect("memory");
    let text = String::from_utf8(out).expect("text");
    let lines: Vec<Vec<&str>> = text
        .lines()
        .map(|line| line.split('\t').collect())
        .collect();
    let ids: Vec<_> = lines.iter().map(|line| (line[0], line[1])).collect();
    assert_eq!(
        ids,
        [
            ("alice", "e0"),
            ("alice", "e1"),
            ("bob", "e0"),
            ("bob", "e1")
        ]
    );
    assert!(
        lines
            .iter()
            .all(|line| line.len() == 4 && line[2].parse::<u32>().is_ok_and(|slot| slot < 100_000))
    );
    assert!(lines.iter().all(|line| line[1] == "e0" || line[3] == "a"));
}
