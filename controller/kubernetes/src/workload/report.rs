//! What the status of a Release says about its workload.

use ombre_release::fleet::WayBack;

use super::request::URGENT;
use super::resources::{annotation, is_hopeless, is_unexplained};
use super::view::{Provisional, View};
use crate::declaration::EXPECT;
use crate::names::candidate_name;
use crate::record::{Failure, Stage, Template};
use crate::selector::Selector;
use crate::status::Outlook::{self, Ready, Reconciling, Stalled};
use crate::status::{ON_TRIAL, Phase, Report, Revision, UNAVAILABLE, UNDECIDED};

const DESELECTED: &str = "the Service no longer selects the stable pods: revert its selector, or run `kubectl rollout resume`";

const UNREACHED: &str = "no request has reached the candidate, or one in its group, by the deadline: the release continues when traffic arrives, or with `rollout.on_no_traffic: promote`";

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
    let obstacle = view.candidate_labels().and(view.changes()).err();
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

/// Why a GitOps tool should stop waiting for the user's template, so that it can apply the next commit.
pub(super) fn stall<'r>(view: &View<'_>, report: &'r Report) -> Option<&'r str> {
    match &report.verdict {
        _ if view.is_approved() => None,
        Some((outlook, reason, _)) if *outlook == Stalled || reason == UNDECIDED => Some(reason),
        _ => view.is_rejected().then_some("FailedBack"),
    }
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
        _ if view.way_home() == Some(WayBack::Worse) => (
            Phase::Finishing,
            Stalled,
            "StableFailing",
            format!(
                "the new pods of `{name}` fail requests that the candidate serves, so the users stay on the candidate: repair or delete those pods, or commit a fix and run `kubectl rollout resume`"
            ),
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
            "users return to the Deployment `{name}` when its rollout is complete, and its new pods have served some of them"
        )),
        Stage::Suspended(canary) if is_own(&canary.build.revision) => (
            Phase::Progressing,
            Reconciling,
            ON_TRIAL,
            match view.on_trial() {
                Some(_) => "both versions fail, so a trial has stopped the candidate's pods, to see whether the stable ones recover",
                None => "the candidate's pods are starting again after a trial",
            }
            .to_owned(),
        ),
        Stage::Releasing(_) if view.provisional == Some(&Provisional::Held) && !view.is_approved() => (
            Phase::Progressing,
            Reconciling,
            UNDECIDED,
            format!(
                "the pods of `{name}` began to fail with this release, so they are not replaced: if the candidate is the cause, as by taking all connections to a database, roll it back, and otherwise promote it"
            ),
        ),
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
            Some(_) => match view.provisional? {
                Provisional::NoTraffic => (Phase::Waiting, Stalled, "NoTraffic", UNREACHED.to_owned()),
                Provisional::NoEvidence if !view.may_withdraw() => (
                    Phase::Progressing,
                    Reconciling,
                    UNDECIDED,
                    format!(
                        "evidence is missing, and `{name}` has no available pod: see `ombre status`, or commit a fix with a new value of `{URGENT}`"
                    ),
                ),
                Provisional::NoEvidence | Provisional::Undecided => (
                    Phase::Progressing,
                    Reconciling,
                    UNDECIDED,
                    "evidence is missing, or both versions fail: see `ombre status`, or commit a fix".to_owned(),
                ),
                Provisional::Promotion | Provisional::FailBack(_) | Provisional::Fix | Provisional::Held => return None,
            },
        },
        Stage::Releasing(_) | Stage::Promoting(_) if !view.may_withdraw() => (
            Phase::Waiting,
            Stalled,
            "StableUnavailable",
            format!(
                "the Deployment `{name}` has no available pod, so the last candidate keeps its users until its verdict: to ship sooner, repair the pods, or run `kubectl rollout resume`"
            ),
        ),
        Stage::Releasing(_) if view.is_needed() => waiting(&format!(
            "the pods of `{name}` fail requests, so the last candidate keeps its users until its verdict"
        )),
        _ if view.is_approved() && is_down(view) => (
            Phase::Stable,
            Reconciling,
            UNAVAILABLE,
            format!("0 of {} pods of `{name}` are ready", view.stable.replicas()),
        ),
        _ if view.is_approved() && (has_old_pods(view) || lacks_pods(view)) => {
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
            None if view.is_scaled_to_zero() => waiting(&format!(
                "the Deployment `{name}` has no replicas: scale it up to begin"
            )),
            None if view.is_vacant() => waiting("the release is starting"),
            None => {
                waiting("the new template starts once every proxy has drained the last candidate")
            }
        },
    })
}

