//! A test of a release diverts the candidate's requests of one unit or route, and no others.
#![expect(
    clippy::expect_used,
    clippy::panic,
    reason = "a test that cannot go on must stop"
)]

use std::collections::BTreeMap;

use ombre_language::compile::compile;
use ombre_language::decisions::{Decisions, ServiceDecisions};
use ombre_language::load::load_text;
use ombre_language::policy::SlotTables;
use ombre_plan::active::ActivePlan;
use ombre_plan::decisions::{DecisionTable, Diverted};
use ombre_plan::document::{Kind, Revision, seal};
use ombre_plan::headers::HeaderMap;
use ombre_plan::outcomes::{Batch, Ending, TallyKind};
use ombre_plan::plan::Plan;
use ombre_plan::verdict::{HeaderEdit, Verdict};

const POLICY: &str = "
apiVersion: ombre/v1
services:
  - name: shop
    routes: [{ name: cart, path: /cart }, { name: login, path: /login }]
    versions: [{ name: v1, cluster: v1 }, { name: v2, cluster: v2 }, { name: v3, cluster: v3 }]
    default: v1
    colors: { canary: v2 }
    unit: [{ header: x-user-id }]
    rules: [{ audience: { header: x-app, is: new }, never: v1, version: v2 }]
    rollout: { candidate: v2, weight: 100 }
    experiment: { experiment: cart, groups: [{ name: a, weight: 50 }, { name: b, weight: 50 }] }
    verification: { token: sesame-sesame }
    degrade: {}
";

/// What the filter does with a request.
struct Served {
    headers: BTreeMap<String, String>,
    groups: Vec<String>,
    counted_as: String,
    unit: u32,
}

fn compiled(shop: ServiceDecisions) -> (Plan, DecisionTable) {
    let policy = load_text(POLICY).expect("valid").policy;
    let services = [("shop".to_owned(), shop)].into();
    let plan = compile(&policy, &policy.slots(&SlotTables::default()));
    (plan, Decisions { services }.table(&policy))
}

fn diverting(requests: Diverted) -> ServiceDecisions {
    ServiceDecisions {
        diversion: Some((requests, "v1".to_owned())),
        ..ServiceDecisions::default()
    }
}

fn serve(shop: ServiceDecisions, path: &str, user: &str, more: &[(&str, &str)]) -> Served {
    let (plan, table) = compiled(shop);
    let (mut active, revision) = (ActivePlan::default(), Revision::new(2));
    let document = seal(Kind::Policy, revision, revision, &plan.encode(&table));
    active.apply(&document).expect("a document");
    let usual = [(":method", "GET"), (":path", path), ("x-user-id", user)];
    let bytes = HeaderMap::encode(&[&usual, more].concat());
    let Verdict::Route(mut routed) = active.decide(HeaderMap::new(&bytes), || [0; 16]) else {
        panic!("{path} is not routed");
    };
    let (mut headers, mut batch) = (BTreeMap::new(), Batch::default());
    routed.write(|edit| {
        if let HeaderEdit::Set(name, value) = edit {
            headers.insert(name.to_owned(), String::from_utf8_lossy(value).into_owned());
        }
    });
    routed
        .counted()
        .expect("counted")
        .count(&mut batch, Ending::Ok, 1);
    let first = |kind| Some((kind, batch.tallies("shop", kind).next()?));
    let counted = first(TallyKind::Requests).or_else(|| first(TallyKind::Diverted));
    let (kind, (version, _, tally)) = counted.expect("a tally");
    let unit = tally.outcomes().find_map(|(outcome, _)| outcome.unit);
    Served {
        headers,
        groups: routed.groups().map(str::to_owned).collect(),
        counted_as: kind.name(version),
        unit: unit.expect("a unit").get(),
    }
}

#[test]
fn only_the_rollouts_requests_are_diverted() {
    let ann = diverting(Diverted::Unit(
        serve(Default::default(), "/cart", "ann", &[]).unit,
    ));
    let login = diverting(Diverted::Route("login".to_owned()));
    let degraded = |version: &str| ServiceDecisions {
        degraded: [(version.to_owned(), "v3".to_owned())].into(),
        ..ann.clone()
    };
    let frozen = ServiceDecisions {
        frozen: [("v1".to_owned(), 5.into())].into(),
        ..ann.clone()
    };
    let staged = [("x-stage", "v2"), ("x-stage-token", "sesame-sesame")];
    for (case, decisions, path, user, headers, expected) in [
        ("the unit", &ann, "/cart", "ann", &[][..], "v1 diverted"),
        ("another unit", &ann, "/cart", "bob", &[], "v2"),
        ("the route", &login, "/login", "bob", &[], "v1 diverted"),
        ("another route", &login, "/cart", "bob", &[], "v2"),
        (
            "asked",
            &ann,
            "/cart",
            "ann",
            &[("x-api-version", "2")],
            "v2",
        ),
        (
            "a color",
            &ann,
            "/cart",
            "ann",
            &[("x-envoy-traffic-color", "canary")],
            "v2",
        ),
        ("verification", &ann, "/cart", "ann", &staged, "v2"),
        (
            "kept from v1",
            &ann,
            "/cart",
            "ann",
            &[("x-app", "new")],
            "v2",
        ),
        ("v1 degraded", &degraded("v1"), "/cart", "ann", &[], "v2"),
        ("v2 degraded", &degraded("v2"), "/cart", "ann", &[], "v3"),
        ("v1 frozen", &frozen, "/cart", "ann", &[], "v2"),
    ] {
        let served = serve(decisions.clone(), path, user, headers);
        assert_eq!(served.counted_as, expected, "{case}");
    }
}

#[test]
fn diverted_answer_is_private_and_keeps_its_group() {
    let usual = serve(ServiceDecisions::default(), "/cart", "ann", &[]);
    let diverted = serve(diverting(Diverted::Unit(usual.unit)), "/cart", "ann", &[]);
    let decision = "route=cart;version=v1;reason=diverted";
    assert_eq!(diverted.headers["x-ombre-decision"], decision);
    assert_eq!(diverted.headers["x-ombre-cluster"], "v1");
    assert_eq!(diverted.headers["x-ombre-cache-control"], "private");
    assert!(!usual.headers.contains_key("x-ombre-cache-control"));
    assert_eq!(
        (diverted.groups.len(), &diverted.groups),
        (1, &usual.groups)
    );
}

#[test]
fn diversions_follow_what_earlier_filters_read() {
    // The names for the verification channel and the remarks are later sections.
    let policy = load_text(
        &POLICY
            .replace("verification:", "#")
            .replace("degrade:", "#"),
    )
    .unwrap()
    .policy;
    let plan = compile(&policy, &policy.slots(&SlotTables::default()));
    let (_, usual) = compiled(ServiceDecisions::default());
    let (_, table) = compiled(diverting(Diverted::Route("login".to_owned())));
    assert!(table.encode().starts_with(&usual.encode()));
    assert!(plan.encode(&table).starts_with(&plan.encode(&usual)));
    assert_eq!(DecisionTable::decode(&table.encode()), Ok(table));
}
