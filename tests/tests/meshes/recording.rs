//! The configurations that the real control planes gave a proxy for the examples, and an Envoy that replays them.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use ombre_tests::{binaries, http};
use serde_json::{Value, json};

use super::generated::fingerprint;

/// The parts of a proxy's configuration, with their place in a dump.
const PARTS: [(&str, &str, &str); 4] = [
    ("listeners", "dynamic_listeners", "/active_state/listener"),
    ("routes", "dynamic_route_configs", "/route_config"),
    ("clusters", "dynamic_active_clusters", "/cluster"),
    ("extensions", "ecds_filters", "/ecds_filter"),
];

/// A recorded configuration.
pub(super) struct Recording(pub(super) Value);

fn path(mesh: &str) -> PathBuf {
    binaries::workspace().join(format!("tests/meshes/recorded/{mesh}.json"))
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Calls `edit` for every object in a value, the outer ones first.
pub(super) fn walk(value: &mut Value, edit: &mut impl FnMut(&mut serde_json::Map<String, Value>)) {
    match value {
        Value::Object(fields) => {
            edit(fields);
            fields.values_mut().for_each(|inner| walk(inner, edit));
        }
        Value::Array(items) => items.iter_mut().for_each(|inner| walk(inner, edit)),
        _ => {}
    }
}

/// What the control plane has sent to the proxy at this admin address.
pub(super) async fn dump(admin: &str) -> Result<Value> {
    let all: Value = http::client()?
        .get(format!("{admin}/config_dump"))
        .send()
        .await?
        .json()
        .await?;
    let parts = PARTS.map(|(name, field, pointer)| {
        let found = list(&all["configs"])
            .iter()
            .flat_map(|config| list(&config[field]));
        let mut found = Vec::from_iter(found.filter_map(|item| item.pointer(pointer)).cloned());
        found.sort_by_key(|item| item["name"].to_string());
        (name, found)
    });
    Ok(Value::from_iter(parts))
}

/// With `OMBRE_BLESS` set, records the proxy that runs the objects in `generated`.
pub(super) async fn keep(mesh: &str, admin: &str, generated: &Path) -> Result<()> {
    if std::env::var_os("OMBRE_BLESS").is_none() {
        return Ok(());
    }
    let mut recorded = dump(admin).await?;
    recorded["objects"] = json!(fingerprint(generated)?);
    walk(&mut recorded, &mut |fields| {
        if let Some(vm) = fields.get_mut("vm_config") {
            vm["code"] = json!({ "local": { "filename": "ombre.wasm" } });
        }
    });
    fs::create_dir_all(path(mesh).parent().context("no directory")?)?;
    Ok(fs::write(path(mesh), format!("{recorded:#}\n"))?)
}

impl Recording {
    /// The one for the objects in `generated`.
    pub(super) fn of(mesh: &str, generated: &Path) -> Result<Self> {
        let recorded: Value = serde_json::from_slice(&fs::read(path(mesh))?)?;
        ensure!(
            recorded["objects"] == fingerprint(generated)?,
            "`init` writes other objects than were recorded: run `make test-kubernetes` with the real control planes and OMBRE_BLESS=1"
        );
        Ok(Self(recorded))
    }

    /// Its listener and clusters as static resources. `port_of` gives the loopback port of a cluster.
    pub(super) fn resources(
        &self,
        traffic: u16,
        dir: &Path,
        port_of: impl Fn(&str) -> Option<u16>,
    ) -> Result<Value> {
        let (mut recorded, wasm, extensions) = (
            self.0.clone(),
            binaries::wasm()?,
            dir.join("extensions.json"),
        );
        let routes = recorded["routes"].take();
        walk(&mut recorded, &mut |fields| {
            if let Some(rds) = fields.remove("rds") {
                let mut found = list(&routes)
                    .iter()
                    .find(|table| table["name"] == rds["route_config_name"])
                    .cloned()
                    .unwrap_or_default();
                found.as_object_mut().map(|table| table.remove("@type"));
                fields.insert("route_config".to_owned(), found);
            }
            if let Some(discovery) = fields.get_mut("config_discovery") {
                discovery["config_source"] =
                    json!({ "path_config_source": { "path": extensions } });
            }
            if let Some(vm) = fields.get_mut("vm_config") {
                vm["code"]["local"]["filename"] = json!(wasm);
            }
            fields.remove("access_log");
        });
        fs::write(
            &extensions,
            json!({ "resources": recorded["extensions"] }).to_string(),
        )?;
        let mut listener = list(&recorded["listeners"])
            .iter()
            .find(|listener| listener["address"]["socket_address"]["port_value"] == 10080)
            .context("no listener")?
            .clone();
        listener["address"] = address(traffic);
        listener
            .as_object_mut()
            .map(|listener| listener.remove("@type"));
        let cluster = |recorded: &Value| {
            let endpoint = recorded["name"].as_str().and_then(&port_of).map(
                |port| json!({ "lb_endpoints": [{ "endpoint": { "address": address(port) } }] }),
            );
            json!({ "name": recorded["name"], "load_assignment": { "cluster_name": recorded["name"], "endpoints": Vec::from_iter(endpoint) } })
        };
        Ok(
            json!({ "listeners": [listener], "clusters": Vec::from_iter(list(&recorded["clusters"]).iter().map(cluster)) }),
        )
    }
}

pub(super) fn address(port: u16) -> Value {
    json!({ "socket_address": { "address": "127.0.0.1", "port_value": port } })
}
