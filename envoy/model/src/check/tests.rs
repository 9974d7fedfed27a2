//! Each finding, set up by changing an example.

mod audiences;

use ombre_language::load::load_text;
use serde_json::{Value, json};

use super::{Evidence, Findings, Known, Service, Summary};
use crate::target::Target;

const PUSHING: &str = include_str!("../../../../tests/compat/envoy.yaml");
const NATIVE: &str = include_str!("../../../native.yaml");
const SPECIFIER: &str = include_str!("../../../minimal.yaml");
const NAMES: &str = "use_tag_extracted_name: false";
const SINK: &str = "envoy_grpc: { cluster_name: ombre_controller }";
const OTHER_SINK: &str = "envoy_grpc: { cluster_name: other }";

fn dump(configuration: &str) -> Value {
    let text = configuration.replace("the-example", "replace-this-secret");
    let bootstrap: Value = serde_saphyr::from_str(&text).expect("YAML");
    json!({ "configs": [{ "bootstrap": bootstrap }] })
}

fn check(configuration: &str, known: &Known) -> Findings {
    Findings::of_dump(&dump(configuration), known)
}

/// Asserts that a list has a sentence with `expected`, or is empty if that is.
fn has(found: &[String], expected: &str) {
    let found = found.join("\n");
    assert!(
        found.contains(expected)
            && found.is_empty() == expected.is_empty()
            && !found.contains("sesame"),
        "expected `{expected}`: {found}"
    );
}

fn edited(example: &str, from: &str, to: &str) -> String {
    let example = example.replace("replace-this-secret", "sesame");
    assert!(example.contains(from), "{from}");
    example.replace(from, to)
}

/// A policy that judges this cluster by statistics.
fn judging(cluster: &str) -> Known {
    Known {
        serving: vec![cluster.to_owned()],
        evidence: Evidence::Statistics,
        ..Known::default()
    }
}

/// A service whose default version is the first.
fn service(name: &str, clusters: &[&str]) -> Service {
    let target = Target {
        name: name.to_owned(),
        versions: clusters.iter().map(ToString::to_string).collect(),
        stable: clusters[0].to_owned(),
        ..Target::default()
    };
    Service {
        target,
        ..Service::default()
    }
}

fn shop() -> Service {
    service("shop", &["demo_v1", "demo_v2"])
}

fn policy(services: &[Service]) -> Known {
    Known {
        services: services.to_vec(),
        ..Known::default()
    }
}

/// An Envoy that pushes its statistics, and whose v2 may serve gRPC.
fn pushing(from: &str, to: &str) -> String {
    let http2 = "- name: demo_v2\n      http2_protocol_options: {}\n      type";
    let clusters = "\n  clusters:\n    - { name: healthy }\n    - { name: failing }\n";
    let complete = edited(PUSHING, "\n  clusters:\n", clusters)
        .replace("- name: demo_v2\n      type", http2)
        .replace(
            "pipe: { path: ombre-run",
            "socket_address: { address: ombre-run",
        );
    edited(&complete, from, to)
}

#[test]
fn each_fault_of_the_statistics_is_named() {
    for (from, to, expected) in [
        (SINK, OTHER_SINK, "`ombre init --statistics`"),
        ("grpc_stats.v3", "other.v3", "grpc_stats` after ombre"),
        (NAMES, "", "`use_tag_extracted_name: false`"),
        (NAMES, &format!("{NAMES}\n      prefix: envoy"), "`prefix`"),
        (
            NAMES,
            &format!("{NAMES}\n      max_data_points_per_request: 8"),
            "`max_data_points_per_request`",
        ),
        (
            "v3.Router",
            "v3.Router\n                      dynamic_stats: false",
            "`dynamic_stats: false`",
        ),
    ] {
        let found = check(&pushing(from, to), &judging("demo_v2")).faults;
        has(&found, expected);
        assert_eq!(found.len(), 1, "{expected}: {found:?}");
    }
}

