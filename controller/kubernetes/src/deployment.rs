//! What ombre keeps of a Deployment: the revision of its pod template, and how far its rollout is.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::json::{Labels, at, count, labels, list, text};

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

/// Reads a Deployment or a ReplicaSet in JSON.
#[derive(Clone, Copy)]
pub(crate) struct Pods<'a>(pub(crate) &'a Value);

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
        let object =
            json!({ "metadata": { "generation": generation }, "spec": spec, "status": status });
        Self {
            generation,
            revision: hash(&text),
            image: images(&template),
            rollout: Pods(&object).rollout(),
            has_available_pods: Pods(&object).available() > 0,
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

impl<'a> Pods<'a> {
    pub(crate) fn template(self) -> &'a Value {
        at(self.0, "/spec/template")
    }

    pub(crate) fn replicas(self) -> u64 {
        at(self.0, "/spec/replicas").as_u64().unwrap_or(1)
    }

    pub(crate) fn existing(self) -> u64 {
        count(self.0, "/status/replicas")
    }

    pub(crate) fn available(self) -> u64 {
        count(self.0, "/status/availableReplicas")
    }

    pub(crate) fn is_paused(self) -> bool {
        *at(self.0, "/spec/paused") == true
    }

    pub(crate) fn is_observed(self) -> bool {
        count(self.0, "/status/observedGeneration") >= count(self.0, "/metadata/generation")
    }

    pub(crate) fn has_old_pods(self) -> bool {
        count(self.0, "/status/updatedReplicas") < self.existing()
    }

    /// Whether all its pods have its template. The strategy Recreate has none for a while.
    pub(crate) fn is_rolled(self) -> bool {
        self.is_observed() && !self.has_old_pods() && (self.existing() > 0 || self.replicas() == 0)
    }

    pub(crate) fn is_stuck(self) -> bool {
        list(self.0, "/status/conditions")
            .any(|condition| text(condition, "/reason") == "ProgressDeadlineExceeded")
    }

    /// Whether it has exactly the pods that it asks for, and all are available.
    pub(crate) fn is_full(self) -> bool {
        [self.existing(), self.available()] == [self.replicas(); 2]
    }

    fn rollout(self) -> Rollout {
        match self.replicas() {
            0 => Rollout::ScaledToZero,
            _ if self.is_rolled() && self.is_full() => Rollout::Complete,
            _ if self.is_observed() && self.is_stuck() => Rollout::Stuck,
            _ => Rollout::Progressing,
        }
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

    use super::*;

    fn rollout(generation: i64, spec: &Value, status: &Value) -> Rollout {
        Deployment::new(generation, spec, status).rollout
    }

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
