//! What the status of a Release says about its workload.

use super::view::View;
use crate::json::count;
use crate::names::candidate_name;
use crate::record::{Failure, Stage, Template};
use crate::selector::Selector;
use crate::status::Outlook::{self, Ready, Reconciling, Stalled};
use crate::status::{Phase, Report, Revision};

const DESELECTED: &str = "the Service no longer selects the stable pods: revert its selector, or run `kubectl rollout resume`";

/// A workload that ombre does not run yet.
pub(super) fn unmanaged(
    template: Option<&Template>,
    outlook: Outlook,
    Failure { reason, message }: Failure,
) -> Report {
    Report {
        stable: template.map(|template| revision("stable", template)),
        verdict: Some((outlook, reason, message)),
        ..Report::default()
    }
}

pub(super) fn of(view: &View<'_>) -> Report {
    let stable = if view.is_approved() {
        Some(&view.template)
    } else {
        view.record.stable.as_ref()
    };
    let shared = view
        .template
        .configs
        .iter()
        .filter(|config| stable.is_none_or(|stable| stable.configs.contains(*config)));
    let obstacle = view.candidate_labels().err();
    let (phase, verdict) = state(view, obstacle.as_ref())
        .map(|(phase, outlook, reason, message)| (phase, (outlook, reason.to_owned(), message)))
        .unzip();
    let mut report = Report {
        stable: stable.map(|template| revision("stable", template)),
        candidate: (!view.is_approved()).then(|| revision("candidate", &view.template)),
        shared: shared.cloned().collect(),
        phase,
        verdict,
        notes: Vec::new(),
    };
    report.notes = notes(view, &report, obstacle)
        .into_iter()
        .flatten()
        .collect();
    report
}

/// `None` while the release loop has the word.
fn state<'v>(
    view: &'v View<'_>,
    obstacle: Option<&'v Failure>,
) -> Option<(Phase, Outlook, &'v str, String)> {
    let name = &view.targets.key.name;
    let is_own = |revision: &String| *revision == view.template.revision && !view.is_approved();
    let waiting = |message: &str| (Phase::Waiting, Reconciling, "Waiting", message.to_owned());
    let rolling = |message| {
        if view.stable.is_stuck() && view.stable.is_observed() && !view.is_undo() {
            (
                Phase::Finishing,
                Stalled,
                "ProgressDeadlineExceeded",
                format!(
                    "the Deployment `{name}` has exceeded its progress deadline: check its pods"
                ),
            )
        } else {
            (Phase::Finishing, Reconciling, "Finishing", message)
        }
    };
    Some(match &view.record.stage {
        _ if !view.is_approved() && misses_stable(view) => (
            Phase::Waiting,
            Stalled,
            "ServiceMismatch",
            DESELECTED.to_owned(),
        ),
        _ if view.overtaken().is_some() => waiting(&format!(
            "the promoted candidate keeps its users until the pods of `{name}` are replaced"
        )),
        Stage::Failed(build, Failure { reason, message }) if is_own(&build.revision) => {
            let advice = format!(
                "`{name}` stays paused: commit a fix or a revert, or delete the Deployment `{}` to retry",
                candidate_name(name)
            );
            (
                Phase::FailedBack,
                Stalled,
                reason,
                format!("{message}; {advice}"),
            )
        }
        Stage::Starting(build) if is_own(&build.revision) => waiting(&format!(
            "{} of {} candidate pods are ready",
            view.ready(),
            view.first_size()
        )),
        Stage::Promoting(canary) if is_own(&canary.build.revision) => rolling(format!(
            "users return to the Deployment `{name}` when its rollout is complete"
        )),
        Stage::Releasing(canary) if is_own(&canary.build.revision) => match view.traffic {
            None => waiting("the release is starting"),
            Some(_) if view.is_promoted() && view.provisional.is_none() => (
                Phase::Promoted,
                Reconciling,
                "Promoted",
                format!(
                    "the candidate serves all users, and the Deployment `{name}` is updated once every proxy has drained it"
                ),
            ),
            Some(_) => return None,
        },
        Stage::Releasing(_) | Stage::Promoting(_) if !view.may_withdraw() => (
            Phase::Waiting,
            Stalled,
            "StableUnavailable",
            format!(
                "the Deployment `{name}` has no available pod, so the last candidate keeps its users: repair its pods, or run `kubectl rollout resume`"
            ),
        ),
        _ if view.is_approved() && is_rolling(view) => {
            rolling(format!("the Deployment `{name}` is rolling out"))
        }
        _ if view.is_approved() && view.is_routed => (
            Phase::Finishing,
            Reconciling,
            "Finishing",
            format!("users are returning to the Deployment `{name}`"),
        ),
        _ if view.is_approved() && !view.is_guarded() => (
            Phase::Stable,
            Reconciling,
            "Adopting",
            format!("new templates of `{name}` are not held back yet"),
        ),
        _ if view.is_approved() => (
            Phase::Stable,
            Ready,
            "Stable",
            "the stable version serves all users".to_owned(),
        ),
        _ if view.service.is_none() => (Phase::Waiting, Stalled, "ServiceMismatch", mismatch(name)),
        _ => match obstacle {
            Some(Failure { reason, message }) => (Phase::Waiting, Stalled, reason, message.clone()),
            None => {
                waiting("the new template starts once every proxy has drained the last candidate")
            }
        },
    })
}

/// The ReplicaSets tell before the Deployment's status has caught up with its template.
fn is_rolling(view: &View<'_>) -> bool {
    view.stable.has_old_pods()
        || view.sets.other_than(&view.template.revision).is_some()
        || view.stable.available() < view.stable.replicas().min(1)
}

fn misses_stable(view: &View<'_>) -> bool {
    let both = view
        .service
        .and_then(Selector::of_service)
        .zip(view.record.stable.as_ref());
    both.is_some_and(|(selector, stable)| !selector.matches(&stable.labels))
}

pub(super) fn mismatch(deployment: &str) -> String {
    format!(
        "`spec.workload.service` names no Service that selects the pods of the Deployment `{deployment}`: correct it"
    )
}

fn notes(view: &View<'_>, report: &Report, obstacle: Option<Failure>) -> [Option<String>; 5] {
    let is_live = matches!(view.record.stage, Stage::Starting(_) | Stage::Releasing(_));
    let obstacle = if view.is_approved() { obstacle } else { None };
    [
        view.trouble.as_ref().filter(|_| is_live).map(|trouble| format!("a pod is waiting: {}", trouble.reason)),
        (matches!(view.record.stage, Stage::Failed(..)) && count(view.stable.0, "/status/updatedReplicas") > 0).then(|| "some stable pods still run the failed template".to_owned()),
        obstacle.map(|it| format!("the next release cannot start, because {}", it.message)),
        (!report.shared.is_empty()).then(|| format!("edits of {} get no canary", report.shared.join(", "))),
        (is_live && view.hides_load()).then(|| "an HPA cannot see the candidate's pods, so it may not scale down until the release ends".to_owned()),
    ]
}

fn revision(version: &str, template: &Template) -> Revision {
    Revision {
        version: version.to_owned(),
        revision: Some(template.revision.clone()),
        image: Some(template.image.clone()),
    }
}
