//! What an Envoy shows of its configuration at `/config_dump` of its admin address.

use std::collections::BTreeSet;

use anyhow::Context;
use reqwest::{Client, Url};
use serde_json::Value;

use crate::http_clients::address::admin_endpoint;
use crate::http_clients::body::get;

/// The configuration of thousands of clusters has some MiB.
const SIZE_LIMIT: usize = 256 << 20;
/// Where the filter writes the cluster of a request.
pub(crate) const CLUSTER_HEADER: &str = "x-ombre-cluster";
/// The usual name of the controller's cluster.
pub(crate) const CONTROLLER: &str = "ombre_controller";

/// The parts of a configuration that have to fit the policy.
#[derive(Debug, Default)]
pub(crate) struct ConfigSummary {
    /// Requests go there when Envoy starts without the controller.
    defaults: BTreeSet<String>,
    /// The clusters that may serve gRPC behind a listener that does not count its statuses.
    uncounted: BTreeSet<String>,
}

impl ConfigSummary {
    pub(crate) fn of(dump: &Value) -> Self {
        let mut own = managers(dump);
        own.retain(|manager| default_cluster(manager).is_some());
        let defaults = own.iter().filter_map(|manager| default_cluster(manager));
        Self {
            defaults: defaults.map(str::to_owned).collect(),
            uncounted: match own.into_iter().all(counts_grpc) {
                true => BTreeSet::new(),
                false => http2_clusters(dump),
            },
        }
    }

    /// A sentence for each default cluster that is none of those which serve versions.
    pub(crate) fn unknown_defaults(&self, serving: &[String]) -> Vec<String> {
        let unknown = self
            .defaults
            .iter()
            .filter(|cluster| !serving.is_empty() && !serving.contains(cluster));
        let sentence = |cluster| {
            format!(
                "its default cluster `{cluster}` serves no version of the policy, and gets all requests when Envoy starts without the controller: name that of the stable version (place [4] in `ombre example eight-places`)"
            )
        };
        unknown.map(sentence).collect()
    }

    /// A sentence if failed gRPC calls of one of these clusters would count as good ones.
    pub(crate) fn uncounted_grpc(&self, serving: &[String]) -> Option<String> {
        let cluster = serving
            .iter()
            .find(|cluster| self.uncounted.contains(*cluster))?;
        Some(format!(
            "`{cluster}` speaks HTTP/2, and its statistics count failed gRPC calls as good ones: add the filter `envoy.filters.http.grpc_stats` behind ombre (place [5] in `ombre example eight-places`)"
        ))
    }
}

/// Asks the Envoy with this admin address.
pub(crate) async fn read(client: &Client, admin: &Url) -> anyhow::Result<Value> {
    let url = admin_endpoint(admin, "/config_dump");
    let dump = get(client, url, SIZE_LIMIT).await;
    let dump = dump.context("it does not answer as an Envoy's admin address does")?;
    serde_json::from_slice(&dump).context("its answer is not the configuration of an Envoy")
}

/// Looks at every object in a configuration.
pub(crate) fn visit<'v>(value: &'v Value, look: &mut dyn FnMut(&'v Value)) {
    match value {
        Value::Array(items) => items.iter().for_each(|item| visit(item, look)),
        Value::Object(fields) => {
            look(value);
            fields.values().for_each(|inner| visit(inner, look));
        }
        _ => {}
    }
}

/// The objects in a configuration that are meant.
fn objects(value: &Value, is_meant: impl Fn(&Value) -> bool) -> Vec<&Value> {
    let mut found = Vec::new();
    visit(value, &mut |it| found.extend(is_meant(it).then_some(it)));
    found
}

/// All parts of listeners that handle HTTP.
pub(crate) fn managers(dump: &Value) -> Vec<&Value> {
    objects(dump, |it| is_of_type(it, "HttpConnectionManager"))
}

/// Whether this configures ombre's filter, in any form.
pub(crate) fn is_ombre(value: &Value) -> bool {
    value["root_id"] == "worker"
        || value["filter_name"] == "ombre_worker"
        || entry_settings(value).is_some()
}

/// The settings of a filter that needs no other lines of its listener, if this configures one.
pub(crate) fn entry_settings(value: &Value) -> Option<Value> {
    let parsed =
        |field: &str| serde_json::from_str::<Value>(value.get(field)?.get("value")?.as_str()?).ok();
    let wasm = parsed("configuration")
        .filter(|it| it["cluster"].is_string() && value.to_string().contains("ombre"));
    let module = || {
        parsed("filter_config")
            .filter(|it| it["secret"].is_string() && value["filter_name"] == "ombre_worker")
    };
    wasm.or_else(module)
}

/// Whether it counts the statuses of gRPC calls.
pub(crate) fn counts_grpc(manager: &Value) -> bool {
    any(Some(manager), &|value| {
        is_of_type(value, "grpc_stats.v3.FilterConfig")
    })
}

/// Whether the name of its `@type` ends with this.
pub(crate) fn is_of_type(value: &Value, name: &str) -> bool {
    let kind = value.get("@type").and_then(Value::as_str);
    kind.is_some_and(|kind| kind.ends_with(name))
}

/// Whether some object in it is meant.
pub(crate) fn any(value: Option<&Value>, is_meant: &dyn Fn(&Value) -> bool) -> bool {
    value.is_some_and(|value| !objects(value, is_meant).is_empty())
}

/// The cluster that its early header mutation names.
pub(crate) fn default_cluster(manager: &Value) -> Option<&str> {
    let mutations = manager.get("early_header_mutation_extensions")?;
    let header = objects(mutations, |it| it["key"] == CLUSTER_HEADER).pop()?;
    header.get("value")?.as_str()
}

/// The clusters that Envoy reaches by HTTP/2, which gRPC needs.
fn http2_clusters(dump: &Value) -> BTreeSet<String> {
    let is_http2 = |it: &Value| it.get("http2_protocol_options").is_some();
    let is_meant = |it: &Value| is_of_type(it, ".Cluster") && any(Some(it), &is_http2);
    let name = |cluster: &Value| Some(cluster.get("name")?.as_str()?.to_owned());
    objects(dump, is_meant)
        .into_iter()
        .filter_map(name)
        .collect()
}
