//! What the mirror keeps as JSON, for a mesh and for workloads: only the fields that are needed, so that other changes wake
//! nothing.

use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::watch::Sender;

use super::mirror::{Item, Subscription};
use super::object::Object;
use crate::json::{list, text};
use crate::mesh::{Kind, MeshObjects};
use crate::objects::Listing;
use crate::settings::Settings;
use crate::workload::{replica_sets, resources};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Endpoint {
    #[serde(default)]
    conditions: Value,
    #[serde(default)]
    target_ref: Value,
}

impl Item<MeshObjects> for Value {
    fn listing(objects: &mut MeshObjects, kind: Kind) -> &mut Listing<Self> {
        objects.entry(kind).or_default()
    }
}

pub(super) fn routing(kind: Kind, objects: &Sender<MeshObjects>) -> Subscription<'_> {
    Subscription::new(kind, objects, move |object| for_routing(kind, object))
}

pub(super) fn workloads<'a>(
    settings: &'a Settings,
    objects: &'a Sender<MeshObjects>,
) -> impl Iterator<Item = Subscription<'a>> {
    resources::kinds().into_iter().map(move |kind| {
        let read = move |object: &Object| for_workloads(kind, object, settings);
        let mut subscription = Subscription::new(kind, objects, read);
        subscription.selector = resources::selector(kind);
        subscription
    })
}

fn for_routing(kind: Kind, object: &Object) -> Value {
    let metadata = &object.metadata;
    let mut annotations = metadata.annotations.clone().unwrap_or_default();
    annotations.retain(|name, _| {
        ["envoyfilter.istio.io/", "gateway.envoyproxy.io/"]
            .iter()
            .any(|prefix| name.starts_with(prefix))
    });
    let (spec, status, endpoints) = match kind.name {
        "Pod" => Default::default(),
        "EndpointSlice" => (Value::Null, Value::Null, ready_endpoints(object)),
        "EnvoyExtensionPolicy" => (parsed(object.spec()), parsed(object.status()), Vec::new()),
        _ => (parsed(object.spec()), Value::Null, Vec::new()),
    };
    json!({
        "apiVersion": kind.api_version(),
        "kind": kind.name,
        "metadata": {
            "name": metadata.name,
            "namespace": metadata.namespace,
            "labels": metadata.labels,
            "annotations": annotations,
        },
        "spec": spec,
        "status": status,
        "ready": endpoints,
    })
}

fn for_workloads(kind: Kind, object: &Object, settings: &Settings) -> Value {
    if !resources::is_needed(kind, &object.key().namespace, settings) {
        return Value::Null;
    }
    let status = parsed(object.status());
    let is_ready = |it: &Value| text(it, "/type") == "Ready" && text(it, "/status") == "True";
    let is_deleted = object.metadata.deletion_timestamp.is_some();
    if kind == resources::POD && !is_deleted && list(&status, "/conditions").any(is_ready) {
        return Value::Null;
    }
    let mut metadata = object.metadata.clone();
    metadata
        .annotations
        .get_or_insert_default()
        .remove("kubectl.kubernetes.io/last-applied-configuration");
    let spec = match kind {
        resources::POD => Value::Null,
        resources::REPLICA_SET => replica_sets::summary(parsed(object.spec())),
        _ => parsed(object.spec()),
    };
    json!({ "metadata": metadata, "spec": spec, "status": status, "ready": ready_endpoints(object) })
}

fn parsed(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_default()
}

/// The pod of each ready endpoint, or null. Kubernetes takes an endpoint without the condition for ready.
fn ready_endpoints(slice: &Object) -> Vec<Value> {
    let text = slice
        .endpoints
        .as_deref()
        .map_or("[]", |endpoints| endpoints.get());
    let endpoints: Vec<Endpoint> = serde_json::from_str(text).unwrap_or_default();
    let ready = endpoints
        .iter()
        .filter(|endpoint| endpoint.conditions.get("ready") != Some(&json!(false)));
    ready
        .map(|endpoint| endpoint.target_ref.get("name").cloned().unwrap_or_default())
        .collect()
}