#[test]
fn sound_installations_are_fine() {
    let with = |evidence| Known {
        evidence,
        ..judging("demo_v2")
    };
    let read = Known {
        read: vec!["envoy-1".to_owned()],
        ..judging("demo_v2")
    };
    for (from, to, known) in [
        ("connect_timeout: 1s", "", with(Evidence::Statistics)),
        ("ombre_controller", "releases", with(Evidence::Statistics)),
        ("grpc_service", "grpcService", with(Evidence::Statistics)),
        (SINK, OTHER_SINK, read),
        (SINK, OTHER_SINK, with(Evidence::Nothing)),
        (SINK, OTHER_SINK, with(Evidence::Reports)),
        ("grpc_stats.v3", "other.v3", with(Evidence::Reports)),
        (NAMES, "", with(Evidence::Reports)),
    ] {
        has(&check(&pushing(from, to), &known).faults, "");
    }
}

#[test]
fn module_on_envoy_1_38_needs_statistics() {
    let known = Known {
        evidence: Evidence::Reports,
        ..Known::default()
    };
    for (example, minor, expected) in [
        (NATIVE, 38, true),
        (NATIVE, 39, false),
        (PUSHING, 38, false),
    ] {
        let mut bootstrap: Value = serde_saphyr::from_str(example).expect("YAML");
        bootstrap["node"]["user_agent_build_version"] =
            json!({ "version": { "minor_number": minor } });
        let found = Findings::of_dump(&json!({ "configs": [{ "bootstrap": bootstrap }] }), &known);
        assert_eq!(found.needs_statistics, expected, "1.{minor}");
    }
}

#[test]
fn narrow_sink_filter_is_named_only_where_it_matters() {
    let known = judging("demo_v2");
    let narrow = pushing("(uptime|live)", "uptime");
    has(&check(&narrow, &known).faults, "");
    for (example, expected) in [(pushing("", ""), ""), (narrow, "drops the counters")] {
        let changed = edited(&example, "all_methods: false", "all_methods: true");
        has(&check(&changed, &known).faults, expected);
    }
}

#[test]
fn shadow_needs_the_mirror_policy() {
    let known = Known {
        has_shadow: true,
        ..judging("demo_v2")
    };
    has(
        &check(&pushing("", ""), &known).faults,
        "`request_mirror_policies`",
    );
    let copying = "timeout: 15s, request_mirror_policies: [{ cluster_header: x-ombre-shadow }]";
    has(&check(&pushing("timeout: 15s", copying), &known).faults, "");
}

#[test]
fn each_mistake_is_named_with_or_without_a_policy() {
    for (example, from, to, expected) in [
        (SPECIFIER, "sesame", "sesame", ""),
        (NATIVE, "sesame", "sesame", ""),
        (
            SPECIFIER,
            "sesame",
            "the-example",
            "`secret` of the example",
        ),
        (
            SPECIFIER,
            "- name: ombre_controller",
            "- name: other",
            "`ombre_controller` is missing",
        ),
        (
            SPECIFIER,
            "- x-ombre-route",
            "- other",
            "upstreams get the filter's secret",
        ),
        (
            SPECIFIER,
            "sesame/demo_v2",
            "other/demo_v2",
            "no key for `demo_v2`",
        ),
        (
            SPECIFIER,
            "cluster_specifier_plugin: shop",
            "cluster: demo_v1",
            "no route has ombre's cluster specifier",
        ),
        (
            SPECIFIER,
            r#""secret":"#,
            r#""originals": ["other"], "secret":"#,
            "`originals`",
        ),
        (
            SPECIFIER,
            r#", "secret": "sesame""#,
            "",
            "`secret` does not match",
        ),
        (
            SPECIFIER,
            "        config:",
            "        other:",
            "no listener has the filter",
        ),
        (NATIVE, "id: envoy-1, ", "", "`node.id` is missing"),
        (NATIVE, "ombre_poller", "other", "poller is missing"),
    ] {
        for known in [policy(&[shop()]), Known::default()] {
            has(&check(&edited(example, from, to), &known).faults, expected);
        }
    }
}

#[test]
fn removed_setup_is_the_only_finding() {
    macro_rules! released {
        ($name:literal) => {
            include_str!(concat!("../../../../tests/compat/1063fe3/envoy/", $name))
        };
    }
    for (example, expected) in [
        (released!("twins.yaml"), "routes by twin routes"),
        (released!("envoy.yaml"), "routes by `cluster_header`"),
        (released!("native.yaml"), "routes by `cluster_header`"),
    ] {
        let found = check(example, &policy(&[shop()]));
        has(&found.faults, expected);
        has(&found.faults, "`ombre init --convert` of ombre 0.7.0");
        assert_eq!((found.faults.len(), found.notes.len()), (1, 0));
    }
}

