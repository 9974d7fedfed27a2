//! The kinds of objects that routing depends on, and an index of them.

use std::collections::BTreeMap;

use ombre_kubernetes::mesh::Kind;
use ombre_kubernetes::names::GROUP;
use serde_json::Value;

use crate::manifest::identity;

const ISTIO: &str = "networking.istio.io";
const GATEWAY_API: &str = "gateway.networking.k8s.io";
const ENVOY_GATEWAY: &str = "gateway.envoyproxy.io";

pub(crate) const RELEASE: Kind = Kind::new(GROUP, "v1", "Release");
pub(crate) const NAMESPACE: Kind = Kind::new("", "v1", "Namespace");
pub(crate) const SERVICE: Kind = Kind::new("", "v1", "Service");
pub(crate) const POD: Kind = Kind::new("", "v1", "Pod");
pub(crate) const ENDPOINT_SLICE: Kind = Kind::new("discovery.k8s.io", "v1", "EndpointSlice");
pub(crate) const GATEWAY_CLASS: Kind = Kind::new(GATEWAY_API, "v1", "GatewayClass");
pub(crate) const GATEWAY: Kind = Kind::new(GATEWAY_API, "v1", "Gateway");
pub(crate) const HTTP_ROUTE: Kind = Kind::new(GATEWAY_API, "v1", "HTTPRoute");
pub(crate) const GRPC_ROUTE: Kind = Kind::new(GATEWAY_API, "v1", "GRPCRoute");
pub(crate) const VIRTUAL_SERVICE: Kind = Kind::new(ISTIO, "v1", "VirtualService");
pub(crate) const DESTINATION_RULE: Kind = Kind::new(ISTIO, "v1", "DestinationRule");
pub(crate) const ISTIO_GATEWAY: Kind = Kind::new(ISTIO, "v1", "Gateway");
pub(crate) const ENVOY_FILTER: Kind = Kind::new(ISTIO, "v1alpha3", "EnvoyFilter");
pub(crate) const WASM_PLUGIN: Kind = Kind::new("extensions.istio.io", "v1alpha1", "WasmPlugin");
pub(crate) const ENVOY_PROXY: Kind = Kind::new(ENVOY_GATEWAY, "v1alpha1", "EnvoyProxy");
pub(crate) const CLIENT_TRAFFIC: Kind = Kind::new(ENVOY_GATEWAY, "v1alpha1", "ClientTrafficPolicy");
pub(crate) const EXTENSION: Kind = Kind::new(ENVOY_GATEWAY, "v1alpha1", "EnvoyExtensionPolicy");

type ByName<'a> = BTreeMap<(&'a str, &'a str), &'a Value>;

/// Objects by group and kind, and then by namespace and name. An object without a namespace, as in the output of
/// `helm template`, is in every namespace.
#[derive(Default)]
pub(crate) struct Catalog<'a>(BTreeMap<(&'a str, &'a str), ByName<'a>>);

impl<'a> FromIterator<&'a Value> for Catalog<'a> {
    /// Of two copies of an object, the first one counts.
    fn from_iter<I: IntoIterator<Item = &'a Value>>(objects: I) -> Self {
        let mut catalog = Self::default();
        for object in objects {
            let [group, kind, namespace, name] = identity(object);
            let of_kind = catalog.0.entry((group, kind)).or_default();
            of_kind.entry((namespace, name)).or_insert(object);
        }
        catalog
    }
}

impl<'a> Catalog<'a> {
    pub(crate) fn all(&self, kind: Kind) -> impl Iterator<Item = &'a Value> {
        self.of_kind(kind)
            .into_iter()
            .flat_map(|all| all.values().copied())
    }

    pub(crate) fn within(&self, kind: Kind, namespace: &str) -> Vec<&'a Value> {
        let of = |wanted| {
            let from = self
                .of_kind(kind)
                .into_iter()
                .flat_map(move |all| all.range((wanted, "")..));
            from.take_while(move |((own, _), _)| *own == wanted)
                .map(|(_, object)| *object)
        };
        of(namespace).chain(of("")).collect()
    }

    pub(crate) fn find(&self, kind: Kind, namespace: &str, name: &str) -> Option<&'a Value> {
        let all: &BTreeMap<(&str, &str), &'a Value> = self.of_kind(kind)?;
        all.get(&(namespace, name))
            .or_else(|| all.get(&("", name)))
            .copied()
    }

    /// The objects with this name, in any namespace.
    pub(crate) fn named(&self, kind: Kind, name: &str) -> Vec<&'a Value> {
        let all = self.of_kind(kind).into_iter().flatten();
        all.filter(|((_, own), _)| *own == name)
            .map(|(_, object)| *object)
            .collect()
    }

    fn of_kind(&self, kind: Kind) -> Option<&ByName<'a>> {
        self.0.get(&(kind.group, kind.name))
    }
}
