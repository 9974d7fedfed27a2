//! What ombre keeps of a Deployment: the revision of its pod template, and how far its rollout is.

use std::collections::BTreeSet;

use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::json::{Labels, labels, list};

/// `kubectl rollout restart` sets it.
const RESTARTED_AT: &str = "kubectl.kubernetes.io/restartedAt";

/// A Deployment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Deployment {
    pub(crate) generation: i64,
    /// A hash of `template`.
    pub(crate) revision: String,
    /// The images of its containers, separated by commas.
    pub(crate) image: String,
    pub(crate) rollout: Rollout,
    pub(crate) has_available_pods: bool,
    pub(crate) pod_labels: Labels,
    /// The record of a candidate that ombre runs.
    pub(crate) record: Option<String>,
    /// The pod template without its identity, as JSON.
    template: String,
}

/// Whether all pods have the template.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rollout {
    /// It has no replicas.
    ScaledToZero,
    /// Not yet.
    Progressing,
    /// It has exceeded its progress deadline.
    Stuck,
    /// Its generation is observed, all replicas are updated and available, and no old one remains.
    Complete,
}

impl Deployment {
    /// Reads `metadata.generation`, `spec` and `status`.
    pub fn new(generation: i64, spec: &Value, status: &Value) -> Self {
        let template = without_identity(spec);
        let text = template.to_string();
        Self {
            generation,
            revision: hash(&text),
            image: images(&template),
            rollout: rollout(generation, spec, status),
            has_available_pods: number(status, "availableReplicas") > 0,
            template: text,
            pod_labels: labels(spec, "/template/metadata/labels"),
            record: None,
        }
    }

    /// The first field in which the pod templates differ.
    pub(crate) fn difference(&self, other: &Self) -> Option<String> {
        let parse = |it: &Self| serde_json::from_str(&it.template).ok();
        difference("spec.template", &parse(self)?, &parse(other)?)
    }
}

/// The revision of a pod template with all its labels. Only a restart leaves it the same.
pub(crate) fn revision(template: &Value) -> String {
    let mut template = template.clone();
    strip(&mut template, &BTreeSet::new());
    hash(&template.to_string())
}

pub(crate) fn images(template: &Value) -> String {
    let images =
        list(template, "/spec/containers").filter_map(|container| container.get("image")?.as_str());
    images.collect::<Vec<_>>().join(",")
}

fn hash(text: &str) -> String {
    hex::encode(Vec::from_iter(Sha256::digest(text).into_iter().take(5)))
}

fn number(object: &Value, field: &str) -> i64 {
    object.get(field).and_then(Value::as_i64).unwrap_or(0)
}

fn rollout(generation: i64, spec: &Value, status: &Value) -> Rollout {
    let wanted = spec.get("replicas").and_then(Value::as_i64).unwrap_or(1);
    let counts = ["replicas", "updatedReplicas", "availableReplicas"];
    let is_stuck = |it: &Value| {
        it.get("reason")
            .is_some_and(|it| it == "ProgressDeadlineExceeded")
    };
    match () {
        () if wanted == 0 => Rollout::ScaledToZero,
        () if number(status, "observedGeneration") < generation => Rollout::Progressing,
        () if counts.iter().all(|it| number(status, it) == wanted) => Rollout::Complete,
        () if list(status, "/conditions").any(is_stuck) => Rollout::Stuck,
        () => Rollout::Progressing,
    }
}

/// The labels of the selector must differ between two Deployments, also where affinities and spread constraints repeat them.
fn without_identity(spec: &Value) -> Value {
    let labels = spec.pointer("/selector/matchLabels");
    let labels = labels.and_then(Value::as_object).into_iter().flatten();
    let expressions = list(spec, "/selector/matchExpressions");
    let expressions = expressions.filter_map(|it| it.get("key")?.as_str());
    let identity = BTreeSet::from_iter(labels.map(|(key, _)| key.as_str()).chain(expressions));
    let mut template = spec.get("template").cloned().unwrap_or_default();
    strip(&mut template, &identity);
    template
}

fn strip(value: &mut Value, identity: &BTreeSet<&str>) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|it| strip(it, identity)),
        Value::Object(fields) => fields.retain(|name, field| {
            match (name.as_str(), &mut *field) {
                ("labels" | "matchLabels", Value::Object(labels)) => {
                    labels.retain(|key, _| !identity.contains(key.as_str()));
                }
                ("matchExpressions", Value::Array(tests)) => tests.retain(|test| {
                    let key = test.get("key").and_then(Value::as_str);
                    key.is_none_or(|key| !identity.contains(key))
                }),
                ("annotations", Value::Object(all)) => drop(all.remove(RESTARTED_AT)),
                (_, field) => strip(field, identity),
            }
            let is_map = matches!(name.as_str(), "labels" | "annotations");
            !(field.is_null() || is_map && field.as_object().is_some_and(|it| it.is_empty()))
        }),
        _ => {}
    }
}

