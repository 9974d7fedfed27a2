//! The spec of a Release: a policy's service, with Services in place of clusters. This file knows the fields that differ.
//! The policy language checks all others.

mod member;
mod safeguards;
mod workload;

use std::collections::BTreeSet;

use ombre_language::policy::HOTFIX_STAGE;
use ombre_language::safeguards::Safeguard;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::json::list;
use crate::names::{ANY_PORT, Key, Proxy, ServiceRef, is_label};
use crate::settings::Settings;
use crate::track::Track;
pub(crate) use member::Member;
pub(crate) use workload::Workload;

/// Every Release is loaded again with each edit of another.
const MOST_KIB: usize = 256;
const LONGEST_NAME: usize = 64;

/// A spec whose own fields are valid.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Spec {
    /// A policy's service without its members. The other versions lack `cluster`.
    service: Map<String, Value>,
    /// The Service of each version.
    pub(crate) backends: Vec<ServiceRef>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) members: Vec<Member>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) workload: Option<Workload>,
    /// The Services whose rules it takes. Empty if its `routes` say which requests it takes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) bind: Vec<ServiceRef>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) except_rules: Vec<String>,
    /// The defaults that the releases of its workload get.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    safeguards: Vec<Safeguard>,
    /// The size of its plan, with its compiled regexes and lists.
    #[serde(default)]
    pub(crate) plan_bytes: usize,
}

