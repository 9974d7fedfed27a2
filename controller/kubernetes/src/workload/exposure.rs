//! The candidate's Service. It behaves like the user's, but is never exposed outside the cluster. Its annotations are the
//! parameters of the chart's admission policies.

use serde_json::{Value, json};

use super::request::{Request, Verb};
use super::resources::{SERVICE, annotation};
use super::view::View;
use crate::json::{Labels, at, count, labels, list, set, text};
use crate::record::{RECORD, Record, Stage};

/// Whether scale-downs of the user's Deployment are refused.
const KEEP_REPLICAS: &str = "ombre.dev/keep-replicas";
/// The generation of the user's Deployment that must not be resumed, and the message. A hotfix is another generation.
const REJECTED: &str = "ombre.dev/rejected";
/// `internalTrafficPolicy` is left out, because most nodes have no pod of a small candidate.
const FIELDS: [&str; 4] = [
    "sessionAffinity",
    "sessionAffinityConfig",
    "trafficDistribution",
    "publishNotReadyAddresses",
];
/// The prefixes of the annotations that are copied. Others could claim the user's DNS name or load balancer.
const ANNOTATIONS: [&str; 3] = [
    "prometheus.io/",
    "service.kubernetes.io/topology-",
    "networking.istio.io/",
];
/// Parts of the labels by which a deployment tool would take the Service for its own.
const OWNERSHIP: [&str; 4] = ["applyset.", "argoproj.io/", "fluxcd.io/", "k14s.io/"];

/// Creates or updates it, if it differs from what follows from the user's Service.
pub(super) fn expose(view: &View<'_>, users: &Value) -> Option<Request> {
    let targets = view.targets;
    let mut spec =
        Value::from_iter(FIELDS.map(|name| (name, at(users, &format!("/spec/{name}")).clone())));
    set(&mut spec, "", "selector", json!(targets.own_label()));
    set(&mut spec, "", "ports", json!(ports(users)));
    let mut object = targets.object(SERVICE, json!(annotations(view, users)), spec);
    let mut copied = labels(users, "/metadata/labels");
    copied.retain(|name, _| !OWNERSHIP.iter().any(|part| name.contains(part)));
    copied.extend(labels(&object, "/metadata/labels"));
    set(&mut object, "/metadata", "labels", json!(copied));
    let Some(service) = targets.service else {
        if text(users, "/spec/clusterIP") == "None" {
            set(&mut object, "/spec", "clusterIP", json!("None"));
        }
        for name in ["ipFamilies", "ipFamilyPolicy"] {
            set(
                &mut object,
                "/spec",
                name,
                at(users, &format!("/spec/{name}")).clone(),
            );
        }
        return Some(targets.own(SERVICE, Verb::Create(object)));
    };
    let is_current = |map| {
        let mut fields = at(&object, map).as_object().into_iter().flatten();
        fields.all(|(name, value)| at(service, map).get(name).unwrap_or_default() == value)
    };
    let mut maps = ["/spec", "/metadata/labels", "/metadata/annotations"].into_iter();
    (!maps.all(is_current)).then(|| targets.own(SERVICE, Verb::Patch(object)))
}

fn annotations(view: &View<'_>, users: &Value) -> Labels {
    let mut all = labels(users, "/metadata/annotations");
    all.retain(|name, _| ANNOTATIONS.iter().any(|prefix| name.starts_with(prefix)));
    // The history outlives the candidate's Deployment, which is deleted to retry a template.
    let history = Record {
        stage: Stage::Idle,
        ..view.record.clone()
    };
    all.insert(RECORD.to_owned(), json!(history).to_string());
    all.insert(KEEP_REPLICAS.to_owned(), view.hides_load().to_string());
    all.insert(REJECTED.to_owned(), refusal(view).unwrap_or_default());
    all
}

/// `kubectl rollout undo` refuses a paused Deployment, and advises to resume it.
fn refusal(view: &View<'_>) -> Option<String> {
    if !view.is_rejected() {
        return None;
    }
    let kubectl = format!("kubectl -n {}", view.targets.key.namespace);
    let name = &view.targets.key.name;
    let helm = |field| annotation(view.stable.0, &format!("meta.helm.sh/release-{field}"));
    let stable = view.record.stable.as_ref();
    let stable = stable.and_then(|template| view.sets.find(&template.revision));
    let revert = match (helm("name").zip(helm("namespace")), stable) {
        _ if is_synced(view.stable.0) => "revert its commit".to_owned(),
        // Without a number, Helm restores the revision before, which may have failed too.
        (Some((release, namespace)), _) => format!(
            "find the last good revision with `helm history {release} -n {namespace}`, and run `helm rollback {release} REVISION -n {namespace}`"
        ),
        (None, Some(set)) => format!(
            "run `{kubectl} patch deployment/{name} --type=json -p \"[{{op: replace, path: /spec/template, value: $({kubectl} get replicaset/{} -o jsonpath={{.spec.template}})}}, {{op: remove, path: /spec/template/metadata/labels/pod-template-hash}}]\"`",
            text(set.0, "/metadata/name")
        ),
        (None, None) => "apply the last good manifest".to_owned(),
    };
    Some(format!(
        "{} this template failed its canary, and resuming would ship it to all users. To revert it, {revert}. To ship it anyway, run `{kubectl} rollout resume deployment/{name} --field-manager=ombre-force`",
        count(view.stable.0, "/metadata/generation")
    ))
}

/// Whether Argo CD or Flux would undo an edit that is not in Git.
fn is_synced(deployment: &Value) -> bool {
    let labels = labels(deployment, "/metadata/labels");
    annotation(deployment, "argocd.argoproj.io/tracking-id").is_some()
        || labels
            .keys()
            .any(|it| it.ends_with(".toolkit.fluxcd.io/name"))
}

fn ports(service: &Value) -> Vec<Value> {
    let ports = list(service, "/spec/ports").filter_map(Value::as_object);
    ports
        .map(|port| {
            port.clone()
                .into_iter()
                .filter(|(field, _)| field != "nodePort")
                .collect()
        })
        .collect()
}
