//! Decides the next writes of a workload. Each is safe by itself, so a crash or a conflict after any of them loses nothing.
//!
//! ```text
//! Idle -> Starting -> Releasing <-> Promoting -> Idle
//!            `-----------`-> Failed -> Idle, with another template
//! ```

use std::time::Duration;

use ombre_plan::share::Share;

use super::request::{PAUSED, Request, STALLED, Step, URGENT, Verb, Wait};
use super::resources::{DEPLOYMENT, SERVICE, annotation, is_hopeless};
use super::view::{Provisional, Verdict, View};
use super::{capacity, exposure};
use crate::deployment::revision;
use crate::json::{at, count, text};
use crate::names::{Proxy, candidate_name};
use crate::record::{Canary, Failure, Record, Stage, Template, Urgency};
use crate::settings::Hold;
use crate::status::Event;
use crate::track::Build;

/// The time that kube-proxy or a mesh takes to follow endpoints.
const SETTLE: Duration = Duration::from_secs(1);
/// Envoy Gateway creates a rule's cluster only with its first endpoint. After an edit of a route, its proxies may wait 15 s
/// for endpoints that it does not send again, and take no new cluster meanwhile.
const NEW_CLUSTER: Duration = Duration::from_secs(20);
/// How long pods get to overcome a reason such as `ImagePullBackOff`.
const GRACE: Duration = Duration::from_secs(30);
/// An eviction can take the only pod of a good candidate.
const MAX_RESTARTS: u8 = 2;
/// The characters of [`URGENT`] that count.
const LONGEST_REASON: usize = 200;
const FAILED: &str = "this template failed its canary: commit a fix or a revert";
const RESUME: &str = "`kubectl rollout resume` ships the current template without a canary";

type Transition = (Stage, Option<(Wait, Duration)>);

/// In the order of their urgency. `stall` is the reason for which the status gives up on the user's template.
pub(super) fn of(view: &View<'_>, stall: Option<&str>) -> Vec<Step> {
    if view.record.stage == Stage::Left && view.is_leaving {
        return view
            .spec
            .is_none()
            .then(|| view.targets.own(DEPLOYMENT, Verb::Delete).into())
            .into_iter()
            .collect();
    }
    // Every moment of an incident costs requests, so the record follows afterwards.
    if view.is_undo() && view.stable.is_paused() {
        return vec![view.targets.pause(None, None).into()];
    }
    let is_exposed = !view.is_leaving || view.targets.service.is_some();
    let service = view
        .service
        .filter(|_| is_exposed)
        .and_then(|users| exposure::expose(view, users));
    // The Service arms the admission policies. Its updates come later, so that one that a webhook undoes blocks no release.
    if view.targets.service.is_none()
        && let Some(request) = service
    {
        return vec![request.into()];
    }
    let steps: Vec<_> = [
        note_urgency(view).map(Step::from),
        advance(view),
        pause(view, stall),
        capacity::scale(view),
        capacity::autoscale(view).map(Step::from),
        capacity::grow_stable(view).map(Step::from),
        converge(view).map(Step::from),
        service.map(Step::from),
    ]
    .into_iter()
    .flatten()
    .collect();
    if steps.is_empty() {
        leave(view).map(Step::from).into_iter().collect()
    } else {
        steps
    }
}

/// Binds a new value of the annotation to the current template.
fn note_urgency(view: &View<'_>) -> Option<Request> {
    let reason = annotation(view.stable.0, URGENT).filter(|it| !matches!(*it, "" | "false"));
    let urgent = reason.map(|reason| Urgency {
        reason: format!("{reason:.LONGEST_REASON$}"),
        revision: view.template.revision.clone(),
    });
    let noted = view.record.urgent.as_ref().map(|it| &it.reason);
    if noted == urgent.as_ref().map(|it| &it.reason) {
        return None;
    }
    Some(view.targets.record(&Record {
        urgent,
        ..view.record.clone()
    }))
}