const TWO_DEPLOYMENTS: &str = "is no longer supported: replace it, `versions`, `default` and `rollout.candidate` with a `workload` that names the stable Deployment and its Service";
const NO_PORT: &str = "has no `port`: name a port of the Service";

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
        if service.contains_key("deployments") {
            return mistake(".deployments", TWO_DEPLOYMENTS);
        }
        let members = Member::take_all(&mut service, proxy)?;
        let workload: Option<Workload> = take(&mut service, "", "workload")?;
        if let Some(workload) = &workload {
            workload
                .expand(&mut service, !members.is_empty())
                .or_else(|(path, message)| mistake(path, message))?;
        }
        let mut backends = Vec::new();
        for (index, version) in own_indices(&members).zip(items(service.get_mut("versions"))) {
            backends.push(backend(version, &format!(".versions[{index}]"), proxy)?);
        }
        let bind = bound(&mut service, &backends, proxy)?;
        let may_be_member = workload.is_some() && members.is_empty();
        if proxy == Proxy::Gateway && !service.contains_key("routes") && !may_be_member {
            return mistake(
                ".routes",
                "is missing: list the hosts and paths that the Release takes",
            );
        }
        let portless = backends.iter().position(|backend| backend.port == ANY_PORT);
        if let Some(index) = portless.filter(|_| bind.is_empty()) {
            return mistake(&format!(".versions[{index}].service"), NO_PORT);
        }
        let except_rules = take(&mut service, "", "except_rules")?.unwrap_or_default();
        qualify(key, &mut service)?;
        Ok(Self {
            service,
            backends,
            members,
            bind,
            workload,
            except_rules,
            safeguards: Vec::new(),
            plan_bytes: 0,
        })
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
                if let Some(version) = version {
                    version.insert("build_id".to_owned(), build.id().into());
                    if build.is_urgent {
                        version.insert("stage".to_owned(), HOTFIX_STAGE.into());
                    }
                }
                if let Some(Value::Object(rollout)) = service.get_mut("rollout")
                    && !build.changes.is_empty()
                {
                    let own = build.changes.iter().map(String::as_str);
                    let all = BTreeSet::from_iter(self.standing_changes().chain(own));
                    rollout.insert("expect".to_owned(), json!(all));
                }
            }
            Some(Track::Settled(_) | Track::Waiting(_)) => {
                service.remove("rollout");
                // The candidate is about to share the stable version's cluster, which `degrade_to` does not allow.
                let version = candidate.and_then(|at| items(service.get_mut("versions")).nth(at));
                if let Some(version) = version {
                    version.remove("degrade_to");
                }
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
        if self.workload.is_some() {
            workload::describe_builds(&mut service, track);
        }
        let proxy = settings.proxy();
        let cluster = |backend| proxy.cluster(backend, &key.namespace, &settings.cluster_domain);
        let falls_back =
            proxy != Proxy::Gateway && service.contains_key("rollout") && self.may_fall_back();
        for (at, (version, backend)) in items(service.get_mut("versions")).zip(backends).enumerate()
        {
            version.insert("cluster".to_owned(), cluster(backend).into());
            if falls_back && candidate == Some(at) {
                version.entry("on_no_hosts").or_insert(json!("default"));
            }
        }
        if !self.bind.is_empty() {
            service.insert("bind".to_owned(), self.bind.iter().map(cluster).collect());
        }
        if let Some(Value::Array(versions)) = service.get_mut("versions") {
            for member in &self.members {
                versions.insert(member.index.min(versions.len()), member.version(key));
            }
        }
        let mut service = service.into();
        self.add_safeguards(&mut service, track);
        service
    }

    /// Whether it takes no requests by itself, but only those of a front.
    pub(crate) fn is_member(&self) -> bool {
        self.bind.is_empty() && !self.service.contains_key("routes")
    }

    /// The place below `spec` that names each of [`Self::backends`].
    pub(crate) fn backend_paths(&self) -> impl Iterator<Item = String> {
        own_indices(&self.members).map(|index| match self.workload {
            Some(_) => ".workload.service".to_owned(),
            None => format!(".versions[{index}].service"),
        })
    }

    /// Whether the default version may serve the users of a candidate without endpoints. With `degrade` a fail-back
    /// moves them.
    fn may_fall_back(&self) -> bool {
        let rules = self.service.get("rules").and_then(Value::as_array);
        let is_barred = |rule: &Value| rule.get("never") == self.service.get("default");
        !self.service.contains_key("degrade")
            && self.stable() != self.candidate()
            && !rules.into_iter().flatten().any(is_barred)
    }

    pub(crate) fn version_names(&self) -> impl Iterator<Item = &str> {
        let versions = self.service.get("versions").and_then(Value::as_array);
        let versions = versions
            .into_iter()
            .flatten()
            .filter(|version| version.is_object());
        versions.map(|version| {
            version
                .get("name")
                .and_then(Value::as_str)
                .unwrap_or_default()
        })
    }

    /// The Services that need a cluster. That of a workload's candidate is new in each release, so that Envoy checks its
    /// health before the first request.
    pub(crate) fn used_backends(&self, track: Option<&Track>) -> impl Iterator<Item = &ServiceRef> {
        let is_idle = self.workload.is_some() && !matches!(track, Some(Track::Releasing(_)));
        self.backends
            .iter()
            .take(if is_idle { 1 } else { usize::MAX })
    }

    pub(crate) fn default_backend(&self) -> Option<&ServiceRef> {
        self.backends.get(self.position(self.stable())?)
    }

    pub(crate) fn candidate_backend(&self) -> Option<&ServiceRef> {
        self.backends.get(self.position(self.candidate())?)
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

    /// The entries of `rollout.expect`, which apply to every build.
    pub(crate) fn standing_changes(&self) -> impl Iterator<Item = &str> {
        let changes = self.field("rollout", "expect").unwrap_or_default();
        list(changes, "").filter_map(Value::as_str)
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
}

/// The positions in `versions` that members leave to the others.
fn own_indices(members: &[Member]) -> impl Iterator<Item = usize> {
    (0..).filter(|index| members.iter().all(|it| it.index != *index))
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
        _ if version.contains_key("cluster") => "replaces `cluster`: remove that field",
        _ if version.contains_key("member") => "cannot have a `member`: write `release` instead",
        None => "is missing: write it like `{ name: checkout, port: 80 }`, or name a `release`",
        Some(service) => match problem_of(&service, proxy) {
            Some(problem) => problem,
            None => return Ok(service),
        },
    };
    mistake(&format!("{at}.service"), problem)
}

