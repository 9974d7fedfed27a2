//! Each thing that `ombre doctor` names, set up by leaving it out of `envoy/minimal.yaml`.

use serde_json::{Value, json};

use super::configuration::{Known, check};
use super::envoy::{ending, excluded};

const MINIMAL: &str = include_str!("../../../../envoy/minimal.yaml");
const NAMES: &str = "use_tag_extracted_name: false";

/// What an Envoy with this configuration shows.
fn dump(configuration: &str) -> Value {
    let bootstrap: Value = serde_saphyr::from_str(configuration).expect("YAML");
    json!({ "configs": [{ "bootstrap": bootstrap }] })
}

fn known(cluster: &str) -> Known {
    Known {
        serving: vec![cluster.to_owned()],
        ..Known::default()
    }
}

#[test]
fn each_missing_place_is_named() {
    let serving = known("my_service");
    assert_eq!(check(&dump(MINIMAL), &serving), [] as [String; 0]);
    for (place, from, to) in [
        (
            "[1]",
            "node: { id: envoy-1, cluster: ombre }",
            "node: { cluster: ombre }",
        ),
        ("[2]", "root_id: poller", "root_id: other"),
        ("[3]", "normalize_path: true", "normalize_path: false"),
        ("[3]", "DROP_HEADER", "ALLOW"),
        ("[4]", "prefix: x-ombre-,", "prefix: x-other-,"),
        ("[5]", "root_id: worker", "root_id: other"),
        (
            "[6]",
            "cluster_header: x-ombre-cluster",
            "cluster: my_service",
        ),
        ("[7]", "- name: ombre_controller", "- name: other"),
        (
            "[8]",
            "envoy_grpc: { cluster_name: ombre_controller }",
            "envoy_grpc: { cluster_name: other }",
        ),
        (
            "grpc_stats",
            "grpc_stats.v3.FilterConfig",
            "other.v3.FilterConfig",
        ),
        ("`use_tag_extracted_name: false`", NAMES, ""),
        ("`prefix`", NAMES, &format!("{NAMES}\n      prefix: envoy")),
        (
            "`max_data_points_per_request`",
            NAMES,
            &format!("{NAMES}\n      max_data_points_per_request: 8"),
        ),
        (
            "`dynamic_stats: false`",
            "v3.Router",
            "v3.Router\n                      dynamic_stats: false",
        ),
    ] {
        let changed = MINIMAL.replace(from, to);
        assert_ne!(changed, MINIMAL, "{from}");
        let found = check(&dump(&changed), &serving);
        assert!(
            found.iter().any(|text| text.contains(place)),
            "{place}: {found:?}"
        );
        assert_eq!(found.len(), 1, "{place}: {found:?}");
    }
    let found = check(&dump(MINIMAL), &known("another"));
    assert!(
        found.len() == 1 && found[0].contains("default cluster `my_service`"),
        "{found:?}"
    );
}

#[test]
fn sound_installations_are_fine() {
    let sink = (
        "envoy_grpc: { cluster_name: ombre_controller }",
        "envoy_grpc: { cluster_name: other }",
    );
    let with = |change: fn(&mut Known)| {
        let mut known = known("my_service");
        change(&mut known);
        known
    };
    for (name, (from, to), known) in [
        // docs/operations.md, "Several services behind one listener".
        (
            "no default cluster",
            ("key: x-ombre-cluster,", "key: x-other,"),
            with(|_| {}),
        ),
        (
            "its statistics are read",
            sink,
            with(|known| known.read.push("envoy-1".to_owned())),
        ),
        (
            "nothing is judged",
            sink,
            with(|known| known.is_unguarded = true),
        ),
    ] {
        let changed = MINIMAL.replace(from, to);
        assert_ne!(changed, MINIMAL, "{name}");
        assert_eq!(check(&dump(&changed), &known), [] as [String; 0], "{name}");
    }
}

#[test]
fn earlier_sink_filter_is_named_only_where_it_matters() {
    const EARLIER: &str = include_str!("../../../../tests/compat/2144a06/envoy/minimal.yaml");
    let serving = known("my_service");
    assert_eq!(check(&dump(EARLIER), &serving), [] as [String; 0]);
    for (configuration, expected) in [(MINIMAL, 0), (EARLIER, 1)] {
        let changed = configuration.replace("all_methods: false", "all_methods: true");
        let found = check(&dump(&changed), &serving);
        assert_eq!(found.len(), expected, "{found:?}");
        assert!(found.iter().all(|it| it.contains("`regex`")), "{found:?}");
    }
}

#[test]
fn shadow_needs_the_mirror_policy() {
    let mut known = known("my_service");
    known.has_shadow = true;
    let found = check(&dump(MINIMAL), &known);
    assert!(
        found.len() == 1 && found[0].contains("`request_mirror_policies`"),
        "{found:?}"
    );
    let route = "cluster_header: x-ombre-cluster";
    let copying =
        format!("{route}, request_mirror_policies: [{{ cluster_header: x-ombre-shadow }}]");
    let found = check(&dump(&MINIMAL.replace(route, &copying)), &known);
    assert_eq!(found, [] as [String; 0]);
}

#[test]
fn classes_of_statuses_must_add_up() {
    for (classes, expected) in [
        ("2xx: 500", 0),
        ("2xx: 498", 0),
        ("2xx: 350", 1),
        ("200: 500", 1),
    ] {
        let lines = ["completed: 500", classes, "time: P0(1,1)"];
        let text = lines.map(|line| format!("cluster.dns_a.upstream_rq_{line}\n"));
        let found = excluded(&text.concat(), &["dns://a".to_owned()]);
        assert_eq!(found.len(), expected, "{classes}: {found:?}");
    }
}

#[test]
fn excluded_statistics_are_named() {
    let text = "cluster.a.upstream_rq_completed: 0\ncluster.b.upstream_rq_completed: 7\ncluster.b.upstream_rq_5xx: 2\ncluster.c.upstream_rq_completed: 7\ncluster.c.upstream_rq_5xx: 7\n";
    let found = excluded(text, &["a", "b", "c"].map(str::to_owned));
    assert!(
        found.len() == 1 && found[0].contains("`cluster.b` has no statistics upstream_rq_time:"),
        "{found:?}"
    );
}

#[test]
fn ended_certificates_are_named() {
    let certificate = |path: &str, days: &str| json!({ "path": path, "days_until_expiration": days, "expiration_time": "2026-01-01T00:00:00Z" });
    let answer = json!({ "certificates": [
        { "cert_chain": [certificate("own.pem", "0")], "ca_cert": [certificate("ca.pem", "400")] },
        { "cert_chain": [certificate("next.pem", "3")] },
    ] });
    let found = ending(&answer);
    assert_eq!(found.len(), 2, "{found:?}");
    assert!(found[0].contains("`own.pem` has ended"), "{found:?}");
    assert!(found[1].contains("`next.pem` ends in 3 days"), "{found:?}");
}
