//! The compiled plan agrees with a naive interpreter of the same policy, for random policies and requests.
#![expect(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "a test that cannot go on must stop"
)]

mod audience;
mod interpreter;
mod model;
mod strategy;

use std::collections::BTreeMap;

use ombre_language::compile::compile;
use ombre_language::load::load_text;
use ombre_language::policy::{Policy, SlotTables};
use ombre_plan::active::{ActivePlan, Applied, PlanSnapshot, Scratch};
use ombre_plan::claims;
use ombre_plan::decisions::DecisionTable;
use ombre_plan::document::{Kind, Revision, seal};
use ombre_plan::headers::HeaderMap;
use ombre_plan::routing::Routing;
use ombre_plan::switches::Switches;
use ombre_plan::targeting::KnownClient;
use ombre_plan::verdict::{HeaderEdit, Verdict};
use proptest::collection::vec;
use proptest::prelude::*;
use serde_json::json;

use interpreter::{ENTROPY, Outcome};
use model::{Model, Request};

const REQUESTS: usize = 50;

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn plan_agrees_with_the_interpreter(
        model in strategy::model(),
        requests in vec(strategy::request(), REQUESTS),
        apart in any::<bool>(),
    ) {
        let yaml = model.yaml();
        let (worker, mut scratch) = (worker(&model, &yaml, apart), Scratch::default());
        for (request, aim) in requests {
            let request = request.aimed(&model, aim);
            let expected = interpreter::decide(&model, &request);
            let actual = decide(worker.snapshot(), &mut scratch, &request);
            // A path may be disabled in one reading, and its route in another.
            let is_disabled = |outcome: &Outcome| {
                matches!(outcome, Outcome::Refuse { why: "disabled_path" | "disabled_route", .. })
            };
            if is_disabled(&actual) && is_disabled(&expected) {
                continue;
            }
            prop_assert_eq!(actual, expected, "{:#?}\n{}\n{:?}\n{:?}", request.headers(), yaml, model.decisions(), model.switches);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn rule_that_is_called_hidden_changes_no_version(
        model in strategy::model(),
        requests in vec(strategy::request(), REQUESTS),
    ) {
        let warnings = load_text(&model.yaml()).expect("valid").warnings;
        for warning in warnings.iter().filter(|it| it.message.contains("hidden_rule")) {
            let numbers = warning.path.split(['[', ']']).filter_map(|it| it.parse::<usize>().ok());
            let [service, rule] = numbers.collect::<Vec<_>>()[..] else { panic!("{warning}") };
            let mut without = model.clone();
            without.services[service].rules.remove(rule);
            for (request, aim) in requests.clone() {
                let request = request.aimed(&model, aim);
                let [with, without] = [&model, &without].map(|it| match interpreter::decide(it, &request) {
                    Outcome::Route { cluster, .. } => Some(cluster),
                    Outcome::Pass | Outcome::Refuse { .. } => None,
                });
                prop_assert_eq!(with, without, "{}\n{}", warning, model.yaml());
            }
        }
    }
}

/// Counts what the random requests above reach: without that the test could pass by reaching nothing.
#[test]
fn random_requests_reach_every_kind_of_decision() {
    use proptest::strategy::ValueTree;
    use proptest::test_runner::TestRunner;

    let mut runner = TestRunner::deterministic();
    let mut met: BTreeMap<String, u32> = BTreeMap::new();
    for _ in 0..100 {
        let model = strategy::model()
            .new_tree(&mut runner)
            .expect("a model")
            .current();
        let requests = vec(strategy::request(), REQUESTS);
        for (request, aim) in requests.new_tree(&mut runner).expect("requests").current() {
            let kind = match interpreter::decide(&model, &request.aimed(&model, aim)) {
                Outcome::Pass => "pass".to_owned(),
                Outcome::Refuse { why, status } => format!("{status} {why}"),
                Outcome::Route {
                    decision,
                    groups,
                    minted,
                    ..
                } => {
                    let facts = [
                        ("degraded", decision.contains(";degraded=")),
                        ("one group", !groups.is_empty() && !groups.contains(',')),
                        ("two groups", groups.contains(',')),
                        ("minted", minted.is_some()),
                    ];
                    for (fact, _) in facts.into_iter().filter(|(_, met)| *met) {
                        *met.entry(fact.to_owned()).or_default() += 1;
                    }
                    let reason = decision.split("reason=").nth(1).expect("a reason");
                    reason.split(';').next().expect("its word").to_owned()
                }
            };
            *met.entry(kind).or_default() += 1;
        }
    }
    let all = [
        "pass",
        "404 disabled_path",
        "404 disabled_route",
        "503 frozen_writes",
        "406 unknown_version",
        "404 unknown_version",
        "400 unknown_version",
        "verification",
        "accept",
        "path",
        "header",
        "query",
        "unknown_version",
        "color",
        "rule",
        "experiment",
        "rollout",
        "route_version",
        "default",
        "degraded",
        "one group",
        "two groups",
        "minted",
    ];
    for kind in all {
        assert!(
            met.get(kind).is_some_and(|times| *times >= 5),
            "{kind}: {met:#?}"
        );
    }
}

fn policy(yaml: &str) -> Policy {
    match load_text(yaml) {
        Ok(loaded) => loaded.policy,
        Err(problems) => panic!("{problems}\n{yaml}"),
    }
}

/// A worker with the policy as the controller sends it. The decisions are inside the policy document, or `apart`
/// in a document of their own.
fn worker(model: &Model, yaml: &str, apart: bool) -> ActivePlan {
    let policy = policy(yaml);
    let plan = compile(&policy, &policy.slots(&SlotTables::default()));
    let decisions = model.decisions().table(&policy);
    let (one, two) = (Revision::new(1), Revision::new(2));
    let inside = if apart {
        &DecisionTable::default()
    } else {
        &decisions
    };
    let mut worker = ActivePlan::new(switches(&model.switches));
    let applied = worker.apply(&seal(Kind::Policy, one, one, &plan.encode(inside)));
    assert_eq!(applied, Ok(Applied::Policy(one)));
    if apart {
        let applied = worker.apply(&seal(Kind::Decisions, two, one, &decisions.encode()));
        assert_eq!(applied, Ok(Applied::Decisions(two)));
    }
    worker
}

fn switches(model: &model::Switches) -> Switches {
    let env = |key: &str| match key {
        "ROUTE_VERSION" => model.route_version.map(str::to_owned),
        "ROUTE_FEATURES" => model.features.as_ref().map(|features| features.join(",")),
        "DISABLE_ROUTES" => model.disabled.map(|label| format!("/{label}")),
        _ => None,
    };
    let (switches, warnings) = Switches::resolve(None, env);
    // The filter cannot know at its start that a version will have this name.
    let is_name = model.route_version == Some("blue");
    assert_eq!(warnings.len(), usize::from(is_name), "{warnings:?}");
    switches
}

fn decide(worker: &PlanSnapshot, scratch: &mut Scratch, request: &Request) -> Outcome {
    let sent = request.headers();
    let bytes = HeaderMap::encode(&sent);
    let roles = request.visitor.roles.as_ref();
    let payload = roles.map(|roles| ("payload".to_owned(), json!({ "realm": { "roles": roles } })));
    let client = KnownClient {
        address: request.visitor.address.0.to_owned(),
        metadata: claims::from_json(&payload.into_iter().collect()),
    };
    let (routing, headers) = (Routing::ClusterHeader, HeaderMap::new(&bytes));
    let mut routed = match worker.decide_for(routing, headers, &client, scratch, || ENTROPY) {
        Verdict::Pass => return Outcome::Pass,
        Verdict::Refuse(refusal) => {
            return Outcome::Refuse {
                status: refusal.status,
                why: refusal.reason.name(),
            };
        }
        Verdict::Route(routed) => routed,
    };
    let mut set = BTreeMap::new();
    routed.write(|edit| {
        if let HeaderEdit::Set(name, value) = edit {
            set.insert(name.to_owned(), String::from_utf8_lossy(value).into_owned());
        }
    });
    let mut take = |name: &str| set.remove(name);
    let features = take("x-ombre-features");
    let cookie = take("x-ombre-set-cookie");
    let minted = cookie.and_then(|cookie| {
        Some(
            cookie
                .strip_prefix("ombre_uid=")?
                .split(';')
                .next()?
                .to_owned(),
        )
    });
    Outcome::Route {
        decision: take("x-ombre-decision").unwrap_or_default(),
        cluster: take("x-ombre-cluster").unwrap_or_default(),
        color: take("x-envoy-traffic-color").unwrap_or_else(|| {
            let mut sent = sent
                .iter()
                .filter(|(name, _)| *name == "x-envoy-traffic-color");
            sent.next()
                .map_or_else(String::new, |(_, value)| value.clone())
        }),
        groups: take("x-ombre-group").unwrap_or_default(),
        features: features.map_or_else(BTreeMap::new, |json| {
            serde_json::from_str(&json).expect("a JSON object")
        }),
        minted,
    }
}