fn problem_of(service: &ServiceRef, proxy: Proxy) -> Option<&'static str> {
    Some(match service {
        _ if !is_label(&service.name) => {
            "has no valid `name`: name a Service of this namespace, without a domain"
        }
        ServiceRef { port: ANY_PORT, .. } if proxy != Proxy::Istio => NO_PORT,
        ServiceRef { subset: None, .. } => return None,
        _ if proxy != Proxy::Istio => "has a `subset`, which needs Istio: use a Service of its own",
        _ if service.subset.as_deref().is_some_and(is_label) => return None,
        _ => "has no valid `subset`: use lower-case letters, digits and `-`",
    })
}

/// Takes `bind`. A Release with neither that nor `routes` is bound to the Service of its first version.
fn bound(
    service: &mut Map<String, Value>,
    backends: &[ServiceRef],
    proxy: Proxy,
) -> Result<Vec<ServiceRef>, Mistake> {
    let has_routes = service.contains_key("routes");
    if proxy == Proxy::Gateway {
        return match service.contains_key("bind") {
            true => mistake(
                ".bind",
                "needs the routes of Istio or Envoy Gateway: list `routes` instead",
            ),
            false => Ok(Vec::new()),
        };
    }
    let Some(listed) = take::<Vec<ServiceRef>>(service, "", "bind")? else {
        return Ok(backends
            .first()
            .filter(|_| !has_routes)
            .into_iter()
            .cloned()
            .collect());
    };
    if listed.is_empty() {
        return mistake(
            ".bind",
            "is empty: list the Service that the mesh's rules lead to, or remove it",
        );
    }
    for (index, service) in listed.iter().enumerate() {
        if let Some(problem) = problem_of(service, proxy) {
            return mistake(&format!(".bind[{index}]"), problem);
        }
    }
    Ok(listed)
}

/// Adds the namespace to the names that all services of a policy share, and to gates.
fn qualify(key: &Key, service: &mut Map<String, Value>) -> Result<(), Mistake> {
    let name = key.service();
    if service.insert("name".to_owned(), json!(name)).is_some() {
        return mistake(".name", "is the name of the Release: remove it here");
    }
    let prefix = |value: Option<&mut Value>| match value {
        Some(Value::String(route)) => {
            *route = format!("{name}.{route}");
            route.len()
        }
        _ => 0,
    };
    for (index, route) in items(service.get_mut("routes")).enumerate() {
        if prefix(route.get_mut("name")) > LONGEST_NAME {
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
            // A Release of another namespace must not get the users and features of this one.
            ("behind", Value::Array(callers)) => {
                for caller in callers {
                    if let Value::String(name) = caller {
                        *name = key.sibling(name).service();
                    }
                }
                continue;
            }
            ("rollout", rollout) => {
                if rollout.get("slots").is_some() {
                    return mistake(
                        ".rollout.slots",
                        "cannot be used in a Release: let `workload` release each build",
                    );
                }
                // A Release of another namespace must not join the group, and fail it back.
                if let Some(Value::String(group)) = rollout.get_mut("group") {
                    *group = format!("{}.{group}", key.namespace);
                }
                for gate in items(rollout.get_mut("gates")) {
                    gate.entry("namespace").or_insert(json!(key.namespace));
                }
                continue;
            }
            _ => continue,
        };
        let exposing = experiments
            .iter_mut()
            .filter_map(|experiment| experiment.get_mut("exposure")?.as_array_mut());
        for route in exposing.flatten() {
            prefix(Some(route));
        }
        for goal in experiments
            .iter_mut()
            .flat_map(|it| items(it.get_mut("goals")))
        {
            prefix(goal.get_mut("route"));
        }
    }
    Ok(())
}
