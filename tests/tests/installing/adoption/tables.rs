//! Envoy configurations with random filter chains and route tables.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::dice::Dice;
use super::filters::{self, Filter, Kind};

pub(super) const CLUSTERS: [&str; 7] = [
    "shop_v1",
    "shop_v2",
    "shop_v3",
    "web-primary",
    "web-canary",
    "images",
    "api",
];
/// The response headers with the route that a request took, and the cluster that it reached.
pub(super) const ROUTE: &str = "x-route";
pub(super) const CLUSTER: &str = "x-cluster";

/// Clusters with their weights. The first one is stable, and the last one is the candidate.
pub(super) type Split = &'static [(&'static str, u64)];

const SPLITS: [Split; 4] = [
    &[("shop_v1", 3), ("shop_v2", 1)],
    &[("shop_v1", 20), ("shop_v2", 80)],
    &[("web-primary", 90), ("web-canary", 10)],
    &[("shop_v1", 50), ("shop_v2", 30), ("shop_v3", 20)],
];

pub(super) struct Tables {
    dice: Dice,
    has_splits: bool,
    /// The routes with weights, by the words with which `init` names them.
    pub(super) splits: BTreeMap<String, Split>,
    /// The filters of each listener.
    pub(super) chains: Vec<Vec<Filter>>,
}

impl Tables {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            dice: Dice::new(seed),
            // `init` leaves many routes to Envoy where weights differ, so half of the tables have none.
            has_splits: seed.is_multiple_of(2),
            splits: BTreeMap::new(),
            chains: Vec::new(),
        }
    }

    pub(super) fn listener(&mut self, name: &str, port: u16) -> Value {
        let chain = filters::chain(&mut self.dice);
        let mut hosts = Vec::new();
        for domains in [
            &["a.example.com", "a.example.com:8443"][..],
            &["*.example.com"],
            &["shop.*"],
            &["*"],
        ] {
            if domains == ["*"] || self.dice.one_in(2) {
                let place = format!("of listener `{name}` (hosts {})", domains.join(", "));
                hosts.push(json!({ "name": domains[0], "domains": domains, "routes": self.routes(&place, &chain) }));
            }
        }
        let mut filters = Vec::from_iter(chain.iter().map(Filter::entry));
        filters.push(json!({ "name": "router", "typed_config": { "@type": "type.googleapis.com/envoy.extensions.filters.http.router.v3.Router" } }));
        self.chains.push(chain);
        json!({ "name": name, "address": address(port), "filter_chains": [{ "filters": [{ "name": "http", "typed_config": {
            "@type": "type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager",
            "stat_prefix": name,
            "normalize_path": self.dice.one_in(2),
            "http_filters": filters,
            "route_config": { "virtual_hosts": hosts },
        } }] }] })
    }

    fn routes(&mut self, place: &str, chain: &[Filter]) -> Vec<Value> {
        let mut routes = Vec::new();
        for left in (0..self.dice.pick(&[1, 3, 5, 7])).rev() {
            let (path, matched) = self.matched(left == 0);
            let name = format!("route {} `{path}` {place}", routes.len() + 1);
            let mut route = json!({ "match": matched, "response_headers_to_add": [
                { "header": { "key": ROUTE, "value": name } },
                { "header": { "key": CLUSTER, "value": "%UPSTREAM_CLUSTER%" } },
            ] });
            let mut has_bucket = false;
            for filter in chain {
                if let Some(config) = filter.per_route().filter(|_| self.dice.one_in(3)) {
                    route["typed_per_filter_config"][&filter.name] = config;
                    has_bucket |= filter.is(Kind::RateLimit);
                }
            }
            let actions: &[u8] = if self.has_splits {
                &[0, 0, 0, 1, 1, 2, 3]
            } else {
                &[0, 0, 0, 0, 0, 3]
            };
            match (self.dice.pick(actions), self.dice.pick(&SPLITS)) {
                (0, _) => route["route"] = json!({ "cluster": self.dice.pick(&CLUSTERS) }),
                (3, _) => route["direct_response"] = json!({ "status": 410 }),
                // Two routes would have two buckets, and deny at random.
                (2, split @ [(stable, most), (candidate, some)]) if !has_bucket => {
                    // `init` names the pair after its second route.
                    let name = format!("route {} `{path}` {place}", routes.len() + 2);
                    route["response_headers_to_add"][0]["header"]["value"] = json!(name);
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

    /// A route's `match`, after the path in it.
    fn matched(&mut self, is_last: bool) -> (&'static str, Value) {
        let (kind, path) = self.dice.pick(&[
            ("prefix", "/api"),
            ("prefix", "/api/"),
            ("prefix", "/api/v2/"),
            ("prefix", "/apis"),
            ("prefix", "/hello."),
            ("path", "/api"),
            ("path", "/api/v2/a"),
            ("path_separated_prefix", "/shop"),
            ("safe_regex", r".*\.png"),
            ("safe_regex", "/(api/v[0-9]+/.*|items)"),
        ]);
        let (kind, path) = if is_last {
            self.dice
                .pick(&[("prefix", "/"), ("prefix", "/"), (kind, path)])
        } else {
            (kind, path)
        };
        let mut matched = json!({ kind: if kind == "safe_regex" { json!({ "regex": path }) } else { json!(path) } });
        match self.dice.pick(&[0, 0, 0, 0, 0, 0, 0, 1, 1, 2, 2, 3]) {
            1 => matched["headers"] = json!([{ "name": "x-beta", "present_match": true }]),
            2 => matched["query_parameters"] = json!([{ "name": "debug", "present_match": true }]),
            3 => {
                matched["headers"] =
                    json!([{ "name": ":method", "string_match": { "exact": "POST" } }]);
            }
            _ => {}
        }
        (path, matched)
    }
}

pub(super) fn address(port: u16) -> Value {
    json!({ "socket_address": { "address": "127.0.0.1", "port_value": port } })
}
