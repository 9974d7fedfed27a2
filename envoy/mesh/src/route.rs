//! What a VirtualService and an HTTPRoute have in common: rules that match paths and lead to Services.

use std::collections::BTreeSet;

use anyhow::{Context, bail, ensure};
use ombre_kubernetes::names::ServiceRef;
use ombre_plan::routing::ROUTE_HEADER;
use serde_json::{Value, json};

use crate::args::{Mesh, MeshArgs};
use crate::manifest::{self, field, is_label, is_name, text};

/// The route of a file.
pub struct MeshRoute {
    pub(crate) mesh: Mesh,
    pub(crate) namespace: String,
    pub(crate) name: String,
    pub(crate) cluster_domain: String,
    pub(crate) object: Value,
    pub(crate) spec: Value,
}

pub(crate) struct Rule {
    /// Such as `spec.rules[2]`.
    pub(crate) place: String,
    pub(crate) value: Value,
    /// At least one.
    pub(crate) matches: Vec<Match>,
    pub(crate) target: Target,
}

#[derive(Clone)]
pub(crate) struct Match {
    pub(crate) path: Path,
    /// Whether a request needs more than its path, such as a header.
    pub(crate) is_conditional: bool,
    /// Envoy tries higher ranks first, and equal ones in the order of the file.
    pub(crate) rank: (u8, usize, bool),
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Path {
    Exact(String),
    Prefix(String),
    /// A path, and all below it.
    Segments(String),
    /// A regex, or a match that ignores case.
    Pattern(String),
}

pub(crate) enum Target {
    /// The proxy answers by itself.
    Answer,
    /// A Release cannot take the rule over: why, and what to change.
    Left(String),
    /// One or two.
    Backends(Vec<Backend>),
}

pub(crate) struct Backend {
    pub(crate) service: ServiceRef,
    pub(crate) weight: u32,
}

impl MeshRoute {
    /// The name of one of its files. A file name has at most 255 bytes.
    pub fn file_name(&self, kind: &str) -> String {
        format!("{}.{:.170}.{kind}.yaml", self.namespace, self.name)
    }

    /// The one route among the objects of a file.
    pub(crate) fn find(mesh: Mesh, objects: &[Value], args: &MeshArgs) -> anyhow::Result<Self> {
        let mut object = only_route(mesh, objects)?.clone();
        let name = text(&object, "/metadata/name").filter(|it| is_name(it));
        let name = name.context("metadata.name: write lower-case letters, digits, `-` and `.`")?;
        let name = name.to_owned();
        let own = object.pointer("/metadata/namespace");
        let namespace = match (
            own.map(|it| it.as_str().unwrap_or_default()),
            &args.namespace,
        ) {
            (Some(own), Some(given)) if own != given => {
                bail!("metadata.namespace is `{own}`, not `{given}`: leave --namespace out")
            }
            (Some(own), _) => own.to_owned(),
            (None, Some(given)) => given.clone(),
            (None, None) => bail!("metadata.namespace is missing: name it with --namespace"),
        };
        ensure!(
            is_label(&namespace),
            "metadata.namespace: write up to 63 lower-case letters, digits and `-`"
        );
        *field(&mut object, &["metadata", "namespace"]).context("metadata")? = json!(namespace);
        let spec = object.get("spec").cloned().unwrap_or_default();
        Ok(Self {
            mesh,
            namespace,
            name,
            cluster_domain: args.cluster_domain.clone(),
            object,
            spec,
        })
    }

    /// The name of a Service's cluster in policies and twins.
    pub(crate) fn cluster(&self, service: &ServiceRef) -> String {
        let proxy = self.mesh.proxy();
        proxy.cluster(service, &self.namespace, &self.cluster_domain)
    }

