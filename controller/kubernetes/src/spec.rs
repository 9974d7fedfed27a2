//! The spec of a Release: a policy's service, with Services in place of clusters. This file knows the fields that differ.
//! The policy language checks all others.

use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::names::{Key, Proxy, ServiceRef, is_label};
use crate::settings::Settings;
use crate::track::Track;

/// Every Release is loaded again with each edit of another.
const MOST_KIB: usize = 256;
const LONGEST_NAME: usize = 64;

/// A spec whose own fields are valid.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Spec {
    /// A policy's service, whose versions lack `cluster`.
    service: Map<String, Value>,
    /// The Service of each version.
    pub(crate) backends: Vec<ServiceRef>,
    pub(crate) deployments: Option<Deployments>,
    /// The size of its plan, with its compiled regexes and lists.
    #[serde(default)]
    pub(crate) plan_bytes: usize,
}

/// Starts a release whenever the pod template of the candidate changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Deployments {
    /// The Deployment behind the `default` version.
    pub(crate) stable: String,
    /// The Deployment behind the rollout's `candidate`.
    pub(crate) candidate: String,
}

/// A mistake: its path below `spec`, and the message.
pub(crate) type Mistake = (String, String);

fn mistake<T>(path: &str, message: &str) -> Result<T, Mistake> {
    Err((path.to_owned(), message.to_owned()))
}

impl Spec {
    pub(crate) fn parse(key: &Key, text: &str, proxy: Proxy) -> Result<Self, Mistake> {
        if text.len() > MOST_KIB << 10 {
            return mistake(
                "",
                &format!("has more than {MOST_KIB} KiB: split the Release"),
            );
        }
        let mut service: Map<String, Value> = serde_json::from_str(text)
            .or_else(|error| mistake("", &format!("cannot be read: {error}")))?;
        let deployments = take(&mut service, "", "deployments")?;
        let mut backends = Vec::new();
        for (index, version) in items(service.get_mut("versions")).enumerate() {
            backends.push(backend(version, &format!(".versions[{index}]"), proxy)?);
        }
        qualify(key, &mut service)?;
        let spec = Self {
            service,
            backends,
            deployments,
            plan_bytes: 0,
        };
        spec.check_deployments()?;
        Ok(spec)
    }

    /// The policy's service. While `track` releases no build, it has no rollout and the stable Service serves both
    /// versions: rules and colors must not lead to pods that are missing or not ready either.
    pub(crate) fn service(&self, key: &Key, settings: &Settings, track: Option<&Track>) -> Value {
        let (mut service, mut backends) = (self.service.clone(), Vec::from_iter(&self.backends));
        let (stable, candidate) = (
            self.position(self.stable()),
            self.position(self.candidate()),
        );
        match track {
            None => {}
            Some(Track::Releasing(build)) => {
                let version = candidate.and_then(|at| items(service.get_mut("versions")).nth(at));
                version.map(|it| it.insert("build_id".to_owned(), build.id().into()));
            }
            Some(Track::Settled(_) | Track::Waiting(_)) => {
                service.remove("rollout");
                let allowed = service.entry("allow").or_insert(json!([])).as_array_mut();
                allowed
                    .into_iter()
                    .for_each(|it| it.push(json!("unreachable_version")));
                let stable = stable.and_then(|at| self.backends.get(at));
                if let Some((own, stable)) =
                    candidate.and_then(|at| backends.get_mut(at)).zip(stable)
                {
                    *own = stable;
                }
            }
        }
        for (version, backend) in items(service.get_mut("versions")).zip(backends) {
            let cluster =
                settings
                    .proxy()
                    .cluster(backend, &key.namespace, &settings.cluster_domain);
            version.insert("cluster".to_owned(), cluster.into());
        }
        service.into()
    }

    /// The name of the default version.
    pub(crate) fn stable(&self) -> Option<&str> {
        self.service.get("default")?.as_str()
    }

    /// The name of the rollout's candidate.
    pub(crate) fn candidate(&self) -> Option<&str> {
        self.service.get("rollout")?.get("candidate")?.as_str()
    }

    /// Whether the rollout is for an audience only.
    pub(crate) fn is_limited(&self) -> bool {
        self.field("rollout", "audience").is_some()
    }

    /// The `build_id` of a version.
    pub(crate) fn build_id(&self, version: Option<&str>) -> Option<&str> {
        let version = self.service.get("versions")?.get(self.position(version)?)?;
        version.get("build_id")?.as_str()
    }