fn advance(view: &View<'_>) -> Option<Step> {
    if let Some(promoted) = view.overtaken() {
        return catch_up(view, Template::new(&promoted));
    }
    let mut record = view.record.clone();
    if view.is_approved() && record.stable.as_ref() != Some(&view.template) {
        record.accept(view.template.clone());
        return Some(view.targets.record(&record).into());
    }
    let is_outdated =
        |build: &Build| view.is_approved() || build.revision != view.template.revision;
    let (stage, wait) = match &view.record.stage {
        Stage::Idle => {
            let Some(failure) = view.record.failure_of(&view.template.revision) else {
                return start(view).map(Step::from);
            };
            record.forget(&view.template.revision);
            (Stage::Failed(attempt(view), failure.clone()), None)
        }
        Stage::Left => (Stage::Idle, None),
        Stage::Starting(build) | Stage::Failed(build, _) if is_outdated(build) => {
            (Stage::Idle, None)
        }
        Stage::Failed(..) => return None,
        Stage::Starting(build) => starting(view, build),
        Stage::Releasing(canary) | Stage::Promoting(canary) if is_outdated(&canary.build) => {
            outdated(view, canary)?
        }
        Stage::Releasing(_) if may_restart(view) => {
            record.restarts += 1;
            (Stage::Starting(attempt(view)), None)
        }
        Stage::Releasing(canary) => releasing(view, canary)?,
        Stage::Promoting(_) if has_arrived(view) => {
            record.accept(view.template.clone());
            (Stage::Idle, Some((Wait::Ready, SETTLE)))
        }
        // Only once it is paused again, or the rollout would pass for a person's.
        Stage::Promoting(canary) => (view.is_demoted() && view.stable.is_paused())
            .then(|| (Stage::Releasing(canary.clone()), None))?,
    };
    if let (Stage::Idle, Some((revision, failure))) = (&stage, view.failure()) {
        record.remember(revision, failure);
    }
    Some(Step {
        request: view.targets.record(&Record { stage, ..record }),
        wait,
    })
}

/// Finishes the release of a promoted template that a new commit has replaced.
fn catch_up(view: &View<'_>, promoted: Template) -> Option<Step> {
    let mut record = view.record.clone();
    let has_caught_up = if view.stable.is_paused() {
        view.sets.other_than(&promoted.revision).is_none()
            && view
                .sets
                .find(&promoted.revision)
                .is_some_and(|set| set.available() >= view.stable.replicas())
    } else {
        // The new commit is a hotfix.
        has_arrived(view)
    };
    let (stage, wait) = match &view.record.stage {
        _ if has_caught_up => {
            record.accept(promoted);
            (Stage::Idle, Some((Wait::Ready, SETTLE)))
        }
        Stage::Releasing(canary) => promote(view, canary)?,
        _ => return None,
    };
    let request = view.targets.record(&Record { stage, ..record });
    Some(Step { request, wait })
}

/// While the user's template is held back, keeps the user's pods on the newest promoted one.
fn converge(view: &View<'_>) -> Option<Request> {
    if view.is_approved() || view.promoting().is_some() {
        return None;
    }
    let sets = &view.sets;
    if let (Stage::Promoting(_), Some(promoted)) = (&view.record.stage, view.overtaken()) {
        let revision = revision(&promoted);
        return match sets.find(&revision) {
            Some(_) => sets.roll_to(&revision),
            None => Some(sets.create(promoted)),
        };
    }
    let stable = &view.record.stable.as_ref()?.revision;
    // A rollout that is paused for a doubt may go on.
    let is_undecided = view.record.stage.canary().is_some_and(|canary| {
        view.failure().is_none() && sets.find(&canary.build.revision).is_some()
    });
    let pruned = sets.prune(stable, &view.template.revision);
    if pruned.is_some() || is_undecided || view.exclusion().is_some() {
        return pruned;
    }
    sets.roll_to(stable)
}

fn start(view: &View<'_>) -> Option<Request> {
    if view.is_approved()
        || view.is_leaving
        || !view.is_vacant()
        || !view.stable.is_observed()
        || view.service.is_none()
    {
        return None;
    }
    let labels = view.candidate_labels().ok()?;
    Some(view.targets.deploy(
        &Record {
            stage: Stage::Starting(attempt(view)),
            restarts: 0,
            ..view.record.clone()
        },
        Some(&labels),
    ))
}