#[test]
fn specifier_is_compared_with_the_policy() {
    let example = edited(
        SPECIFIER,
        "  clusters:\n",
        "  clusters:\n    - name: demo_v3\n",
    );
    let tagged = Service {
        reads_tag: true,
        ..shop()
    };
    for (service, expected) in [
        (
            service("shop", &["demo_v1", "demo_v3"]),
            "no key for `demo_v3`",
        ),
        (
            service("shop", &["demo_v1", "demo_v4"]),
            "`demo_v4`: it serves a version of shop and is missing",
        ),
        (
            service("shop", &["demo_v2", "demo_v1"]),
            "does not lead to `demo_v2`",
        ),
        (tagged, "color source `tag`"),
    ] {
        has(&check(&example, &policy(&[service])).faults, expected);
    }
}

#[test]
fn fallback_of_a_specifier_is_judged_by_its_role() {
    let example = edited(SPECIFIER, "sesame", "sesame");
    let bound = |clusters: &[&str], bind: &str, candidate: Option<&str>| {
        let mut service = service("shop", clusters);
        service.target.bind = vec![bind.to_owned()];
        service.candidate = candidate.map(str::to_owned);
        service
    };
    let swapped = ["demo_v2", "demo_v1"];
    for (service, fault, note) in [
        (
            bound(&["demo_v1", "demo_v2"], "demo_v1", Some("demo_v2")),
            "",
            "",
        ),
        (
            bound(&swapped, "demo_v1", None),
            "",
            "does not lead to `demo_v2`",
        ),
        (
            bound(&["demo_v2"], "demo_v1", None),
            "",
            "They fall back to `demo_v1`",
        ),
        (
            bound(&swapped, "demo_v1", Some("demo_v1")),
            "the candidate of shop",
            "",
        ),
        (
            bound(&swapped, "demo_v2", None),
            "does not lead to `demo_v2`",
            "",
        ),
        (
            bound(&["demo_v2"], "demo_v2", None),
            "not a cluster of shop",
            "still have `demo_v1`, which no version",
        ),
    ] {
        let found = check(&example, &policy(&[service]));
        has(&found.faults, fault);
        has(&found.notes, note);
    }
}

#[test]
fn status_names_foreign_fallbacks_and_uncounted_grpc() {
    let http2 = "- name: demo_v2\n      http2_protocol_options: {}\n      load";
    let example = edited(SPECIFIER, "- name: demo_v2\n      load", http2);
    let summary = Summary::of_dump(&dump(&example));
    for (bind, third, source, expected) in [
        ("demo_v1", "demo_v1", "filter", ""),
        ("demo_v1", "demo_v3", "filter", "cannot reach `demo_v3`"),
        ("demo_v2", "demo_v3", "filter", "fall back to `demo_v1`"),
        (
            "demo_v1",
            "demo_v1",
            "statistics",
            "`demo_v2` speaks HTTP/2",
        ),
    ] {
        let text = format!(
            "apiVersion: ombre/v1
services:
  - name: shop
    bind: [{bind}]
    versions: [{{ name: v2, cluster: demo_v2 }}, {{ name: v3, cluster: {third} }}]
    default: v2
    unit: [mint]
    rollout: {{ candidate: v3, weight: 1 }}
    degrade: {{ evidence: {{ source: {source} }} }}
"
        );
        has(
            &summary.problems(&load_text(&text).unwrap().policy),
            expected,
        );
    }
}

#[test]
fn status_names_only_a_token_that_marked_routes_forward() {
    let mark = "routes:
                        - match: { prefix: /images }
                          route: { cluster: images }
                          typed_per_filter_config: { ombre: { disabled: true, config: { value: unmanaged } } }";
    let marked = edited(SPECIFIER, "routes:", mark);
    for (configuration, header, expected) in [
        (SPECIFIER, "x-pass", ""),
        (&marked, "x-stage-token", ""),
        (&marked, "x-pass", "forward the token in `x-pass`"),
    ] {
        let text = format!(
            "apiVersion: ombre/v1
services:
  - name: shop
    bind: [demo_v1]
    versions: [{{ name: v1, cluster: demo_v1 }}]
    default: v1
    verification: {{ header: {header}, token: sesame-sesame }}
"
        );
        let summary = Summary::of_dump(&dump(configuration));
        has(
            &summary.outdated(&load_text(&text).unwrap().policy),
            expected,
        );
    }
}
