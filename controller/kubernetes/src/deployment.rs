//! What ombre keeps of a Deployment: the revision of its pod template, and how far its rollout is.

use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::json::{at, count, list, text};

/// `kubectl rollout restart` sets it.
const RESTARTED_AT: &str = "kubectl.kubernetes.io/restartedAt";

/// What the documents need of a Deployment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Deployment {
    /// The record of a candidate that ombre runs.
    pub(crate) record: Option<String>,
}

/// Reads a Deployment or a ReplicaSet in JSON.
#[derive(Clone, Copy)]
pub(crate) struct Pods<'a>(pub(crate) &'a Value);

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
}

/// The revision of a pod template. Only a restart leaves it the same.
pub(crate) fn revision(template: &Value) -> String {
    let mut template = template.clone();
    strip(&mut template);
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

/// Removes the time of a restart, and what the API server may or may not write.
fn strip(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(strip),
        Value::Object(fields) => fields.retain(|name, field| {
            match (name.as_str(), &mut *field) {
                ("annotations", Value::Object(all)) => drop(all.remove(RESTARTED_AT)),
                (_, field) => strip(field),
            }
            let is_map = matches!(name.as_str(), "labels" | "annotations");
            !(field.is_null() || is_map && field.as_object().is_some_and(|it| it.is_empty()))
        }),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn revision_ignores_only_a_restart() {
        let stable = json!({
            "metadata": { "labels": { "app": "shop" } },
            "spec": { "containers": [{ "image": "shop:1" }, { "image": "log:7" }] },
        });
        assert_eq!(images(&stable), "shop:1,log:7");
        for (parent, field, value, is_same) in [
            ("/metadata", "creationTimestamp", json!(null), true),
            (
                "/metadata",
                "annotations",
                json!({ RESTARTED_AT: "now" }),
                true,
            ),
            (
                "/metadata",
                "annotations",
                json!({ "checksum": "1" }),
                false,
            ),
            ("/metadata/labels", "team", json!("a"), false),
            ("/spec/containers/1", "image", json!("log:8"), false),
            ("/spec/containers/1", "env", json!([{ "name": "A" }]), false),
        ] {
            let mut template = stable.clone();
            template.pointer_mut(parent).unwrap()[field] = value;
            assert_eq!(revision(&template) == revision(&stable), is_same, "{field}");
        }
    }

    #[test]
    fn rollout_is_complete_without_old_or_unavailable_pods() {
        for (name, [observed, all, updated, available], expected) in [
            ("complete", [5, 2, 2, 2], true),
            ("status of the template before", [4, 2, 2, 2], false),
            ("an old pod remains", [5, 3, 2, 2], false),
            ("only old pods", [5, 2, 0, 2], false),
            ("a pod starts", [5, 2, 2, 1], false),
        ] {
            let status = json!({ "observedGeneration": observed, "replicas": all, "updatedReplicas": updated, "availableReplicas": available });
            let object = json!({ "metadata": { "generation": 5 }, "spec": { "replicas": 2 }, "status": status });
            let pods = Pods(&object);
            assert_eq!(pods.is_rolled() && pods.is_full(), expected, "{name}");
        }
    }
}