fn difference(path: &str, one: &Value, other: &Value) -> Option<String> {
    let within = match (one, other) {
        _ if one == other => return None,
        (Value::Object(one), Value::Object(other)) => {
            one.keys().chain(other.keys()).find_map(|key| {
                let [one, other] = [one, other].map(|it| it.get(key).unwrap_or(&Value::Null));
                difference(&format!("{path}.{key}"), one, other)
            })
        }
        (Value::Array(one), Value::Array(other)) => {
            let mut pairs = one.iter().zip(other).enumerate();
            pairs.find_map(|(index, (one, other))| {
                difference(&format!("{path}[{index}]"), one, other)
            })
        }
        _ => None,
    };
    Some(within.unwrap_or_else(|| path.to_owned()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn spec(track: &str) -> Value {
        let labels = json!({ "app": "shop", "track": track });
        let own = json!({ "matchExpressions": [{ "key": "track", "operator": "In", "values": [track] }] });
        json!({ "replicas": 2, "selector": { "matchLabels": labels }, "template": {
            "metadata": { "labels": labels },
            "spec": {
                "containers": [{ "name": "shop", "image": "shop:1" }, { "name": "log", "image": "log:7" }],
                "topologySpreadConstraints": [{ "labelSelector": { "matchLabels": labels } }, { "labelSelector": own }],
            },
        } })
    }

    #[test]
    fn revision_ignores_identity_only() {
        let stable = Deployment::new(1, &spec("stable"), &Value::Null);
        assert_eq!(stable.image, "shop:1,log:7");
        let (metadata, container) = ("/template/metadata", "/template/spec/containers/1");
        for (parent, field, value, expected) in [
            ("", "replicas", json!(9), None),
            (metadata, "creationTimestamp", json!(null), None),
            (
                metadata,
                "annotations",
                json!({ RESTARTED_AT: "now" }),
                None,
            ),
            (
                metadata,
                "annotations",
                json!({ "checksum": "1" }),
                Some("metadata.annotations"),
            ),
            (
                "/template/metadata/labels",
                "team",
                json!("a"),
                Some("metadata.labels"),
            ),
            (
                container,
                "image",
                json!("log:8"),
                Some("spec.containers[1].image"),
            ),
            (
                container,
                "env",
                json!([{ "name": "A" }]),
                Some("spec.containers[1].env"),
            ),
        ] {
            let mut spec = spec("candidate");
            spec.pointer_mut(parent).unwrap()[field] = value;
            let candidate = Deployment::new(7, &spec, &Value::Null);
            let expected = expected.map(|it| format!("spec.template.{it}"));
            assert_eq!(
                candidate.revision == stable.revision,
                expected.is_none(),
                "{field}"
            );
            assert_eq!(candidate.difference(&stable), expected, "{field}");
        }
    }

    #[test]
    fn rollout_is_complete_without_old_or_unavailable_pods() {
        for (name, [observed, all, updated, available], expected) in [
            ("complete", [5, 2, 2, 2], Rollout::Complete),
            (
                "status of the template before",
                [4, 2, 2, 2],
                Rollout::Progressing,
            ),
            ("an old pod remains", [5, 3, 2, 2], Rollout::Progressing),
            ("only old pods", [5, 2, 0, 2], Rollout::Progressing),
            ("a pod starts", [5, 2, 2, 1], Rollout::Progressing),
        ] {
            let status = json!({ "observedGeneration": observed, "replicas": all, "updatedReplicas": updated, "availableReplicas": available });
            assert_eq!(rollout(5, &spec("a"), &status), expected, "{name}");
        }
        let stuck = json!({ "observedGeneration": 5, "conditions": [{ "reason": "ProgressDeadlineExceeded" }] });
        assert_eq!(rollout(5, &spec("a"), &stuck), Rollout::Stuck);
        assert_eq!(rollout(6, &spec("a"), &stuck), Rollout::Progressing);
        assert_eq!(
            rollout(5, &json!({ "replicas": 0 }), &stuck),
            Rollout::ScaledToZero
        );
    }
}