fn attempt(view: &View<'_>) -> Build {
    let candidate = view.candidate.0;
    Build {
        revision: view.template.revision.clone(),
        image: view.template.image.clone(),
        attempt: format!(
            "{:.4}{}",
            text(candidate, "/metadata/uid"),
            count(candidate, "/metadata/generation")
        ),
        is_urgent: false,
    }
}

/// Whether the candidate has lost its pods, and nothing else speaks against it.
fn may_restart(view: &View<'_>) -> bool {
    let is_intact = view
        .record
        .stage
        .canary()
        .is_some_and(|canary| canary.pods == view.pods.revision);
    view.ready() == 0
        && is_intact
        && view.record.restarts < MAX_RESTARTS
        && view
            .traffic
            .is_some_and(|traffic| traffic.share > Share::ZERO)
        && !view.trouble.as_ref().is_some_and(is_hopeless)
}

fn starting(view: &View<'_>, build: &Build) -> Transition {
    let pods = &view.pods;
    if view.is_leaving || view.isolation.check(&pods.labels).is_err() {
        return (Stage::Idle, None);
    }
    if view.candidate.is_rolled() && view.ready() >= view.first_size() {
        let settle = match view.settings.proxy() {
            Proxy::EnvoyGateway => NEW_CLUSTER,
            Proxy::Gateway | Proxy::Istio => SETTLE,
        };
        return (
            Stage::Releasing(Canary {
                build: build.clone(),
                pods: pods.revision.clone(),
                size: view.first_share(),
            }),
            Some((Wait::Ready, settle)),
        );
    }
    overdue(view, build)
}

/// Fails a build whose pods stay unready.
fn overdue(view: &View<'_>, build: &Build) -> Transition {
    let deadline = Duration::from_secs(
        at(view.stable.0, "/spec/progressDeadlineSeconds")
            .as_u64()
            .unwrap_or(600),
    );
    let patience = if view.trouble.as_ref().is_some_and(is_hopeless) {
        deadline.min(GRACE)
    } else {
        deadline
    };
    let failure = unready(
        view,
        "ProgressDeadlineExceeded",
        "the candidate's pods did not become ready",
    );
    (
        Stage::Failed(build.clone(), failure),
        Some((Wait::Unready, patience)),
    )
}

fn releasing(view: &View<'_>, canary: &Canary) -> Option<Transition> {
    let pods = &view.pods;
    let failure = match view.traffic.map(|traffic| &traffic.verdict) {
        _ if view.ready() == 0 => Some(unready(
            view,
            "NoReadyPods",
            "the candidate lost its last ready pod",
        )),
        Some(Verdict::Failed(why)) => Some(Failure::new("FailedBack", why)),
        _ if pods.revision != canary.pods => Some(Failure::new(
            "CandidateEdited",
            "the candidate Deployment was edited, so its pods no longer test this template",
        )),
        _ => None,
    };
    let size = view.traffic.map_or(canary.size, |traffic| traffic.upcoming);
    if let Some(failure) = failure {
        view.may_withdraw()
            .then(|| (Stage::Failed(canary.build.clone(), failure), None))
    } else if view.is_promoted() {
        promote(view, canary)
    } else if (view.is_leaving || view.isolation.check(&pods.labels).is_err())
        && view.may_withdraw()
    {
        Some((Stage::Idle, None))
    } else if view.failure().is_some() {
        None
    } else if size > canary.size {
        grown(view, canary)
    } else {
        (view.ready() < view.size(size) && view.may_withdraw())
            .then(|| overdue(view, &canary.build))
    }
}

/// Ends a candidate whose template was replaced. While no stable pod could take its users, its release goes on, so that
/// the next commit gets its turn after the promotion, or once it has proved no better.
fn outdated(view: &View<'_>, canary: &Canary) -> Option<Transition> {
    let is_no_better = view.provisional == Some(&Provisional::Undecided) && !view.is_approved();
    if view.may_withdraw() || is_no_better {
        Some((Stage::Idle, None))
    } else if let Stage::Releasing(_) = view.record.stage {
        grown(view, canary)
    } else {
        None
    }
}

/// Sizes a candidate for its next step.
fn grown(view: &View<'_>, canary: &Canary) -> Option<Transition> {
    let size = view.traffic?.upcoming;
    (size > canary.size).then(|| {
        (
            Stage::Releasing(Canary {
                size,
                ..canary.clone()
            }),
            None,
        )
    })
}

