//! Follows objects as JSON, for a mesh or for workloads. It keeps only the fields that are needed, so that other changes
//! wake nothing.

use std::sync::Arc;

use futures_util::future::join_all;
use kube::api::{ApiResource, GroupVersionKind};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::watch::Sender;

use super::mirror::{Store, follow};
use super::object::Object;
use crate::mesh::{Kind, MeshObjects};
use crate::names::Key;
use crate::objects::Listing;
use crate::settings::Settings;
use crate::workload::{replica_sets, resources};

/// What the objects are watched for.
#[derive(Clone, Copy)]
pub(super) enum Purpose<'s> {
    Routing,
    Workloads(&'s Settings),
}

struct Part<'o>(&'o Sender<MeshObjects>, Kind, Purpose<'o>);

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Endpoint {
    #[serde(default)]
    conditions: Value,
    #[serde(default)]
    target_ref: Value,
}

pub(super) async fn all(
    client: kube::Client,
    kinds: &[Kind],
    purpose: Purpose<'_>,
    objects: &Sender<MeshObjects>,
) {
    objects.send_replace(
        kinds
            .iter()
            .map(|kind| (*kind, Listing::default()))
            .collect(),
    );
    let watches = kinds
        .iter()
        .map(|kind| follow(&client, resource(*kind), Part(objects, *kind, purpose)));
    join_all(watches).await;
}

pub(super) fn resource(kind: Kind) -> ApiResource {
    ApiResource::from_gvk(&GroupVersionKind::gvk(kind.group, kind.version, kind.name))
}

impl Store for Part<'_> {
    type Item = Value;
    const IS_OPTIONAL: bool = true;

    fn read(&self, object: &Object) -> Value {
        match self.2 {
            Purpose::Routing => for_routing(self.1, object),
            Purpose::Workloads(settings)
                if resources::is_needed(self.1, &object.key().namespace, settings) =>
            {
                for_workloads(self.1, object)
            }
            Purpose::Workloads(_) => Value::Null,
        }
    }

    fn selector(&self) -> &str {
        match self.2 {
            Purpose::Routing => "",
            Purpose::Workloads(_) => resources::selector(self.1),
        }
    }

    fn update(&self, change: impl FnOnce(&mut Listing<Value>) -> bool) {
        self.0
            .send_if_modified(|objects| change(objects.entry(self.1).or_default()));
    }

    fn put(&self, key: Key, item: Option<Value>) {
        self.update(|listing| {
            let Some(items) = &mut listing.items else {
                return false;
            };
            let is_new = items.get(&key).map(Arc::as_ref) != item.as_ref();
            match item {
                Some(item) => items.insert(key, Arc::new(item)),
                None => items.remove(&key),
            };
            is_new
        });
    }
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

fn for_workloads(kind: Kind, object: &Object) -> Value {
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
    json!({ "metadata": metadata, "spec": spec, "status": parsed(object.status()), "ready": ready_endpoints(object) })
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
