//! Where the rules of a route lead, and why a Release cannot take some of them.

use std::collections::BTreeSet;
use std::num::NonZeroU16;

use anyhow::{Context, ensure};
use ombre_kubernetes::names::ServiceRef;
use serde::Deserialize;
use serde_json::Value;

use crate::catalog::SERVICE;
use crate::manifest::{self, described, is_label};
use crate::route::{Route, RouteKind, twin_value};
use crate::setup::{Port, Setup, http_ports, is_external};

pub(crate) enum Target {
    /// The proxy answers by itself, or the rule is a twin.
    Nothing,
    /// A Release cannot take the rule over: why, and what to change.
    Left(String),
    /// One or two.
    Backends(Vec<Backend>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Backend {
    pub(crate) name: String,
    pub(crate) subset: Option<String>,
    pub(crate) port: Port,
    pub(crate) weight: u32,
}

#[derive(Deserialize)]
#[serde(expecting = "a map with `destination`")]
struct Weighted {
    destination: Destination,
    #[serde(default)]
    weight: u32,
}

#[derive(Deserialize)]
#[serde(expecting = "a map with `host`")]
struct Destination {
    host: String,
    subset: Option<String>,
    port: Option<PortSelector>,
}

#[derive(Deserialize)]
#[serde(expecting = "`port: { number: .. }`")]
struct PortSelector {
    number: NonZeroU16,
}

#[derive(Deserialize)]
#[serde(expecting = "a map with `name` and `port`")]
struct BackendRef {
    group: Option<String>,
    kind: Option<String>,
    namespace: Option<String>,
    name: String,
    port: Option<NonZeroU16>,
    weight: Option<u32>,
}

impl Route {
    /// Where each rule leads.
    pub(crate) fn targets(&self, setup: &Setup<'_>) -> anyhow::Result<Vec<Target>> {
        if self.kind == RouteKind::Service {
            return Ok(vec![self.default_target()]);
        }
        let spec = self.object.get("spec").unwrap_or(&Value::Null);
        let rules = manifest::list::<Value>(spec, "spec", self.kind.rules_field());
        let rules = rules.with_context(|| described(&self.object))?;
        let target = |(index, rule): (usize, &Value)| self.target(rule, &self.place(index), setup);
        rules.iter().enumerate().map(target).collect()
    }

    fn default_target(&self) -> Target {
        let ports = http_ports(&self.object);
        if ports.is_empty() || is_external(&self.object) {
            return Target::Left("it has no HTTP port of its own".to_owned());
        }
        Target::Backends(vec![Backend {
            name: self.name.clone(),
            subset: None,
            port: Port::OfRequest(ports),
            weight: 1,
        }])
    }

    fn target(&self, rule: &Value, place: &str, setup: &Setup<'_>) -> anyhow::Result<Target> {
        ensure!(rule.is_object(), "{place}: write a map");
        if twin_value(rule).is_some() {
            return Ok(Target::Nothing);
        }
        if rule.get("delegate").is_some() {
            let reason = "it delegates, and Istio renames a delegate's rules: move them into this VirtualService";
            return Ok(Target::Left(reason.to_owned()));
        }
        let field = self.kind.backends_field();
        if self.kind != RouteKind::VirtualService {
            let backends: Vec<BackendRef> = manifest::list(rule, place, field)?;
            return Ok(Target::of(
                backends.into_iter().map(|backend| self.referenced(backend)),
            ));
        }
        let mut weighted: Vec<Weighted> = manifest::list(rule, place, field)?;
        if let [only] = weighted.as_mut_slice() {
            only.weight = 1;
        }
        Ok(Target::of(
            weighted
                .into_iter()
                .map(|weighted| self.destination(weighted, setup)),
        ))
    }

    fn destination(&self, weighted: Weighted, setup: &Setup<'_>) -> Result<Backend, String> {
        let (Destination { host, subset, port }, namespace) =
            (weighted.destination, &self.namespace);
        let name = self.service_of(&host, setup.domain).ok_or_else(|| {
            format!("`{host}` is not a Service in the namespace `{namespace}`: route to it in a VirtualService of its namespace, by its short name")
        })?;
        let port = port.map(|port| Port::Fixed(port.number.get()));
        let port = port
            .or_else(|| setup.inferred_port(namespace, name))
            .ok_or_else(|| format!("the Service `{name}` has no HTTP port: name one `http`"))?;
        Ok(Backend {
            name: name.to_owned(),
            subset: subset.filter(|subset| !subset.is_empty()),
            port,
            weight: weighted.weight,
        })
    }

    fn referenced(&self, backend: BackendRef) -> Result<Backend, String> {
        let (name, namespace) = (backend.name, &self.namespace);
        let is_own = backend.group.is_none_or(|group| group.is_empty())
            && backend.kind.is_none_or(|kind| kind == SERVICE.name)
            && backend.namespace.is_none_or(|own| own == *namespace);
        if !is_own {
            return Err(format!(
                "`{name}` is not a Service in the namespace `{namespace}`: route to a Service, in a route of its namespace"
            ));
        }
        let Some(port) = backend.port else {
            return Err(format!("its backend `{name}` has no port: add `port`"));
        };
        Ok(Backend {
            name,
            subset: None,
            port: Port::Fixed(port.get()),
            weight: backend.weight.unwrap_or(1),
        })
    }
}

impl Backend {
    /// Whether it is this Service and subset, on any port.
    pub(crate) fn is(&self, service: &ServiceRef) -> bool {
        self.name == service.name && self.subset == service.subset
    }

    pub(crate) fn is_exactly(&self, service: &ServiceRef) -> bool {
        self.is(service) && self.port.numbers().contains(&service.port)
    }

    /// With its first port.
    pub(crate) fn service(&self) -> ServiceRef {
        ServiceRef {
            name: self.name.clone(),
            port: self.port.numbers().first().copied().unwrap_or_default(),
            subset: self.subset.clone(),
        }
    }
}

impl Target {
    pub(crate) fn backends(&self) -> &[Backend] {
        match self {
            Self::Backends(backends) => backends,
            Self::Nothing | Self::Left(_) => &[],
        }
    }

    /// Of a rule with these backends. An `Err` is the reason why one of them is no version.
    fn of(backends: impl Iterator<Item = Result<Backend, String>>) -> Self {
        let backends = match backends.collect::<Result<Vec<_>, _>>() {
            Ok(backends) => backends,
            Err(reason) => return Self::Left(reason),
        };
        let distinct = BTreeSet::from_iter(backends.iter().map(Backend::service));
        let is_named = |backend: &Backend| {
            is_label(&backend.name) && backend.subset.as_deref().is_none_or(is_label)
        };
        let reason = match backends.len() {
            0 => return Self::Nothing,
            3.. => "it splits over more than two backends: keep two",
            count if distinct.len() < count => "it names one backend twice: merge them",
            _ if backends.iter().all(|backend| backend.weight == 0) => {
                "all of its weights are 0: raise one"
            }
            _ if !backends.iter().all(is_named) => {
                "a backend has no valid name: write lower-case letters, digits and `-`"
            }
            _ => return Self::Backends(backends),
        };
        Self::Left(reason.to_owned())
    }
}
