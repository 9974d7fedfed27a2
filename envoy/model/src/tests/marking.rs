//! Adopting the routes of two API versions moves no request.

use ombre_language::compile::compile;
use ombre_language::policy::SlotTables;
use ombre_plan::active::ActivePlan;
use ombre_plan::active::Scratch;
use ombre_plan::decisions::DecisionTable;
use ombre_plan::document::{Kind, Revision, seal};
use ombre_plan::headers::HeaderMap;
use ombre_plan::routing::{MARKED_SUFFIX, Routing};
use ombre_plan::targeting::Client;
use ombre_plan::verdict::Verdict;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};

use super::*;
use crate::additions::Additions;
use crate::adoption::Selection;
use crate::api_version::add_to_policy;
use crate::document::parse;
use crate::flags::Flags;

const FLAGS: &str = "{ api-version: ['shop:v2=shop_v2'] }";
const WITH_SLOTS: &str =
    "{ api-version: ['shop:v2=shop_v2'], canary: ['shop=a:1', 'shop:v2=b:1'] }";

type Request = Vec<(&'static str, &'static str)>;

/// A route of the adopted configuration.
#[derive(Debug)]
struct AdoptedRoute {
    matched: Value,
    mark: String,
    /// Where it leads without the filter.
    cluster: String,
    keys: Vec<(String, String)>,
}

impl Client for AdoptedRoute {
    fn address(&self, _: &mut Vec<u8>) {}

    fn metadata(&self, _: &mut Vec<u8>) {}

    fn cluster(&self) -> &[u8] {
        self.cluster.as_bytes()
    }

    fn route_mark(&self, buffer: &mut Vec<u8>) {
        self.mark.as_bytes().clone_into(buffer);
    }
}

impl AdoptedRoute {
    fn all(text: &str) -> Vec<Self> {
        let configuration = Configuration::parse(text).unwrap();
        let model = Model::of(&configuration);
        let table = &model.tables[0];
        let routes = table.routes().map(|(_, route)| {
            let keys = table
                .specifier_of(route)
                .into_iter()
                .flat_map(|it| &it.keys);
            let mark = route.part.text("metadata.filter_metadata.ombre.api");
            Self {
                matched: route.part.value["match"].clone(),
                mark: mark.unwrap_or_default().to_owned(),
                cluster: crate::marks::clusters_of(table, route).collect(),
                keys: keys
                    .map(|it| (it.value.into(), it.cluster.into()))
                    .collect(),
            }
        });
        routes.collect()
    }

    /// The cluster of a request with this `x-ombre-route`.
    fn follow(&self, header: &str) -> &str {
        let key = self.keys.iter().find(|(key, _)| key == header);
        key.map_or(&self.cluster, |(_, cluster)| cluster)
    }

    /// The filter's choice, which a specifier of this route must follow. `None` if the request passes.
    fn decide(&self, plan: &ActivePlan, request: &Request) -> Option<String> {
        let (bytes, mut scratch) = (HeaderMap::encode(request), Scratch::default());
        let (headers, snapshot) = (HeaderMap::new(&bytes), plan.snapshot());
        let verdict = snapshot.decide_for(Routing::Match, headers, self, &mut scratch, || [0; 16]);
        let Verdict::Route(routed) = verdict else {
            assert!(matches!(verdict, Verdict::Pass), "{self:?}");
            return None;
        };
        let (suffix, cluster) = (MARKED_SUFFIX, routed.slot().unwrap_or(routed.version()));
        assert!(routed.has_marked_route() && cluster != "canary", "{self:?}");
        let cluster = if routed.version() == "v2" {
            "shop_v2"
        } else {
            "shop"
        };
        let key = format!("sesame{suffix}/{cluster}");
        assert!(self.keys.iter().any(|(own, _)| *own == key), "{self:?}");
        Some(key)
    }
}

fn adopt_with(flags: &str, text: &str) -> Written {
    let (flags, mut notes): (Flags, _) = (serde_saphyr::from_str(flags).unwrap(), Vec::new());
    let original = Configuration::parse(text).unwrap();
    let additions = Additions::new(&flags, "/run/delivery.sock", None, "");
    let configuration = additions.apply(&original, &mut notes).unwrap();
    let selection = Selection::new(&configuration, &flags, &[], &[]);
    let first = SourceFile {
        name: "policy.yaml".to_owned(),
        text: selection.first_policy(&mut notes).unwrap(),
    };
    let files = add_to_policy(&flags, vec![first], &mut notes).unwrap();
    let loaded = load_text(&files[0].text).unwrap();
    assert_eq!(loaded.warnings, []);
    let existing = Existing::new(&loaded.policy, &files, "last-known", None);
    let mut adoption = Adoption::update(&configuration, &installation(), &existing);
    adoption.complete(&original, &existing);
    written(adoption, &files[0].text)
}

fn plan(policy: &str) -> ActivePlan {
    let (policy, revision) = (load_text(policy).unwrap().policy, Revision::new(2));
    let slots = policy.slots(&SlotTables::default());
    let body = compile(&policy.with_builds(&slots), &slots).encode(&DecisionTable::default());
    let mut plan = ActivePlan::default();
    plan.apply(&seal(Kind::Policy, revision, revision, &body))
        .unwrap();
    plan
}

fn configuration(routes: &Value) -> String {
    let mut config = parse(&envoy(&[], routes)).unwrap();
    let address = json!({ "socket_address": { "address": "127.0.0.1", "port_value": 80 } });
    let hosts = json!([{ "lb_endpoints": [{ "endpoint": { "address": address } }] }]);
    for cluster in config["static_resources"]["clusters"]
        .as_array_mut()
        .unwrap()
    {
        cluster["load_assignment"]["endpoints"] = hosts.clone();
    }
    block(&config) + "\n"
}

