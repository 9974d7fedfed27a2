//! What Envoy Gateway needs beside the routes. One object of each kind takes effect on a Gateway, so ombre's entries go
//! into the platform's own objects where the input has them, and into new ones otherwise.

mod filter_order;
mod proxy;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context;
use ombre_envoy::CONTROLLER;
use ombre_plan::routing::ROUTE_HEADER;
use serde_json::{Value, json};
use url::Url;

use crate::manifest::{Kind, append, items, list_field, text};
pub(crate) use proxy::Delivery;

/// The name of ombre's own objects, and of its entry in a list of plugins.
pub(crate) const NAME: &str = "ombre";
pub(crate) const TOKEN_VARIABLE: &str = "OMBRE_ENVOY_TOKEN";
/// The Secret of the Helm chart.
pub(crate) const TOKEN_SECRET: &str = "ombre-envoy";

const GROUP: &str = "gateway.envoyproxy.io";
const GATEWAY_API: &str = "gateway.networking.k8s.io";
const GATEWAY: Kind = Kind::new(GATEWAY_API, "Gateway");
const CLIENT_TRAFFIC: Kind = Kind::new(GROUP, "ClientTrafficPolicy");
pub(crate) const EXTENSION: Kind = Kind::new(GROUP, "EnvoyExtensionPolicy");

/// The names of Gateways, by their namespace.
pub(crate) type Gateways = BTreeMap<String, BTreeSet<String>>;

/// The objects of the input, and the Gateways that get ombre.
pub(crate) struct Platform<'a> {
    pub(crate) objects: &'a [Value],
    pub(crate) gateways: &'a Gateways,
}

/// The objects of one file, and what the operator must know about them.
#[derive(Default)]
pub(crate) struct Changes {
    pub(crate) objects: Vec<Value>,
    pub(crate) notes: Vec<String>,
}

impl Platform<'_> {
    /// The policies that load the filter. `entry` is asked only if one lacks it.
    pub(crate) fn plugins(
        &self,
        entry: impl Fn() -> anyhow::Result<Value>,
    ) -> anyhow::Result<Changes> {
        self.policies(EXTENSION, |policy| {
            let list = list_field(policy, &["spec", "wasm"]).context("spec.wasm: write a list")?;
            if !list.iter().any(is_ombre) {
                list.push(entry()?);
            }
            Ok(())
        })
    }

    /// The policies that remove the header of twins before a route is selected. Otherwise a client that knows the secret
    /// would start at a twin, past every policy of the original rule.
    pub(crate) fn client_traffic(&self) -> anyhow::Result<Changes> {
        self.policies(CLIENT_TRAFFIC, |policy| {
            let path = ["spec", "headers", "earlyRequestHeaders", "remove"];
            append(policy, &path, json!(ROUTE_HEADER))
                .with_context(|| format!("{}: write a list", path.join(".")))
        })
    }

    /// Edits the policies of the Gateways and their listeners, and adds one for the Gateways that have none.
    fn policies(
        &self,
        kind: Kind,
        edit: impl Fn(&mut Value) -> anyhow::Result<()>,
    ) -> anyhow::Result<Changes> {
        let (mut changes, mut uncovered) = (Changes::default(), self.gateways.clone());
        for policy in self.of_kind(kind) {
            let mut applies = false;
            for (namespace, name) in self.each_gateway() {
                let reach = self.reach(policy, namespace, name);
                applies |= reach.is_some();
                if let (Some(Reach::Gateway), Some(names)) = (reach, uncovered.get_mut(namespace)) {
                    names.remove(name);
                }
            }
            if applies {
                changes.edit(policy, &edit)?;
            }
        }
        for (namespace, names) in uncovered.iter().filter(|(_, names)| !names.is_empty()) {
            let target = |name| json!({ "group": GATEWAY_API, "kind": GATEWAY.name, "name": name });
            let is_taken = self.find(kind, Some(namespace), NAME).is_some();
            let name = match names.first().filter(|_| is_taken) {
                Some(gateway) => format!("{NAME}-{gateway:.240}"),
                None => NAME.to_owned(),
            };
            let mut policy = new_object(kind, namespace, &name);
            *list_field(&mut policy, &["spec", "targetRefs"]).context("spec")? =
                names.iter().map(target).collect();
            edit(&mut policy)?;
            changes.notes.push(format!(
                "{} is new. A Gateway obeys only its oldest {}: if it has one, add that to the input and run `ombre init` again",
                described(&policy),
                kind.name
            ));
            changes.objects.push(policy);
        }
        Ok(changes)
    }

    fn reach(&self, policy: &Value, namespace: &str, gateway: &str) -> Option<Reach> {
        if !is_within(policy, Some(namespace)) {
            return None;
        }
        let known = self.find(GATEWAY, Some(namespace), gateway);
        let has_labels = |selector: &&Value| {
            let wanted = selector.get("matchLabels").and_then(Value::as_object);
            let mut wanted = wanted.into_iter().flatten();
            known.is_none_or(|known| {
                let labels = known.pointer("/metadata/labels");
                wanted.all(|(key, value)| labels.and_then(|labels| labels.get(key)) == Some(value))
            })
        };
        let named = references(policy).filter(|target| text(target, "/name") == Some(gateway));
        let selected = items(policy, "/spec/targetSelectors")
            .iter()
            .filter(has_labels);
        let targets = named.chain(selected);
        let targets = targets.filter(|target| text(target, "/kind") == Some(GATEWAY.name));
        let reach = |target: &Value| {
            target
                .get("sectionName")
                .map_or(Reach::Gateway, |_| Reach::Listener)
        };
        targets.map(reach).max()
    }

    fn each_gateway(&self) -> impl Iterator<Item = (&str, &str)> {
        let all = self.gateways.iter();
        all.flat_map(|(namespace, names)| names.iter().map(move |name| (&**namespace, &**name)))
    }

    fn of_kind(&self, kind: Kind) -> impl Iterator<Item = &Value> {
        self.objects.iter().filter(move |object| kind.is_of(object))
    }

    fn find(&self, kind: Kind, namespace: Option<&str>, name: &str) -> Option<&Value> {
        self.of_kind(kind).find(|object| {
            text(object, "/metadata/name") == Some(name) && is_within(object, namespace)
        })
    }
}

