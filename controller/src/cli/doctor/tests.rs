//! Each thing that `ombre doctor` names, set up by leaving it out of an example.

use ombre_api::messages::Service;
use serde_json::{Value, json};

use super::configuration::{Known, check};
use super::envoy::{ending, excluded};

const MINIMAL: &str = include_str!("../../../../envoy/eight-places.yaml");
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
        // docs/envoy.md describes this form.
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
    assert!(found[0].contains("`own.pem` has expired"), "{found:?}");
    assert!(
        found[1].contains("`next.pem` expires in 3 days"),
        "{found:?}"
    );
}

/// A policy with one service, whose default version is the first.
fn serving(name: &str, clusters: &[&str], reads_tag: bool) -> Service {
    let service = json!({
        "name": name, "file": "", "versions": [], "traffic": [], "overrides": [],
        "clusters": clusters, "default_cluster": clusters[0], "reads_tag": reads_tag,
    });
    serde_json::from_value(service).expect("a service")
}

#[test]
fn each_mistake_of_a_filter_entry_is_named() {
    let entry =
        include_str!("../../../../envoy/twins.yaml").replace("replace-this-secret", "sesame");
    let found = |configuration: &str, clusters: &[&str], reads_tag| {
        let services = vec![serving("shop", clusters, reads_tag)];
        check(
            &dump(configuration),
            &Known {
                services,
                ..Known::default()
            },
        )
        .join("\n")
    };
    let both = ["demo_v1", "demo_v2"];
    assert_eq!(found(&entry, &both, false), "");
    let last =
        "prefix: /\n                          route:\n                            cluster: demo_v1";
    for (from, to, expected) in [
        ("sesame", "replace-this-secret", "`secret` of the example"),
        (
            "- name: ombre_controller",
            "- name: other",
            "`ombre_controller` is missing",
        ),
        ("- x-ombre-route", "- other", "upstreams get the secret"),
        (
            "exact: sesame/shop/demo_v2",
            "exact: other/shop/demo_v2",
            "another secret",
        ),
        (
            "  cluster: demo_v2",
            "  cluster: demo_v1",
            "has another cluster",
        ),
        ("name: x-ombre-route", "name: other", "no route has twins"),
        (
            r#""secret":"#,
            r#""originals": ["other"], "secret":"#,
            "lacks `demo_v1`",
        ),
        (r#", "secret": "sesame""#, "", "has no `secret`"),
        (
            last,
            &format!("{last}\n{:26}typed_per_filter_config: {{ rbac: {{}} }}", ""),
            "other checks",
        ),
        (
            last,
            &last.replace("cluster: demo_v1", "cluster_header: x-ombre-cluster"),
            "early header mutation",
        ),
    ] {
        let found = found(&entry.replace(from, to), &both, false);
        assert!(
            found.contains(expected) && !found.contains("sesame"),
            "{to}: {found}"
        );
    }
    for (clusters, reads_tag, expected) in [
        (&["demo_v1", "demo_v3"], false, "no twin for `demo_v3`"),
        (&["demo_v2", "demo_v1"], false, "does not lead to `demo_v2`"),
        (&both, true, "color source `tag`"),
    ] {
        let found = found(&entry, clusters, reads_tag);
        assert!(found.contains(expected), "{found}");
    }
}

#[test]
fn default_cluster_is_compared_with_default_versions() {
    let route = "route: { cluster_header: x-ombre-cluster }";
    let two = MINIMAL.replace(route, &format!("{route}\n{:24}- {route}", ""));
    let own = || serving("shop", &["my_service"], false);
    for (name, configuration, services, expected) in [
        ("same", MINIMAL, vec![own()], ""),
        (
            "N9",
            MINIMAL,
            vec![serving("shop", &["new", "my_service"], false)],
            "the default version of shop has `new`",
        ),
        (
            "Q16",
            &two,
            vec![own(), serving("blog", &["blog"], false)],
            "also gets the requests of blog",
        ),
    ] {
        let found = check(
            &dump(configuration),
            &Known {
                services,
                ..Known::default()
            },
        )
        .join("\n");
        assert!(
            found.contains(expected) && found.is_empty() == expected.is_empty(),
            "{name}: {found}"
        );
    }
}

#[test]
fn listener_that_cannot_serve_an_audience_is_named() {
    let entry =
        include_str!("../../../../envoy/twins.yaml").replace("replace-this-secret", "sesame");
    let [filters, router] = ["http_filters:", "- name: envoy.filters.http.router"];
    let jwt = "- { typed_config: { providers: { idp: { payload_in_metadata: payload } } } }";
    let remote = format!("use_remote_address: true\n{:16}{filters}", "");
    let (before, behind) = (
        format!("{filters}\n{:18}{jwt}", ""),
        format!("{jwt}\n{:18}{router}", ""),
    );
    for (name, from, to, [reads_address, reads_claims], expected) in [
        ("neither is read", filters, filters, [false, false], ""),
        (
            "the default",
            filters,
            filters,
            [true, false],
            "clients can choose their address",
        ),
        ("the peer", filters, &remote, [true, false], ""),
        (
            "no JWT filter",
            filters,
            filters,
            [false, true],
            "no `jwt_authn` filter",
        ),
        (
            "behind ombre",
            router,
            &behind,
            [false, true],
            "no `jwt_authn` filter",
        ),
        ("before ombre", filters, &before, [false, true], ""),
    ] {
        let services = vec![Service {
            reads_address,
            reads_claims,
            ..serving("shop", &["demo_v1", "demo_v2"], false)
        }];
        let known = Known {
            services,
            ..Known::default()
        };
        let found = check(&dump(&entry.replace(from, to)), &known).join("\n");
        assert!(
            found.contains(expected) && found.is_empty() == expected.is_empty(),
            "{name}: {found}"
        );
    }
}
