//! Moves the record of a workload from stage to stage.
//!
//! ```text
//!                     Suspended
//!                         |
//! Idle -> Starting -> Releasing <-> Promoting -> Idle
//!            `-----------`-> Failed -> Idle, with another template
//! ```

use std::time::Duration;

use ombre_plan::share::Share;
use ombre_release::fleet::WayBack;

use super::request::{Request, Step, Wait};
use super::view::{Provisional, Verdict, View};
use crate::deployment::revision;
use crate::json::{at, count, text};
use crate::names::Proxy;
use crate::record::{Canary, Failure, Record, Stage, Template};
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

type Transition = (Stage, Option<(Wait, Duration)>);

pub(super) fn advance(view: &View<'_>) -> Option<Step> {
    // A failover of the old build would take the users who try the new pods.
    let stable_build = arrived_build(view);
    if stable_build.is_some() && stable_build != view.record.stable_build {
        let record = Record {
            stable_build,
            ..view.record.clone()
        };
        return Some(view.targets.record(&record).into());
    }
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
        Stage::Releasing(canary) | Stage::Suspended(canary) | Stage::Promoting(canary)
            if is_outdated(&canary.build) =>
        {
            outdated(view, canary)?
        }
        Stage::Suspended(canary) => suspended(view, canary)?,
        Stage::Releasing(_) if may_restart(view) => {
            record.restarts += 1;
            (Stage::Starting(attempt(view)), None)
        }
        Stage::Releasing(canary) => releasing(view, canary)?,
        Stage::Promoting(_) if awaits_users(view) && may_return(view) => {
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
    let (stage, wait) = match &view.record.stage {
        _ if awaits_users(view) && may_return(view) => {
            record.accept(promoted);
            (Stage::Idle, Some((Wait::Ready, SETTLE)))
        }
        Stage::Releasing(canary) => promote(view, canary)?,
        _ => return None,
    };
    let request = view.targets.record(&Record { stage, ..record });
    Some(Step { request, wait })
}

fn start(view: &View<'_>) -> Option<Request> {
    if view.is_approved()
        || view.is_leaving
        || view.is_scaled_to_zero()
        || !view.is_vacant()
        || !view.stable.is_observed()
        || view.service.is_none()
        || view.changes().is_err()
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
        changes: view.changes().unwrap_or_default(),
        stable: None,
        stable_at_start: match view.record.stage.canary() {
            Some(restarted) => restarted.build.stable_at_start,
            // On a quiet service, the last requests may be older than the loss of its pods.
            None if view.stable.available() == 0 && !view.stable_pods.are_failing => None,
            None => view.stable_pods.recent,
        },
        has_safeguards: true,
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
        && !view.is_hopeless()
}

fn starting(view: &View<'_>, build: &Build) -> Transition {
    let pods = &view.pods;
    if view.is_leaving || view.is_scaled_to_zero() || view.isolation.check(&pods.labels).is_err() {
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
    // Pods that return from a trial may be waiting out the back-off of a crash that a dependency has caused.
    let is_returning = matches!(view.record.stage, Stage::Suspended(_));
    let patience = if view.is_hopeless() && !is_returning {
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
    } else if view.is_scaled_to_zero() && view.failure().is_none() {
        Some((Stage::Idle, None))
    } else if view.is_promoted() {
        promote(view, canary)
    } else if (view.is_leaving || view.isolation.check(&pods.labels).is_err())
        && view.may_withdraw()
    {
        Some((Stage::Idle, None))
    } else if view.failure().is_some() {
        None
    } else if let Some(size) = view.on_trial() {
        lowered(view, canary, size)
    } else if size > canary.size {
        grown(view, canary)
    } else {
        (view.ready() < view.size(size) && view.may_withdraw())
            .then(|| overdue(view, &canary.build))
    }
}

/// Sizes a candidate for a trial of its pods.
fn lowered(view: &View<'_>, canary: &Canary, size: Share) -> Option<Transition> {
    let sized = |size| Canary {
        size,
        ..canary.clone()
    };
    let stage = match size {
        Share::ZERO => Stage::Suspended(sized(view.first_share())),
        _ if size < canary.size => Stage::Releasing(sized(size)),
        _ => return None,
    };
    Some((stage, None))
}

/// Without pods, a rollback cannot be taken back. While the stable pods fail, new ones may be unable to start.
fn suspended(view: &View<'_>, canary: &Canary) -> Option<Transition> {
    if let Some((_, failure)) = view.failure() {
        Some((Stage::Failed(canary.build.clone(), failure), None))
    } else if view.is_leaving || view.is_scaled_to_zero() {
        Some((Stage::Idle, None))
    } else if view.traffic?.on_trial.is_some() {
        None
    } else if view.ready() > 0 {
        Some((Stage::Releasing(canary.clone()), None))
    } else {
        (!view.stable_pods.are_failing).then(|| overdue(view, &canary.build))
    }
}

/// Ends a candidate whose template was replaced. While no stable pod could take its users, its release goes on, so that
/// the next commit gets its turn after the promotion, or once it has proved no better. Without evidence neither can
/// happen, so an urgent commit ends it too.
fn outdated(view: &View<'_>, canary: &Canary) -> Option<Transition> {
    let is_expendable = match view.provisional {
        Some(Provisional::Undecided) => true,
        // It may be the only build that works.
        Some(Provisional::NoEvidence | Provisional::Held) => {
            view.record.is_urgent(&view.template.revision)
        }
        _ => false,
    };
    if view.may_withdraw() && !view.is_needed() || is_expendable && !view.is_approved() {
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
    let drained = Some((Wait::StableDrained, view.drain()));
    (view.provisional != Some(&Provisional::Promotion) || view.has_waiting_hotfix())
        .then(|| (Stage::Promoting(canary.clone()), drained))
}

/// The ID of the promoted build, once the user's Deployment awaits its users.
pub(super) fn arrived_build(view: &View<'_>) -> Option<String> {
    let canary = view.record.stage.canary()?;
    awaits_users(view).then(|| canary.build.id())
}

/// Whether the user's Deployment runs the promoted template at full size, or a later one that a person has resumed.
fn awaits_users(view: &View<'_>) -> bool {
    match view.overtaken() {
        Some(promoted) if view.stable.is_paused() => {
            let revision = revision(&promoted);
            let own = view.sets.find(&revision);
            view.sets.other_than(&revision).is_none()
                && own.is_some_and(|set| set.available() >= view.stable.replicas())
        }
        Some(_) => has_arrived(view),
        None => view.promoting().is_some() && has_arrived(view),
    }
}

/// Whether the new pods have served some users as well as the candidate does. A hotfix does not wait for that trial.
fn may_return(view: &View<'_>) -> bool {
    match view.way_home() {
        Some(WayBack::Safe) => true,
        Some(WayBack::Worse) => false,
        _ => view.traffic.is_none() || view.has_waiting_hotfix(),
    }
}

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
