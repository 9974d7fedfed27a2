//! Sizes the candidate for its share. Where the user's HPA cannot see the candidate's pods, a copy of it adds pods for their
//! load, and the user's Deployment grows along, so that it can take the users back.

use std::time::Duration;

use serde_json::json;

use super::request::{Request, Step, Verb, Wait};
use super::resources::{DEPLOYMENT, HPA, candidate_of};
use super::view::View;
use crate::json::{at, list, text};
use crate::record::Stage;

/// Metrics of other types measure the whole service, so the user's HPA sees them.
const PER_POD: [&str; 3] = ["Resource", "ContainerResource", "Pods"];

pub(super) fn scale(view: &View<'_>) -> Option<Step> {
    let now = view.candidate.replicas();
    let (replicas, wait) = match (&view.record.stage, view.record.stage.canary()) {
        (Stage::Starting(_), _) => (view.first_size().max(now), None),
        (_, Some(_)) if view.failure().is_some() => return None,
        (_, Some(_)) if let Some(size) = size_on_trial(view) => {
            (size.min(now), Some((Wait::Drained, Duration::ZERO)))
        }
        (Stage::Suspended(_), _) if view.traffic.is_none() => return None,
        (_, Some(canary)) if view.targets.autoscaler.is_some() => {
            (view.size(canary.size).max(now), None)
        }
        (_, Some(canary)) => (view.size(canary.size), None),
        _ if view.is_routed => return None,
        _ => (0, Some((Wait::Drained, view.drain()))),
    };
    let request = view.targets.own(DEPLOYMENT, Verb::scale(replicas));
    (replicas != now).then_some(Step { request, wait })
}

/// Whether the pods that a trial gives up have ended.
pub(super) fn is_lowered(view: &View<'_>) -> bool {
    let pods = view.candidate.replicas().max(view.candidate.existing());
    size_on_trial(view).is_some_and(|size| pods <= size) && !view.is_terminating
}

/// The record changes first. Otherwise the missing pods would fail the template.
fn size_on_trial(view: &View<'_>) -> Option<u64> {
    match (&view.record.stage, view.on_trial()?) {
        (Stage::Suspended(_), _) => Some(0),
        (Stage::Releasing(canary), share) if canary.size <= share => Some(view.size(share)),
        _ => None,
    }
}

/// Keeps the candidate's HPA while it has users. It never scales down, which would undo the pods for the next step.
pub(super) fn autoscale(view: &View<'_>) -> Option<Request> {
    let users = view.autoscaler.unwrap_or_default();
    let metrics = list(users, "/spec/metrics").filter(|it| PER_POD.contains(&text(it, "/type")));
    let metrics = Vec::from_iter(metrics);
    let is_needed = view.hides_load()
        && view.traffic.is_some()
        && view.failure().is_none()
        && view.on_trial().is_none()
        && !metrics.is_empty();
    let spec = json!({
        "scaleTargetRef": { "apiVersion": "apps/v1", "kind": "Deployment", "name": at(view.candidate.0, "/metadata/name") },
        "maxReplicas": at(users, "/spec/maxReplicas"),
        "metrics": metrics,
        "behavior": { "scaleUp": at(users, "/spec/behavior/scaleUp"), "scaleDown": { "selectPolicy": "Disabled" } },
    });
    let object = view.targets.object(HPA, json!({}), spec);
    let differs = |own, field| at(own, field) != at(&object, field);
    let verb = match view.targets.autoscaler {
        None if is_needed => Verb::Create(object),
        Some(own) if candidate_of(own).is_none() => return None,
        Some(_) if !is_needed => Verb::Delete,
        Some(own) if differs(own, "/spec/maxReplicas") || differs(own, "/spec/metrics") => {
            Verb::Patch(object)
        }
        _ => return None,
    };
    Some(view.targets.own(HPA, verb))
}

pub(super) fn grow_stable(view: &View<'_>) -> Option<Request> {
    view.targets.autoscaler?;
    let limit = at(view.autoscaler?, "/spec/maxReplicas").as_u64()?;
    let needed = view.candidate.replicas().min(limit);
    let is_short = (1..needed).contains(&view.stable.replicas());
    is_short.then(|| view.targets.users(Verb::scale(needed)))
}
