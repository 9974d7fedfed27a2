//! The objects that workloads depend on, and what their pods and Deployments report.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::declaration::{Declaration, EXPECT};
use crate::deployment::{Pods, images, revision};
use crate::json::{at, labels, list, text};
use crate::mesh::{Kind, MeshObjects};
use crate::names::Key;
use crate::record::{Failure, Template};

/// The kind `Deployment`.
pub const DEPLOYMENT: Kind = Kind::new("apps", "v1", "Deployment");
pub(crate) const REPLICA_SET: Kind = Kind::new("apps", "v1", "ReplicaSet");
pub(super) const HPA: Kind = Kind::new("autoscaling", "v2", "HorizontalPodAutoscaler");
pub(super) const NAMESPACE: Kind = Kind::new("", "v1", "Namespace");
pub(crate) const SERVICE: Kind = Kind::new("", "v1", "Service");
pub(crate) const POD: Kind = Kind::new("", "v1", "Pod");
pub(crate) const SLICE: Kind = Kind::new("discovery.k8s.io", "v1", "EndpointSlice");
pub(super) const NETWORK_POLICY: Kind = Kind::new("networking.k8s.io", "v1", "NetworkPolicy");
/// What Istio applies to pods by their labels.
pub(super) const ISTIO_POLICIES: [Kind; 6] = [
    Kind::new("security.istio.io", "v1beta1", "AuthorizationPolicy"),
    Kind::new("security.istio.io", "v1beta1", "PeerAuthentication"),
    Kind::new("security.istio.io", "v1beta1", "RequestAuthentication"),
    Kind::new("networking.istio.io", "v1alpha3", "Sidecar"),
    Kind::new("networking.istio.io", "v1alpha3", "EnvoyFilter"),
    Kind::new("extensions.istio.io", "v1alpha1", "WasmPlugin"),
];
/// What makes proxies speak TLS to a Service.
pub(super) const TLS_POLICIES: [Kind; 2] = [
    Kind::new("networking.istio.io", "v1alpha3", "DestinationRule"),
    Kind::new("gateway.networking.k8s.io", "v1", "BackendTLSPolicy"),
];
/// The label of a candidate's objects and pods. Its value names the user's Deployment.
pub(super) const CANDIDATE_OF: &str = "ombre.dev/candidate-of";
/// Reasons of a container that waiting seldom ends.
const HOPELESS: [&str; 7] = [
    "ImagePullBackOff",
    "ErrImagePull",
    "InvalidImageName",
    "ErrImageNeverPull",
    "CrashLoopBackOff",
    "CreateContainerConfigError",
    "CreateContainerError",
];

/// The watched objects.
#[derive(Clone, Copy)]
pub(super) struct Resources<'a>(pub(super) &'a MeshObjects);

pub(crate) fn kinds() -> Vec<Kind> {
    [
        &[DEPLOYMENT, REPLICA_SET, HPA, SERVICE, POD, SLICE][..],
        &[NAMESPACE, NETWORK_POLICY],
        &ISTIO_POLICIES,
        &TLS_POLICIES,
    ]
    .concat()
}

#[cfg(feature = "client")]
pub(crate) fn selector(kind: Kind) -> &'static str {
    if kind == SLICE { CANDIDATE_OF } else { "" }
}

#[cfg(feature = "client")]
pub(crate) fn is_needed(kind: Kind, namespace: &str, settings: &crate::settings::Settings) -> bool {
    settings.manages(namespace)
        || [NAMESPACE, NETWORK_POLICY].contains(&kind)
        || namespace == settings.istio_namespace && ISTIO_POLICIES.contains(&kind)
}

pub(super) fn annotation<'v>(object: &'v Value, name: &str) -> Option<&'v str> {
    at(object, "/metadata/annotations").get(name)?.as_str()
}

pub(super) fn candidate_of(object: &Value) -> Option<&str> {
    at(object, "/metadata/labels").get(CANDIDATE_OF)?.as_str()
}

pub(super) fn is_deleted(object: &Value) -> bool {
    !at(object, "/metadata/deletionTimestamp").is_null()
}

/// Why a pod of a Deployment is not ready, the worst reason first.
pub(super) fn trouble<'a>(
    deployment: Pods<'a>,
    pods: impl Iterator<Item = &'a Value>,
) -> Option<Failure> {
    // One that is being deleted does not need to start.
    let pods = pods.filter(|pod| !is_deleted(pod));
    let of_pods = pods.flat_map(|pod| {
        let containers = list(pod, "/status/initContainerStatuses")
            .chain(list(pod, "/status/containerStatuses"));
        let unmet = list(pod, "/status/conditions")
            .filter(|condition| text(condition, "/status") == "False");
        containers
            .map(|container| at(container, "/state/waiting"))
            .chain(unmet)
    });
    let refused = list(deployment.0, "/status/conditions")
        .filter(|condition| text(condition, "/type") == "ReplicaFailure");
    let all = refused
        .chain(of_pods)
        .map(|state| Failure::new(text(state, "/reason"), text(state, "/message")));
    let mut worst = all
        .filter(|trouble| !trouble.reason.is_empty())
        .min_by_key(|trouble| !is_hopeless(trouble))?;
    if is_unexplained(&worst) && worst.message.is_empty() {
        worst.message = mounts(deployment).unwrap_or_default();
    }
    Some(worst)
}