/// The stable pods stay as they are until the watch has ended, unless a hotfix waits for the candidate.
fn promote(view: &View<'_>, canary: &Canary) -> Option<Transition> {
    let drained = Some((Wait::Drained, view.drain()));
    (view.provisional != Some(&Provisional::Promotion) || view.has_waiting_hotfix())
        .then(|| (Stage::Promoting(canary.clone()), drained))
}

/// Whether the user's Deployment runs the promoted template at full size.
fn has_arrived(view: &View<'_>) -> bool {
    let stable = view.stable;
    view.traffic.map_or(!view.is_routed, |traffic| {
        traffic.verdict == Verdict::Promoted
    }) && stable.is_rolled()
        && stable.available() >= stable.replicas()
        && (stable.existing() > 0 || !stable.is_paused())
}

fn unready(view: &View<'_>, reason: &str, what: &str) -> Failure {
    match &view.trouble {
        Some(Failure { reason, message }) => {
            Failure::new(reason, format!("{what} ({reason}: {message:.500})"))
        }
        None => Failure::new(reason, what),
    }
}

fn pause(view: &View<'_>, stall: Option<&str>) -> Option<Step> {
    let (stable, is_standing) = (
        view.stable,
        view.settings.hold == Hold::Pause && !view.is_leaving,
    );
    let noted = annotation(stable.0, PAUSED);
    let stuck = format!(
        "the rollout of {} is stuck, and ombre waits for a fix: {RESUME}",
        view.template.revision
    );
    let is_cleared = view
        .promoting()
        .map_or_else(|| view.is_approved(), |_| !view.is_demoted());
    let is_finishing = view.promoting().is_some() || view.overtaken().is_some();
    let (reason, wait) = if !is_cleared && view.is_rejected() {
        (Some(FAILED.to_owned()), None)
    } else if !is_cleared {
        (
            Some(format!("ombre has not promoted this template: {RESUME}")),
            None,
        )
    } else if view.promoting().is_some() && view.traffic.is_none() && view.is_routed
        || is_standing && !stable.is_observed()
    {
        return None;
    } else if is_standing && stable.is_rolled() && !is_finishing {
        (
            Some(format!(
                "ombre keeps it paused to hold back the next template: {RESUME}"
            )),
            None,
        )
    } else if is_standing
        && if stable.is_paused() {
            noted == Some(&stuck)
        } else {
            stable.is_stuck()
        }
    {
        // The admission policy refuses new templates until it is paused.
        (Some(stuck), Some((Wait::Stuck, 5 * SETTLE)))
    } else {
        (None, None)
    };
    let stall = reason.as_ref().and(stall);
    let is_current = stable.is_paused() == reason.is_some()
        && noted == reason.as_deref()
        && annotation(stable.0, STALLED) == stall;
    (!is_current).then(|| Step {
        request: view.targets.pause(reason.as_deref(), stall),
        wait,
    })
}

/// The last writes after the Release is gone. Without the Service, the admission policies leave the Deployment alone.
fn leave(view: &View<'_>) -> Option<Request> {
    let targets = view.targets;
    if !view.is_leaving || !view.is_vacant() || view.record.stage.canary().is_some() {
        return None;
    }
    if targets.service.is_some() {
        return Some(targets.own(SERVICE, Verb::Delete));
    }
    let (is_warning, mut note) = (
        view.stable.is_paused(),
        "ombre no longer manages this Deployment".to_owned(),
    );
    if is_warning {
        note += &format!(
            "; it stays paused, because its template was not promoted: revert it first, or {RESUME}"
        );
    }
    let request = if view.spec.is_some() && view.settings.proxy() == Proxy::Gateway {
        note += &format!(
            "; its routes stay until you delete the Deployment `{}`",
            candidate_name(&targets.key.name)
        );
        targets.record(&Record {
            stage: Stage::Left,
            ..view.record.clone()
        })
    } else {
        targets.own(DEPLOYMENT, Verb::Delete)
    };
    Some(targets.announce(
        request,
        Event {
            is_warning,
            reason: "Unmanaged".to_owned(),
            note,
        },
    ))
}