/// The ReplicaSets tell before the Deployment's status has caught up with its template.
fn has_old_pods(view: &View<'_>) -> bool {
    view.stable.has_old_pods() || view.sets.other_than(&view.template.revision).is_some()
}

fn lacks_pods(view: &View<'_>) -> bool {
    view.stable.available() < view.stable.replicas().min(1)
}

/// Whether the Deployment has no ready pod, and no rollout that could explain it.
fn is_down(view: &View<'_>) -> bool {
    lacks_pods(view) && !(has_old_pods(view) || view.is_routed || view.stable.is_stuck())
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

fn notes(view: &View<'_>, report: &Report, obstacle: Option<Failure>) -> [Option<String>; 11] {
    let is_live = matches!(
        view.record.stage,
        Stage::Starting(_) | Stage::Releasing(_) | Stage::Suspended(_)
    );
    let obstacle = if view.is_approved() { obstacle } else { None };
    [
        stable_trouble(view),
        stable_needs(view),
        urgency(view),
        own_changes(view),
        inherited_changes(view),
        misplaced_changes(view),
        waiting_pod(view).filter(|_| is_live),
        failed_pods(view),
        obstacle.map(|it| format!("the next release cannot start, because {}", it.message)),
        (!report.shared.is_empty()).then(|| format!("edits of {} get no canary", report.shared.join(", "))),
        (is_live && view.hides_load()).then(|| "an HPA cannot see the candidate's pods, so it may not scale down until the release ends".to_owned()),
    ]
}

fn waiting_pod(view: &View<'_>) -> Option<String> {
    let trouble = view.trouble.as_ref()?;
    let Failure { reason, message } = trouble;
    Some(if is_unexplained(trouble) && !message.is_empty() {
        format!("a pod is waiting: {reason} ({message:.300})")
    } else {
        format!("a pod is waiting: {reason}")
    })
}

fn failed_pods(view: &View<'_>) -> Option<String> {
    let Stage::Failed(build, _) = &view.record.stage else {
        return None;
    };
    let set = view.sets.find(&build.revision)?;
    (set.existing() > 0).then(|| "some stable pods still run the failed template".to_owned())
}

/// A pod that lacks a volume only says `ContainerCreating`, so every reason counts while the Deployment is held back.
fn stable_trouble(view: &View<'_>) -> Option<String> {
    let trouble = view.stable_trouble.as_ref()?;
    let Failure { reason, message } = trouble;
    let cause = format!("{reason} {message:.200}");
    (is_hopeless(trouble) || view.stable.is_paused() && !view.is_approved())
        .then(|| format!("a stable pod is not ready ({})", cause.trim_end()))
}

/// The ConfigMaps and Secrets that a tool would prune, because the new template no longer names them.
fn stable_needs(view: &View<'_>) -> Option<String> {
    let stable = view.record.stable.as_ref()?;
    let own = Vec::from_iter(stable.configs.difference(&view.template.configs).cloned());
    (!own.is_empty()).then(|| {
        format!(
            "do not prune {}, which only the stable pods use",
            own.join(", ")
        )
    })
}

fn urgency(view: &View<'_>) -> Option<String> {
    let urgent = view.record.urgent.as_ref()?;
    if view.is_approved() {
        None
    } else if urgent.revision == view.template.revision {
        Some(format!("this template is urgent ({})", urgent.reason))
    } else {
        Some(format!(
            "`{URGENT}` belongs to an earlier template: change its value to hurry this one"
        ))
    }
}

fn own_changes(view: &View<'_>) -> Option<String> {
    let changes = view.changes().ok().filter(|it| !it.is_empty())?;
    (!view.is_approved()).then(|| format!("this template declares `{}`", changes.join("`, `")))
}

fn inherited_changes(view: &View<'_>) -> Option<String> {
    let stable = &view.record.stable.as_ref()?.declaration;
    (!view.is_approved() && view.template.declaration.inherits_from(stable))
        .then(|| format!("lines of `{EXPECT}` that the stable template also has no longer count"))
}

/// An easy mistake, because [`URGENT`] does belong there.
fn misplaced_changes(view: &View<'_>) -> Option<String> {
    annotation(view.stable.0, EXPECT)?;
    Some(format!(
        "`{EXPECT}` has no effect on the Deployment itself: move it to the pod template"
    ))
}

fn revision(version: &str, template: &Template) -> Revision {
    Revision {
        version: version.to_owned(),
        revision: Some(template.revision.clone()),
        image: Some(template.image.clone()),
    }
}
