//! Envoy configurations with random route tables.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use xxhash_rust::xxh64::xxh64;

pub(super) const CLUSTERS: [&str; 7] = [
    "shop_v1",
    "shop_v2",
    "shop_v3",
    "web-primary",
    "web-canary",
    "images",
    "api",
];
/// Tells the upstream which route a request took.
pub(super) const ROUTE: &str = "x-route";
const RBAC: &str = "type.googleapis.com/envoy.extensions.filters.http.rbac.v3.RBAC";

/// Clusters with their weights. The last one is the candidate.
pub(super) type Split = &'static [(&'static str, u64)];

const SPLITS: [Split; 4] = [
    &[("shop_v1", 3), ("shop_v2", 1)],
    &[("shop_v1", 20), ("shop_v2", 80)],
    &[("web-primary", 90), ("web-canary", 10)],
    &[("shop_v1", 50), ("shop_v2", 30), ("shop_v3", 20)],
];

pub(super) struct Tables {
    seed: u64,
    drawn: u64,
    /// The routes with weights, by the words with which `init` names them.
    pub(super) splits: BTreeMap<String, Split>,
}

impl Tables {
    pub(super) const fn new(seed: u64) -> Self {
        Self {
            seed,
            drawn: 0,
            splits: BTreeMap::new(),
        }
    }

    fn pick<T: Clone>(&mut self, among: &[T]) -> T {
        self.drawn += 1;
        among[xxh64(&self.drawn.to_le_bytes(), self.seed) as usize % among.len()].clone()
    }

    pub(super) fn listener(&mut self, name: &str, port: u16) -> Value {
        let mut hosts = Vec::new();
        for domains in [
            &["a.example.com", "a.example.com:8443"][..],
            &["*.example.com"],
            &["shop.*"],
            &["*"],
        ] {
            if domains == ["*"] || self.pick(&[true, false]) {
                let place = format!("of listener `{name}` (hosts {})", domains.join(", "));
                hosts.push(json!({ "name": domains[0], "domains": domains, "routes": self.routes(&place) }));
            }
        }
        // Its edit must select no other route, and it puts ombre before the authorization.
        let edits = json!({ "name": "edits", "typed_config": {
            "@type": "type.googleapis.com/envoy.extensions.filters.http.header_mutation.v3.HeaderMutation",
            "mutations": { "request_mutations": [{ "append": { "header": { "key": "x-beta", "value": "yes" } } }] },
        } });
        let mut filters = self.pick(&[vec![], vec![edits]]);
        filters.push(json!({ "name": "rbac", "typed_config": { "@type": RBAC } }));
        filters.push(json!({ "name": "router", "typed_config": { "@type": "type.googleapis.com/envoy.extensions.filters.http.router.v3.Router" } }));
        json!({ "name": name, "address": address(port), "filter_chains": [{ "filters": [{ "name": "http", "typed_config": {
            "@type": "type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager",
            "stat_prefix": name,
            "normalize_path": self.pick(&[true, false]),
            "http_filters": filters,
            "route_config": { "virtual_hosts": hosts },
        } }] }] })
    }

    fn routes(&mut self, place: &str) -> Vec<Value> {
        let mut routes = Vec::new();
        for left in (0..self.pick(&[1, 3, 5, 7])).rev() {
            let (kind, path) = self.pick(&[
                ("prefix", "/api"),
                ("prefix", "/api/"),
                ("prefix", "/api/v2/"),
                ("prefix", "/apis"),
                ("prefix", "/hello."),
                ("path", "/api"),
                ("path", "/api/v2/a"),
                ("path_separated_prefix", "/shop"),
                ("safe_regex", r".*\.png"),
            ]);
            let (kind, path) = if left == 0 {
                self.pick(&[("prefix", "/"), ("prefix", "/"), (kind, path)])
            } else {
                (kind, path)
            };
            let mut matched = json!({ kind: if kind == "safe_regex" { json!({ "regex": path }) } else { json!(path) } });
            match self.pick(&[0, 0, 0, 0, 1, 2]) {
                1 => matched["headers"] = json!([{ "name": "x-beta", "present_match": true }]),
                2 => {
                    matched["query_parameters"] =
                        json!([{ "name": "debug", "present_match": true }])
                }
                _ => {}
            }
            let name = format!("route {} `{path}` {place}", routes.len() + 1);
            let mut route = json!({ "match": matched, "request_headers_to_add": [{ "header": { "key": ROUTE, "value": name } }] });
            if self.pick(&[true, false, false]) {
                let staff = json!({ "permissions": [{ "any": true }], "principals": [{ "header": { "name": "x-staff", "present_match": true } }] });
                route["typed_per_filter_config"] = json!({ "rbac": { "@type": format!("{RBAC}PerRoute"), "rbac": { "rules": { "policies": { "staff": staff } } } } });
            }
            match (self.pick(&[0, 0, 0, 1, 1, 2, 3]), self.pick(&SPLITS)) {
                (0, _) => route["route"] = json!({ "cluster": self.pick(&CLUSTERS) }),
                (3, _) => route["direct_response"] = json!({ "status": 410 }),
                (2, split @ [(stable, most), (candidate, some)]) => {
                    let mut first = route.clone();
                    first["match"]["runtime_fraction"] =
                        json!({ "default_value": { "numerator": some * 100 / (some + most) } });
                    (first["route"], route["route"]) = (
                        json!({ "cluster": candidate }),
                        json!({ "cluster": stable }),
                    );
                    routes.push(first);
                    self.splits.insert(name, split);
                }
                (_, split) => {
                    let clusters = Vec::from_iter(
                        split
                            .iter()
                            .map(|(name, weight)| json!({ "name": name, "weight": weight })),
                    );
                    route["route"] = json!({ "weighted_clusters": { "clusters": clusters } });
                    self.splits.insert(name, split);
                }
            }
            routes.push(route);
        }
        routes
    }
}

pub(super) fn address(port: u16) -> Value {
    json!({ "socket_address": { "address": "127.0.0.1", "port_value": port } })
}