/// Whether the kubelet gives the cause only in an Event, as for a missing volume.
pub(super) fn is_unexplained(trouble: &Failure) -> bool {
    ["ContainerCreating", "PodInitializing"].contains(&trouble.reason.as_str())
}

/// Names the objects without which a pod cannot be created. ombre may not read Secrets, so it cannot tell which is missing.
fn mounts(deployment: Pods<'_>) -> Option<String> {
    let mut mounted = BTreeSet::new();
    add_configs(at(deployment.template(), "/spec/volumes"), &mut mounted);
    let namespace = text(deployment.0, "/metadata/namespace");
    (!mounted.is_empty()).then(|| {
        let mounted = Vec::from_iter(mounted).join(", ");
        format!("it needs {mounted}: if it stays so, see `kubectl -n {namespace} events --types=Warning`")
    })
}

pub(super) fn is_hopeless(trouble: &Failure) -> bool {
    HOPELESS.contains(&trouble.reason.as_str())
}

impl<'a> Resources<'a> {
    pub(super) fn is_listed(self) -> bool {
        kinds().iter().all(|kind| {
            self.0
                .get(kind)
                .is_some_and(|listing| listing.items.is_some())
        })
    }

    pub(super) fn failure(self) -> Option<&'a str> {
        self.0
            .values()
            .find_map(|listing| listing.failure.as_deref())
    }

    pub(super) fn get(self, kind: Kind, key: &Key) -> Option<&'a Value> {
        self.0
            .get(&kind)?
            .get(key)
            .filter(|object| !object.is_null())
    }

    /// The objects of a namespace, or of all.
    pub(super) fn all(
        self,
        kind: Kind,
        namespace: Option<&'a str>,
    ) -> impl Iterator<Item = (&'a Key, &'a Value)> {
        let items = self.0.get(&kind).and_then(|listing| listing.items.as_ref());
        let from = items
            .into_iter()
            .flat_map(move |items| items.range(Key::new(namespace.unwrap_or_default(), "")..));
        from.take_while(move |(key, _)| namespace.is_none_or(|own| key.namespace == own))
            .map(|(key, object)| (key, &**object))
    }

    /// The HPA of a Deployment. KEDA creates one too.
    pub(super) fn autoscaler(self, deployment: &'a Key) -> Option<&'a Value> {
        let mut all = self.all(HPA, Some(&deployment.namespace));
        let (_, found) = all.find(|(_, hpa)| {
            text(hpa, "/spec/scaleTargetRef/kind") == DEPLOYMENT.name
                && text(hpa, "/spec/scaleTargetRef/name") == deployment.name
        })?;
        Some(found)
    }

    /// The pods behind the candidate's Service. With two IP families, each is in two slices.
    pub(super) fn endpoints(self, deployment: &'a Key) -> u64 {
        let pods = self
            .of_candidate(SLICE, deployment)
            .flat_map(|slice| list(slice, "/ready"));
        pods.filter_map(Value::as_str)
            .collect::<BTreeSet<_>>()
            .len() as u64
    }

    pub(super) fn of_candidate(
        self,
        kind: Kind,
        deployment: &'a Key,
    ) -> impl Iterator<Item = &'a Value> {
        let all = self
            .all(kind, Some(&deployment.namespace))
            .map(|(_, object)| object);
        all.filter(|object| candidate_of(object) == Some(&deployment.name))
    }
}

impl Template {
    pub(super) fn new(template: &Value) -> Self {
        let mut configs = BTreeSet::new();
        add_configs(at(template, "/spec"), &mut configs);
        Self {
            revision: revision(template),
            image: images(template),
            labels: labels(template, "/metadata/labels"),
            configs,
            declaration: Declaration::new(annotation(template, EXPECT).unwrap_or_default()),
        }
    }
}

/// Finds ConfigMaps and Secrets in variables and in plain or projected volumes.
fn add_configs(value: &Value, found: &mut BTreeSet<String>) {
    list(value, "").for_each(|item| add_configs(item, found));
    for (field, inner) in value.as_object().into_iter().flatten() {
        let name = inner
            .get("name")
            .or(inner.get("secretName"))
            .and_then(Value::as_str);
        match (field.as_str(), name) {
            ("configMap" | "configMapRef" | "configMapKeyRef", Some(name)) => {
                found.extend([format!("ConfigMap/{name}")])
            }
            ("secret" | "secretRef" | "secretKeyRef", Some(name)) => {
                found.extend([format!("Secret/{name}")])
            }
            _ => add_configs(inner, found),
        }
    }
}