fn tables() -> impl Strategy<Value = Vec<Value>> {
    let header = |name| json!([{ "name": name, "string_match": { "contains": "2" } }]);
    let matches = select(vec![
        json!({ "prefix": "/api/" }),
        json!({ "prefix": "/api/v1/" }),
        json!({ "prefix": "/api/v2/" }),
        json!({ "path": "/api/v3/cart" }),
        json!({ "prefix": "/shop.v2.", "grpc": {} }),
        json!({ "safe_regex": { "regex": "/api/v[23]/.*" } }),
        json!({ "prefix": "/", "headers": header("accept") }),
        json!({ "prefix": "/", "headers": header(":authority") }),
        json!({ "prefix": "/", "query_parameters": header("version") }),
    ]);
    let drawn = (matches, select(&["shop", "shop_v2", "images"][..])).prop_map(
        |(matched, cluster)| json!({ "match": matched, "route": { "cluster": cluster } }),
    );
    let last = [route("/v2/", "shop_v2"), route("/", "shop")];
    prop::collection::vec(drawn, 0..6).prop_map(move |routes| [routes, last.to_vec()].concat())
}

fn requests() -> impl Strategy<Value = Request> {
    let paths = select(&["/", "/api/v1/a", "/api/v2/a?version=v1", "/api/v9/a"][..]);
    let accepts = select(&["*/*", "application/vnd.api+v1", "application/vnd.api+v2"][..]);
    let others = vec![
        ("x-api-version", "2"),
        ("x-user-id", "ann"),
        ("x-envoy-traffic-color", "canary"),
    ];
    (paths, accepts, subsequence(others, 0..3)).prop_map(|(path, accept, others)| {
        [
            vec![(":method", "GET"), (":path", path), ("accept", accept)],
            others,
        ]
        .concat()
    })
}

proptest! {
    /// Envoy selects the same route as before, so each request is tried on every route.
    #[test]
    fn every_request_reaches_the_cluster_of_its_route(
        plain in tables(),
        flags in select(&[FLAGS, WITH_SLOTS][..]),
        requests in prop::collection::vec(requests(), 8),
    ) {
        let adopted = adopt_with(flags, &configuration(&json!(plain)));
        let removed = run(Command::Remove, &adopted.envoy, &adopted.policy).unwrap();
        let [routes, removed] = [&adopted.envoy, &removed.envoy].map(|it| AdoptedRoute::all(it));
        let plan = plan(&adopted.policy);
        prop_assert_eq!((routes.len(), removed.len()), (plain.len(), plain.len()));
        for ((was, route), removed) in plain.iter().zip(&routes).zip(&removed) {
            let cluster = was["route"]["cluster"].as_str().unwrap();
            prop_assert!(route.matched == was["match"] && removed.matched == was["match"]);
            prop_assert_eq!((&*removed.cluster, &*removed.mark), (cluster, ""));
            prop_assert_eq!(route.follow(""), cluster, "with a crashed filter");
            for chosen in ["shop", "shop_canary", "shop_v2", "shop_v2_canary"] {
                prop_assert_eq!(route.follow(&format!("sesame/{chosen}")), cluster, "with an older filter");
            }
            for request in &requests {
                let header = route.decide(&plan, request);
                prop_assert_eq!(header.is_some(), cluster != "images", "{:?}", route);
                prop_assert_eq!(route.follow(&header.unwrap_or_default()), cluster);
            }
        }
    }
}

#[test]
#[rustfmt::skip]
fn init_suggests_the_flag_for_each_kind_of_route() {
    let header = |name, value| json!({ "prefix": "/", "headers": [{ "name": name, "string_match": { "exact": value } }] });
    for (matched, cluster, is_suggested) in [
        (json!({ "prefix": "/api/v2/" }), "shop_v2", true),
        (json!({ "prefix": "/shop.v2.", "grpc": {} }), "shop_v2", true),
        (header("x-api-version", "2"), "shop_v2", true),
        (header("x-canary", "true"), "shop_v2", false),
        (json!({ "prefix": "/images/" }), "images", false),
    ] {
        let routes = json!([{ "match": matched, "route": { "cluster": cluster } }, route("/", "shop")]);
        let notes = adopt_with("{ canary: ['shop=a:1'] }", &configuration(&routes)).notes;
        assert_eq!(notes.contains("`--api-version shop:v2=shop_v2`"), is_suggested, "{matched}: {notes}");
    }
}

#[test]
fn canary_may_name_the_cluster_of_an_adopted_version() {
    let table = configuration(&json!([route("/v2/", "shop_v2"), route("/", "shop")]));
    let [by_version, by_cluster] = ["shop:v2", "shop_v2"].map(|name| {
        let flags = format!("{{ api-version: ['shop:v2=shop_v2'], canary: ['{name}=b:1'] }}");
        adopt_with(&flags, &table).policy
    });
    assert_eq!(by_cluster, by_version);
}

#[test]
fn removal_keeps_the_paths_of_an_added_version_and_names_the_rest() {
    let flags = "{ api-version: ['shop:v2=a:1'], canary: ['shop:v2=b:1'] }";
    for (table, expected, note) in [
        (
            json!([route("/api/v2/", "shop"), route("/", "shop")]),
            "shop_v2 shop",
            "only routes with v2 in their path",
        ),
        (json!([route("/", "shop")]), "shop", "no route leads to v2"),
    ] {
        let adopted = adopt_with(flags, &configuration(&table));
        let removed = run(Command::Remove, &adopted.envoy, &adopted.policy).unwrap();
        assert_eq!(routes(&removed.envoy), expected);
        assert!(removed.notes.contains(note), "{}", removed.notes);
    }
}
