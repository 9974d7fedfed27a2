//! Where a candidate's pods can run: how they spread over nodes, and whether they may run beside the stable ones at all.

use serde_json::{Value, json};

use super::resources::CANDIDATE_OF;
use crate::json::{Labels, at, count, labels, list, set, text};
use crate::selector::Selector;

const SPREADING: [&str; 2] = [
    "/spec/affinity/podAntiAffinity",
    "/spec/topologySpreadConstraints",
];
const EXCLUDING: &str =
    "/spec/affinity/podAntiAffinity/requiredDuringSchedulingIgnoredDuringExecution";

/// The user's template with other labels. The rules that spread the user's pods spread the candidate's instead.
pub(super) fn relabeled(template: &Value, candidate: &Labels) -> Value {
    let stable = labels(template, "/metadata/labels");
    let mut template = template.clone();
    set(&mut template, "/metadata", "labels", json!(candidate));
    for pointer in SPREADING {
        if let Some(rules) = template.pointer_mut(pointer) {
            retarget(rules, &stable, candidate);
        }
    }
    template
}

fn retarget(rules: &mut Value, stable: &Labels, candidate: &Labels) {
    let selector = Selector::new(at(rules, "/labelSelector"));
    if selector.matches(stable) && !selector.matches(candidate) {
        let own = json!({ "matchLabels": { CANDIDATE_OF: candidate.get(CANDIDATE_OF) } });
        return set(rules, "", "labelSelector", own);
    }
    let descend = |inner| retarget(inner, stable, candidate);
    match rules {
        Value::Array(items) => items.iter_mut().for_each(descend),
        Value::Object(fields) => fields.values_mut().for_each(descend),
        _ => {}
    }
}

/// Whether a candidate's pod keeps the pods of the user's template off its node.
pub(super) fn needs_own_nodes(template: &Value, candidate: &Labels) -> bool {
    let mut selectors = list(template, EXCLUDING).filter_map(|term| term.get("labelSelector"));
    let mut ports = list(template, "/spec/containers").flat_map(|it| list(it, "/ports"));
    let has_host_network = *at(template, "/spec/hostNetwork") == true;
    selectors.any(|selector| Selector::new(selector).matches(candidate))
        || ports.any(|port| has_host_network || count(port, "/hostPort") > 0)
}

/// What shows that two builds of a Deployment must not run at once.
pub(super) fn exclusion(deployment: &Value) -> Option<&'static str> {
    if text(deployment, "/spec/strategy/type") == "Recreate" {
        return Some("the strategy Recreate");
    }
    let surge = at(deployment, "/spec/strategy/rollingUpdate/maxSurge");
    let is_single = count(deployment, "/spec/replicas") == 1 && (*surge == 0 || *surge == "0%");
    let mut volumes = list(deployment, "/spec/template/spec/volumes");
    let has_claim = volumes.any(|volume| volume.get("persistentVolumeClaim").is_some());
    (is_single && has_claim).then_some("one replica, no surge and a volume claim")
}
