//! A trace that went through a response header has the explanation that `explain` gives.

#![expect(clippy::panic, reason = "a test that cannot go on must stop")]

use ombre_language::compile::compile;
use ombre_language::explain::{
    Explanation, Question, TraceError, explain, explain_routed, read_trace,
};
use ombre_language::load::{Files, SourceFile, load, load_text};
use ombre_plan::active::ActivePlan;
use ombre_plan::decisions::{DecisionTable, ServiceDecision};
use ombre_plan::document::Revision;
use ombre_plan::headers::HeaderMap;
use ombre_plan::switches::Switches;
use ombre_plan::targeting::KnownClient;
use ombre_plan::trace::TraceWriter;
use ombre_plan::verdict::Verdict;

const POLICY: &str = "
apiVersion: ombre/v1
services:
  - name: shop
    routes: [{ name: api, path: '/api/{version}/{*rest}', rewrite: '/{rest}' }, { name: pages, path: '/shop/{*rest}' }]
    versions: [{ name: v1, cluster: shop_v1, stage: prod }, { name: v2, cluster: shop_v2 }, { name: v3, cluster: shop_v3 }]
    default: v1
    on_unknown: reject
    colors: { canary-v2: v2 }
    unit: [{ header: x-user-id }, { cookie: uid }, mint]
    rollout: { candidate: v2, weight: 50 }
    experiment: { experiment: cart, groups: [{ name: a, weight: 50, features: { cart: true } }, { name: b, weight: 50 }] }
    verification: { token: sesame-sesame }
";

fn active(policy: &str) -> ActivePlan {
    let loaded = load_text(policy).unwrap_or_else(|problems| panic!("{problems}"));
    let plan = compile(&loaded.policy, &loaded.policy.slots(&Default::default()));
    let shop = ServiceDecision {
        degraded: vec![(2, 0)],
        ..ServiceDecision::default()
    };
    let decisions = DecisionTable {
        services: vec![shop],
    };
    let mut active = ActivePlan::new(Switches::default());
    active.replace(plan, Revision::new(1), decisions);
    active
}

/// Decides as the filter does, behind a listener that has set the default cluster.
fn trace(active: &mut ActivePlan, target: &str, headers: &[(&str, &str)]) -> String {
    let mut all = vec![
        (":method", "GET"),
        (":authority", "shop.example.com"),
        (":path", target),
        ("x-forwarded-proto", "https"),
        ("x-ombre-cluster", "shop_v1"),
    ];
    all.extend_from_slice(headers);
    let bytes = HeaderMap::encode(&all);
    let verdict = active.decide(HeaderMap::new(&bytes), || [0; 16]);
    let mut trace = TraceWriter::new(&verdict);
    if let Verdict::Route(mut routed) = verdict {
        routed.write(|edit| trace.header(edit));
    }
    trace.into_text()
}

fn explained(active: &mut ActivePlan, target: &str, headers: &[(&str, &str)]) -> Explanation {
    let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
    let question = Question {
        method: "GET".to_owned(),
        scheme: "https".to_owned(),
        authority: "shop.example.com".to_owned(),
        target: target.to_owned(),
        headers: headers.iter().map(owned).collect(),
    };
    explain(active, &question)
}

/// Target, headers, expected reason.
type Case<'a> = (&'a str, &'a [(&'a str, &'a str)], &'a str);

#[test]
fn trace_reads_as_the_explanation_of_the_request() {
    let mut active = active(POLICY);
    let cases: [Case<'_>; 12] = [
        ("/other", &[], "pass"),
        ("/api/v9/a", &[], "unknown_version"),
        ("/api/v1/a?b=c", &[("x-user-id", "u1")], "path"),
        ("/shop/a?version=v2.0", &[("cookie", "uid=7")], "query"),
        ("/shop/a", &[("x-api-version", "2")], "header"),
        (
            "/shop/a",
            &[("accept", "application/vnd.shop.v2+json")],
            "accept",
        ),
        ("/shop/a", &[("x-api-version", "3")], "header"),
        (
            "/shop/a",
            &[("x-envoy-traffic-color", "canary-v2"), ("baggage", "a=b")],
            "color",
        ),
        (
            "/shop/a?traffic_color=canary-v2",
            &[
                ("x-envoy-traffic-color", "No"),
                ("cookie", "traffic_color=NO"),
            ],
            "color",
        ),
        (
            "/shop/a",
            &[("x-stage", "v2"), ("x-stage-token", "sesame-sesame")],
            "verification",
        ),
        ("/shop/a", &[("x-user-id", "u3")], "default"),
        ("/shop/a", &[("x-user-id", "u2")], "rollout"),
    ];
    for (target, headers, reason) in cases {
        let text = trace(&mut active, target, headers);
        let read = read_trace(&text).expect("a trace");
        assert_eq!(read, explained(&mut active, target, headers), "{target}");
        let decided = read.reason.as_deref().unwrap_or(read.decision);
        assert_eq!(decided, reason, "{target} {headers:?}");
    }
}

