//! The proxies that serve a route.

use serde_json::Value;

use crate::catalog::{GATEWAY, ISTIO_GATEWAY, SERVICE};
use crate::manifest::{items, text};
use crate::route::{Route, RouteKind};
use crate::setup::Setup;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// The sidecars in the route's namespace.
    Sidecars(String),
    /// The pods of a Gateway of the Gateway API.
    Gateway { namespace: String, name: String },
    /// The pods that an Istio Gateway selects, in any namespace. `None` if that Gateway is not known.
    Selected(Option<Value>),
}

impl Scope {
    pub(crate) fn of(route: &Route, setup: &Setup<'_>) -> Vec<Self> {
        let (own, sidecars) = (route.namespace.as_str(), || {
            Self::Sidecars(route.namespace.clone())
        });
        let named = |gateway: &str| {
            let (namespace, name) = match (gateway.split_once('/'), gateway.split_once('.')) {
                (Some((".", name)), _) => (own, name),
                (Some(parts), _) => parts,
                // The older form is a domain name.
                (None, Some((name, domain))) => (domain.split('.').next().unwrap_or(own), name),
                (None, None) => (own, gateway),
            };
            let found = setup.catalog.find(ISTIO_GATEWAY, namespace, name);
            match gateway {
                "mesh" => sidecars(),
                _ => Self::Selected(
                    found
                        .and_then(|gateway| gateway.pointer("/spec/selector"))
                        .cloned(),
                ),
            }
        };
        let parent = |parent: &Value| match text(parent, "/kind").unwrap_or(GATEWAY.name) {
            kind if kind == SERVICE.name => Some(sidecars()),
            kind if kind == GATEWAY.name => Some(Self::Gateway {
                namespace: text(parent, "/namespace").unwrap_or(own).to_owned(),
                name: text(parent, "/name")?.to_owned(),
            }),
            _ => None,
        };
        match (route.kind, items(&route.object, "/spec/gateways")) {
            (RouteKind::Http | RouteKind::Grpc, _) => items(&route.object, "/spec/parentRefs")
                .iter()
                .filter_map(parent)
                .collect(),
            (RouteKind::Service, _) | (RouteKind::VirtualService, []) => vec![sidecars()],
            (RouteKind::VirtualService, gateways) => gateways
                .iter()
                .filter_map(Value::as_str)
                .map(named)
                .collect(),
        }
    }

    pub(crate) const fn is_sidecars(&self) -> bool {
        matches!(self, Self::Sidecars(_))
    }

    /// For messages.
    pub(crate) fn described(&self) -> String {
        match self {
            Self::Sidecars(namespace) => format!("the sidecars of `{namespace}`"),
            Self::Gateway { namespace, name } => format!("the Gateway `{namespace}/{name}`"),
            Self::Selected(Some(labels)) => format!("the gateway pods with the labels {labels}"),
            Self::Selected(None) => "the ingress gateway".to_owned(),
        }
    }
}