    /// The items of `spec.FIELD`, each as `read` sees it.
    pub(crate) fn rules(
        &self,
        field: &str,
        read: impl Fn(&Value, &str) -> anyhow::Result<(Vec<Match>, Target)>,
    ) -> anyhow::Result<Vec<Rule>> {
        let rule = |(at, value): (usize, Value)| {
            let place = format!("spec.{field}[{at}]");
            ensure!(value.is_object(), "{place}: write a map");
            let matched = value.get("match").or_else(|| value.get("matches"));
            ensure!(
                !matched.is_some_and(|it| it.to_string().contains(ROUTE_HEADER)),
                "{place} is a twin already: name the route as it was before `ombre init`"
            );
            let (matches, target) = read(&value, &place)?;
            Ok(Rule {
                place,
                value,
                matches,
                target,
            })
        };
        let values: Vec<Value> = manifest::list(&self.spec, "spec", field)?;
        values.into_iter().enumerate().map(rule).collect()
    }
}

fn only_route(mesh: Mesh, objects: &[Value]) -> anyhow::Result<&Value> {
    let of = |mesh: Mesh| objects.iter().filter(move |it| mesh.route().is_of(it));
    let other = [Mesh::Istio, Mesh::EnvoyGateway].into_iter();
    let other = other
        .filter(|it| *it != mesh)
        .find(|it| of(*it).count() > 0);
    match (Vec::from_iter(of(mesh)).as_slice(), other) {
        ([only], _) => Ok(only),
        ([], Some(other)) => bail!(
            "it has no {}: --for {} reads its {}",
            mesh.route().name,
            other.name(),
            other.route().name
        ),
        ([], None) => Err(mesh.route().missing()),
        (several, _) => {
            let names = several.iter().filter_map(|it| text(it, "/metadata/name"));
            bail!(
                "it has the routes `{}`: run `ombre init` on a file with one of them",
                Vec::from_iter(names).join("`, `")
            )
        }
    }
}

impl Rule {
    pub(crate) fn backends(&self) -> &[Backend] {
        match &self.target {
            Target::Backends(backends) => backends,
            Target::Answer | Target::Left(_) => &[],
        }
    }

    /// The item of its list `field` whose settings a twin for this Service gets: the Service's own, or the busiest one.
    pub(crate) fn model(&self, field: &str, service: &ServiceRef) -> Option<Value> {
        let backends = self.backends().iter().enumerate();
        let (at, _) = backends.max_by_key(|(_, it)| (it.service == *service, it.weight))?;
        let mut model = self.value.get(field)?.get(at)?.clone();
        manifest::remove(&mut model, "", "weight");
        Some(model)
    }

    /// Gives all weight in its list `field` to the stable version. Requests that ombre does not decide follow this rule, and
    /// must not reach a candidate that has failed back.
    pub(crate) fn settle(&mut self, field: &str, stable: &ServiceRef) {
        let Target::Backends(backends) = &mut self.target else {
            return;
        };
        let listed = self.value.get_mut(field).and_then(Value::as_array_mut);
        let listed = listed
            .filter(|listed| listed.len() > 1)
            .into_iter()
            .flatten();
        for (backend, item) in backends
            .iter_mut()
            .zip(listed.filter_map(Value::as_object_mut))
        {
            backend.weight = if backend.service == *stable { 100 } else { 0 };
            item.insert("weight".to_owned(), json!(backend.weight));
        }
    }

    /// The error for a rule that could not be extended.
    pub(crate) fn malformed(&self) -> String {
        let place = &self.place;
        format!(
            "{place}: its headers have the wrong form; `kubectl apply --dry-run=server` names the field"
        )
    }
}

impl Target {
    /// Of a rule with these backends. An `Err` is the reason why one of them is no version.
    pub(crate) fn of(backends: impl Iterator<Item = Result<Backend, String>>) -> Self {
        let backends = match backends.collect::<Result<Vec<_>, _>>() {
            Ok(backends) => backends,
            Err(reason) => return Self::Left(reason),
        };
        let distinct = BTreeSet::from_iter(backends.iter().map(|it| &it.service));
        let is_named = |it: &Backend| {
            is_label(&it.service.name) && it.service.subset.as_deref().is_none_or(is_label)
        };
        let reason = match backends.len() {
            0 => return Self::Answer,
            3.. => "it splits over more than two backends: keep two",
            count if distinct.len() < count => "it names one backend twice: join both",
            _ if backends.iter().all(|it| it.weight == 0) => "all of its weights are 0: raise one",
            _ if !backends.iter().all(is_named) => {
                "a backend has no valid name: write lower-case letters, digits and `-`"
            }
            _ => return Self::Backends(backends),
        };
        Self::Left(reason.to_owned())
    }
}