    fn field(&self, block: &str, name: &str) -> Option<&Value> {
        self.service.get(block)?.get(name)
    }

    fn position(&self, version: Option<&str>) -> Option<usize> {
        let mut versions = self.service.get("versions")?.as_array()?.iter();
        versions.position(|it| it.get("name").and_then(Value::as_str) == version)
    }

    fn check_deployments(&self) -> Result<(), Mistake> {
        let Some(Deployments { stable, candidate }) = &self.deployments else {
            return Ok(());
        };
        let backend = |version| self.backends.get(self.position(version)?);
        let is_shared = self.stable() != self.candidate()
            && backend(self.stable()).is_some_and(|it| Some(it) == backend(self.candidate()));
        let problem = match () {
            () if stable == candidate => "names one Deployment twice: the candidate needs its own",
            () if self.candidate().is_none() => {
                "needs a `rollout`, which says how each new build ramps"
            }
            () if is_shared => "needs a Service or subset for each of the two versions",
            () if self.build_id(self.candidate()).is_some() => {
                "sets the candidate's `build_id`: remove that field"
            }
            () if self.field("degrade", "sync_log").is_some() => {
                "returns users to the stable version without applying `degrade.sync_log`: remove one of the two"
            }
            () => return Ok(()),
        };
        mistake(".deployments", problem)
    }
}

/// The maps in a list. The policy language refuses anything else.
fn items(list: Option<&mut Value>) -> impl Iterator<Item = &mut Map<String, Value>> {
    let list = list.and_then(Value::as_array_mut).into_iter().flatten();
    list.filter_map(Value::as_object_mut)
}

fn take<T: DeserializeOwned>(
    from: &mut Map<String, Value>,
    at: &str,
    field: &str,
) -> Result<Option<T>, Mistake> {
    let value = from.remove(field).map(serde_json::from_value).transpose();
    value.map_err(|error| (format!("{at}.{field}"), error.to_string()))
}

fn backend(
    version: &mut Map<String, Value>,
    at: &str,
    proxy: Proxy,
) -> Result<ServiceRef, Mistake> {
    let found: Option<ServiceRef> = take(version, at, "service")?;
    let problem = match found {
        _ if version.contains_key("cluster") => "takes the place of `cluster`: remove that field",
        None => "is missing: write it like `{ name: checkout, port: 80 }`",
        Some(it) if !is_label(&it.name) => {
            "has no valid `name`: name a Service of this namespace, without a domain"
        }
        Some(it) if it.port == 0 => "has the port 0: name a port of the Service",
        Some(it) if it.subset.is_some() && proxy != Proxy::Istio => {
            "has a `subset`, which needs Istio: use a Service of its own"
        }
        Some(it) if !it.subset.as_deref().is_none_or(is_label) => {
            "has no valid `subset`: use lower-case letters, digits and `-`"
        }
        Some(it) => return Ok(it),
    };
    mistake(&format!("{at}.service"), problem)
}

/// Adds the namespace to the names that all services of a policy share, and to gates.
fn qualify(key: &Key, service: &mut Map<String, Value>) -> Result<(), Mistake> {
    let name = key.service();
    if service.insert("name".to_owned(), json!(name)).is_some() {
        return mistake(".name", "is the name of the Release: remove it here");
    }
    let prefix = |map: &mut Map<String, Value>, field| match map.get_mut(field) {
        Some(Value::String(route)) => {
            *route = format!("{name}.{route}");
            route.len()
        }
        _ => 0,
    };
    for (index, route) in items(service.get_mut("routes")).enumerate() {
        if prefix(route, "name") > LONGEST_NAME {
            let message = format!(
                "has more than {LONGEST_NAME} characters after `{name}.` is put before it: shorten the name of the route or of the Release"
            );
            return mistake(&format!(".routes[{index}].name"), &message);
        }
    }
    for (field, value) in service {
        let experiments = match (field.as_str(), value) {
            ("experiment", one) => std::slice::from_mut(one),
            ("experiments", Value::Array(all)) => all.as_mut_slice(),
            ("rollout", rollout) => {
                for gate in items(rollout.get_mut("gates")) {
                    gate.entry("namespace").or_insert(json!(key.namespace));
                }
                continue;
            }
            _ => continue,
        };
        for goal in experiments
            .iter_mut()
            .flat_map(|it| items(it.get_mut("goals")))
        {
            prefix(goal, "route");
        }
    }
    Ok(())
}