#[test]
fn new_visitor_is_explained_without_one_of_them() {
    for (name, policy, summary) in [
        (
            "one version",
            POLICY.replace("weight: 50 }\n", "weight: 0 }\n"),
            "goes to v1",
        ),
        ("two versions", POLICY.to_owned(), "of new visitors"),
    ] {
        let question = Question {
            method: "GET".to_owned(),
            scheme: "https".to_owned(),
            authority: "shop.example.com".to_owned(),
            target: "/shop/a".to_owned(),
            headers: Vec::new(),
        };
        let explained = explain_routed(
            active(&policy).snapshot(),
            &question,
            KnownClient::ANONYMOUS,
            None,
        );
        assert!(
            explained.summary.starts_with(summary),
            "{name}: {explained}"
        );
        assert_eq!(explained.headers, [], "{name}");
        let steps: Vec<&str> = explained.steps.iter().map(|step| step.name).collect();
        assert_eq!(steps, ["route", "color", "version asked", "unit"], "{name}");
        assert!(
            explained.to_string().contains("Envoy generates one"),
            "{name}: {explained}"
        );
    }
}

#[test]
fn headers_that_do_not_fit_are_left_out_and_counted() {
    let mut active = active(POLICY);
    let baggage = format!("a={}", "x".repeat(8000));
    let headers = [
        ("baggage", baggage.as_str()),
        ("x-envoy-traffic-color", "blue"),
    ];
    let text = trace(&mut active, "/shop/a", &headers);
    assert!(text.len() < 1024, "{}", text.len());
    let read = read_trace(&text).expect("a trace");
    let full = explained(&mut active, "/shop/a", &headers);
    let names = |explanation: &Explanation| {
        let names = explanation.headers.iter().map(|(name, _)| name.clone());
        names.collect::<Vec<_>>()
    };
    let without_baggage: Vec<_> = names(&full)
        .into_iter()
        .filter(|name| name != "baggage")
        .collect();
    assert_eq!(names(&read), without_baggage);
    assert!(
        read.to_string()
            .contains("1 of the headers to the upstream did not fit"),
        "{read}"
    );
}

#[test]
fn longest_names_fit_a_trace() {
    let name = |n: usize| format!("{n:0>64}");
    let experiments: String = (0..16)
        .map(|n| {
            format!(
                "      - {{ experiment: '{}', groups: [{{ name: '{}', weight: 100 }}] }}\n",
                name(n),
                name(n)
            )
        })
        .collect();
    let policy = format!(
        "apiVersion: ombre/v1\nservices:\n  - name: '{}'\n    routes: [{{ name: '{}', path: '/{{*rest}}' }}]\n    versions: [{{ name: v999999999.999999999, cluster: '{}' }}]\n    default: v999999999.999999999\n    unit: [{{ header: '{}' }}]\n    experiments:\n{experiments}",
        name(1),
        name(2),
        "c".repeat(256),
        "h".repeat(64),
    );
    let mut active = active(&policy);
    let (header, unit) = ("h".repeat(64), "u".repeat(256));
    let text = trace(&mut active, "/", &[(&header, &unit)]);
    assert!(text.len() <= 7 * 1024, "{}", text.len());
    let read = read_trace(&text).expect("a trace");
    let steps = explained(&mut active, "/", &[(&header, &unit)]).steps;
    assert_eq!(read.steps.get(..steps.len()), Some(steps.as_slice()));
}

#[test]
fn damaged_trace_is_an_error() {
    let text = trace(&mut active(POLICY), "/shop/a", &[]);
    assert!(read_trace(&format!(" {text}\n")).is_ok(), "spaces around");
    for end in 0..text.len() {
        let cut = text.get(..end).expect("ASCII");
        assert_eq!(read_trace(cut), Err(TraceError::Damaged), "cut at {end}");
    }
    assert_eq!(read_trace("route=a;version=b"), Err(TraceError::Damaged));
    let other = format!("Aw{}", text.get(2..).expect("ASCII"));
    assert_eq!(read_trace(&other), Err(TraceError::Format(3)));
}

/// For policies that refer to no files.
struct NoFiles;

impl Files for NoFiles {
    fn read(&self, _: &str, path: &str) -> Result<SourceFile, String> {
        Err(format!("`{path}` is not there"))
    }
}

#[test]
fn second_file_with_debug_is_an_error_that_names_both() {
    let file = |name: &str| SourceFile {
        name: name.to_owned(),
        text: "apiVersion: ombre/v1\ndebug: { token: sesame-sesame }\n".to_owned(),
    };
    let problems = load(&[file("a.yaml"), file("b.yaml")], &NoFiles).expect_err("twice");
    assert_eq!(
        problems.to_string(),
        "b.yaml:2:8: debug: is already given in a.yaml: one token traces the requests of all services"
    );
    assert!(load(&[file("a.yaml")], &NoFiles).is_ok());
}

#[test]
fn explanation_names_groups_and_only_headers_that_are_sent() {
    for headers in [&[("x-user-id", "7")][..], &[]] {
        let text = explained(&mut active(POLICY), "/shop/a", headers).to_string();
        assert!(
            text.contains("\n  group ") && text.contains("x-ombre-group: cart="),
            "{text}"
        );
        for absent in ["cohort", "x-ombre-cluster", "x-ombre-set-cookie"] {
            assert!(!text.contains(absent), "{text}");
        }
    }
}

#[test]
fn response_headers_are_listed_for_the_client() {
    let headers = [
        ("x-ombre-response-sunset", "soon"),
        ("x-ombre-color", "blue"),
    ];
    let explanation = Explanation {
        headers: Vec::from(headers.map(|(name, value)| (name.to_owned(), Some(value.to_owned())))),
        ..Explanation::default()
    };
    assert_eq!(
        explanation.to_string(),
        "\nheaders to the upstream:\n  x-ombre-color: blue\nheaders to the client:\n  sunset: soon\n"
    );
}