/// How much of a Gateway a policy covers. That of a listener displaces the Gateway's there.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reach {
    Listener,
    Gateway,
}

impl Changes {
    /// Keeps an edited copy of one of the platform's objects, unless the edit changes nothing.
    fn edit(
        &mut self,
        original: &Value,
        edit: impl FnOnce(&mut Value) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let (mut edited, name) = (original.clone(), described(original));
        edit(&mut edited).with_context(|| name.clone())?;
        if edited != *original && !self.objects.contains(&edited) {
            self.notes.push(format!(
                "{name} is yours with ombre's entries: replace the original"
            ));
            self.objects.push(edited);
        }
        Ok(())
    }
}

/// The filter as an entry of an EnvoyExtensionPolicy.
pub(crate) fn plugin_entry(filter: &Url, secret: &str) -> Value {
    let code = match filter.as_str().strip_prefix("oci://") {
        Some(image) => json!({ "type": "Image", "image": { "url": image } }),
        None => json!({ "type": "HTTP", "http": { "url": filter.as_str() } }),
    };
    json!({
        "name": NAME,
        "code": code,
        "failOpen": true,
        "config": { "cluster": CONTROLLER, "secret": secret, "backend_header": true },
        "env": { "hostKeys": [TOKEN_VARIABLE] },
    })
}

/// ombre's entry in an EnvoyExtensionPolicy.
pub(crate) fn entry_of(policy: &Value) -> Option<&Value> {
    items(policy, "/spec/wasm")
        .iter()
        .find(|entry| is_ombre(entry))
}

/// The Gateways that run the filter already.
pub(crate) fn served(objects: &[Value]) -> Gateways {
    let mut gateways = Gateways::new();
    for policy in objects.iter().filter(|object| entry_of(object).is_some()) {
        let targets =
            references(policy).filter(|target| text(target, "/kind") == Some(GATEWAY.name));
        let names = targets.filter_map(|target| text(target, "/name"));
        if let Some(namespace) = text(policy, "/metadata/namespace") {
            for name in names {
                gateways
                    .entry(namespace.to_owned())
                    .or_default()
                    .insert(name.to_owned());
            }
        }
    }
    gateways
}

fn is_ombre(entry: &Value) -> bool {
    text(entry, "/name") == Some(NAME) || text(entry, "/config/cluster") == Some(CONTROLLER)
}

/// What a policy names as its targets, in the current field or the deprecated one.
fn references(policy: &Value) -> impl Iterator<Item = &Value> {
    let listed = items(policy, "/spec/targetRefs").iter();
    listed.chain(policy.pointer("/spec/targetRef"))
}

/// The output of `helm template` has no namespaces.
fn is_within(object: &Value, namespace: Option<&str>) -> bool {
    let both = text(object, "/metadata/namespace").zip(namespace);
    both.is_none_or(|(own, wanted)| own == wanted)
}

fn new_object(kind: Kind, namespace: &str, name: &str) -> Value {
    json!({
        "apiVersion": format!("{GROUP}/v1alpha1"),
        "kind": kind.name,
        "metadata": { "name": name, "namespace": namespace },
    })
}

/// Such as "the EnvoyProxy `edge/internal`".
fn described(object: &Value) -> String {
    let name = ["/metadata/namespace", "/metadata/name"].map(|pointer| text(object, pointer));
    let name = Vec::from_iter(name.into_iter().flatten()).join("/");
    format!("the {} `{name}`", text(object, "/kind").unwrap_or_default())
}
