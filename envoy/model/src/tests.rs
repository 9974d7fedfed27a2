//! Whole runs of `ombre init`, from text to text.

mod adopting;
mod api_versions;
mod deriving;
mod extending;
mod maintaining;
mod marking;
mod placing;
mod rescuing;
mod texts;

use std::convert::Infallible;

use ombre_language::load::{SourceFile, load_text};
use serde_json::{Value, json};

use crate::adoption::{Adoption, Existing, Refusal};
use crate::configuration::Configuration;
use crate::installation::Installation;
use crate::model::Model;
use crate::routes::Action;
use crate::text::block;

const PLAIN: &str = include_str!("../../plain.yaml");
const MANAGER: &str = "type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager";

#[derive(Debug)]
struct Written {
    envoy: String,
    policy: String,
    left: String,
    notes: String,
}

#[derive(Clone, Copy)]
enum Command {
    Update,
    Remove,
}

fn installation() -> Installation {
    Installation {
        filter: "/etc/ombre.wasm".to_owned(),
        socket: "/run/delivery.sock".to_owned(),
        secret: "sesame".to_owned(),
    }
}

fn written(mut adoption: Adoption<'_>, policy: &str) -> Written {
    let Ok(bootstrap) = adoption.outputs(|_| Ok::<_, Infallible>(String::new()));
    let found = Written {
        envoy: bootstrap.text,
        policy: adoption.first_policy.unwrap_or(policy.to_owned()),
        left: adoption.left.join("\n"),
        notes: adoption.notes.join("\n"),
    };
    assert!(
        !(found.left.clone() + &found.notes).contains("sesame"),
        "{found:?}"
    );
    found
}

/// Also checks that the policy has no warning, and that a second run changes nothing.
fn adopt_versions(text: &str, versions: &[Vec<String>]) -> Written {
    let configuration = Configuration::parse(text).unwrap();
    let found = written(
        Adoption::first(&configuration, &installation(), versions).unwrap(),
        "",
    );
    assert_eq!(
        load_text(&found.policy).unwrap().warnings,
        [],
        "{}",
        found.policy
    );
    assert_eq!(
        run(Command::Update, &found.envoy, &found.policy)
            .unwrap()
            .envoy,
        found.envoy,
        "a second run"
    );
    found
}

fn adopt(text: &str) -> Written {
    adopt_versions(text, &[])
}

fn run(command: Command, text: &str, policy: &str) -> Result<Written, Refusal> {
    run_after(command, text, policy, None)
}

fn run_after(
    command: Command,
    text: &str,
    policy: &str,
    last_known: Option<&[u8]>,
) -> Result<Written, Refusal> {
    let (configuration, loaded) = (
        Configuration::parse(text).unwrap(),
        load_text(policy).unwrap(),
    );
    let files = [SourceFile {
        name: "policy.yaml".to_owned(),
        text: policy.to_owned(),
    }];
    let existing = Existing::new(&loaded.policy, &files, "last-known", last_known);
    let installation = installation().keeping(&Model::of(&configuration));
    let adoption = match command {
        Command::Update => Adoption::update(&configuration, &installation, &existing),
        Command::Remove => Adoption::remove(&configuration, Some(&existing))?,
    };
    Ok(written(adoption, policy))
}

fn filter(kind: &str, mut config: Value) -> Value {
    config["@type"] = json!(format!(
        "type.googleapis.com/envoy.extensions.filters.http.{kind}.v3.Config"
    ));
    json!({ "name": kind, "typed_config": config })
}

fn manager(filters: &[Value], routes: &Value) -> Value {
    json!({
        "@type": MANAGER,
        "http_filters": ([filters, &[filter("router", json!({}))]].concat()),
        "route_config": { "virtual_hosts": [{ "domains": ["*"], "routes": routes }] },
    })
}

fn chain(manager: &Value) -> Value {
    json!({ "filters": [{ "typed_config": manager }] })
}

/// An Envoy with a listener for each manager, and all clusters that they name. `stats` is its admin interface.
fn envoy_of(spare: &[&str], managers: &[Value]) -> String {
    let admin = json!({ "socket_address": { "address": "127.0.0.1", "port_value": 9901 } });
    let stats = json!({ "name": "stats", "load_assignment": { "endpoints": [{ "lb_endpoints": [{ "endpoint": { "address": admin } }] }] } });
    let all = json!(managers);
    let parts = crate::document::Part::root(&all).descendants();
    let named = parts.iter().filter_map(|part| {
        part.text("cluster")
            .or(part.get("weight").and(part.text("name")))
    });
    let names = std::collections::BTreeSet::from_iter(named.chain(spare.iter().copied()));
    let cluster = |name| {
        if name == "stats" {
            stats.clone()
        } else {
            json!({ "name": name })
        }
    };
    let listener =
        |(at, manager)| json!({ "name": format!("l{at}"), "filter_chains": [chain(manager)] });
    block(
        &json!({ "admin": { "address": admin }, "static_resources": {
        "listeners": Value::from_iter(managers.iter().enumerate().map(listener)),
        "clusters": Value::from_iter(names.into_iter().map(cluster)),
    } }),
    ) + "\n"
}

fn envoy(spare: &[&str], routes: &Value) -> String {
    envoy_of(spare, &[manager(&[], routes)])
}

fn route(prefix: &str, cluster: &str) -> Value {
    json!({ "match": { "prefix": prefix }, "route": { "cluster": cluster } })
}

fn weighted(clusters: &[(&str, u64)]) -> Value {
    let clusters = clusters
        .iter()
        .map(|(name, weight)| json!({ "name": name, "weight": weight }));
    json!({ "match": { "prefix": "/" }, "route": { "weighted_clusters": { "clusters": Value::from_iter(clusters) } } })
}

fn with(mut value: Value, path: &str, inner: Value) -> Value {
    *path
        .split('.')
        .fold(&mut value, |value, key| &mut value[key]) = inner;
    value
}

/// Each route as `KEYS>FALLBACK` if it follows the filter, else as its clusters, with `!` if it disables the filter.
fn routes(text: &str) -> String {
    let configuration = Configuration::parse(text).unwrap();
    let model = Model::of(&configuration);
    let all = model
        .tables
        .iter()
        .flat_map(|table| table.routes().map(move |(_, route)| (table, route)));
    let described = all.map(|(table, route)| {
        let own = Vec::from_iter(route.action.split().into_keys()).join("+");
        match table.specifier_of(route) {
            Some(found) => format!(
                "{}>{}",
                Vec::from_iter(found.keys.iter().map(|key| key.cluster)).join(","),
                found.fallback.unwrap()
            ),
            None if matches!(route.action, Action::Answer) => "answer".to_owned(),
            None => own + if route.is_exempt { "!" } else { "" },
        }
    });
    Vec::from_iter(described).join(" ")
}

/// The names of the filters of every chain.
fn filters(text: &str) -> String {
    let configuration = Configuration::parse(text).unwrap();
    let model = Model::of(&configuration);
    let chains = model.managers.iter().flat_map(|manager| &manager.chains);
    let names = chains.map(|chain| {
        Vec::from_iter(
            chain
                .filters
                .iter()
                .map(|filter| filter.name.rsplit('.').next().unwrap()),
        )
        .join(" ")
    });
    Vec::from_iter(names).join(", ")
}
