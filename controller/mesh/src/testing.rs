//! Runs `init` on texts.

use clap::Parser;
use serde_json::{Value, json};

use crate::args::MeshArgs;
use crate::init::{Outcome, Run, Source};
use crate::manifest::{identity, objects};
use crate::route::PLACEHOLDER_HOST;

pub(crate) const ISTIO: &str = include_str!("../../../tests/meshes/istio.yaml");
pub(crate) const GATEWAY: &str = include_str!("../../../tests/meshes/envoy-gateway.yaml");
pub(crate) const SECRET: &str = "0123456789abcdef";

#[derive(Parser)]
struct Line {
    #[command(flatten)]
    args: MeshArgs,
    #[arg(long)]
    remove: bool,
}

/// `options` begin with the mesh.
pub(crate) fn init(text: impl AsRef<[u8]>, options: &str) -> anyhow::Result<Outcome> {
    let filter = if options.contains("--filter-url") {
        ""
    } else {
        " --filter-url oci://registry.example.com/ombre:1"
    };
    let Line { args, remove } =
        Line::try_parse_from(format!("init --for {options}{filter}").split(' '))?;
    let given = [Source {
        path: "in.yaml".to_owned(),
        file: None,
        bytes: text.as_ref().to_vec(),
    }];
    let run = Run {
        mesh: args.mesh.unwrap(),
        args: &args,
        given: &given,
        earlier: &[],
    };
    if remove {
        run.remove()
    } else {
        run.adopt(SECRET, None)
    }
}

pub(crate) fn written(outcome: &Outcome, kind: &str) -> Vec<Value> {
    let all = outcome.changes.iter().map(|change| change.object.clone());
    all.filter(|object| object["kind"] == kind && object["spec"]["hosts"][0] != PLACEHOLDER_HOST)
        .collect()
}

/// The objects of a text after `init` has run on it.
pub(crate) fn applied(text: &str, options: &str) -> Vec<Value> {
    let (mut all, outcome) = (
        objects(text.as_bytes()).unwrap(),
        init(text, options).unwrap(),
    );
    let changed = Vec::from_iter(outcome.changes.into_iter().map(|change| change.object));
    all.retain(|object| {
        changed
            .iter()
            .chain(&outcome.deleted)
            .all(|other| identity(other) != identity(object))
    });
    all.extend(changed);
    all
}

/// As `kubectl get` prints them.
pub(crate) fn listed(objects: &[Value]) -> String {
    json!({ "apiVersion": "v1", "kind": "List", "items": objects }).to_string()
}

pub(crate) fn virtual_service(rules: &str) -> String {
    format!(
        "{}  http: [{rules}]\n",
        ISTIO.split("  http:").next().unwrap()
    )
}

pub(crate) fn http_route(rules: &str) -> String {
    format!(
        "{}  rules: [{rules}]\n",
        GATEWAY.split("  rules:").next().unwrap()
    )
}

/// A further document with a Service in `shop`.
pub(crate) fn service(name: &str, ports: &str) -> String {
    format!(
        "---\n{{ apiVersion: v1, kind: Service, metadata: {{ name: {name}, namespace: shop }}, spec: {{ ports: [{ports}] }} }}\n"
    )
}
