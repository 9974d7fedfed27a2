//! Decides the next writes of a workload. Each is safe by itself, so a crash or a conflict after any of them loses nothing.
//!
//! ```text
//! Idle -> Starting -> Releasing <-> Promoting -> Idle
//!            `-----------`-> Failed -> Idle, with another template
//! ```

use std::time::Duration;

use ombre_plan::share::Share;

use super::request::{PAUSED, Request, Verb};
use super::resources::{DEPLOYMENT, SERVICE, annotation, is_hopeless};
use super::view::{Verdict, View};
use crate::json::{at, count, text};
use crate::names::{Proxy, candidate_name};
use crate::record::{Canary, Failure, Record, Stage};
use crate::settings::Hold;
use crate::status::Event;
use crate::track::Build;

/// The time that kube-proxy or a mesh takes to follow endpoints.
const SETTLE: Duration = Duration::from_secs(1);
/// How long pods get to overcome a reason such as `ImagePullBackOff`.
const GRACE: Duration = Duration::from_secs(30);
/// An eviction can take the only pod of a good candidate.
const MAX_RESTARTS: u8 = 2;
const RESUME: &str = "`kubectl rollout resume` ships the current template without a canary";

/// A write, and what it waits for.
#[derive(Debug)]
pub(super) struct Step {
    pub(super) request: Request,
    pub(super) wait: Option<(Wait, Duration)>,
}

/// A state that must last before a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Wait {
    Ready,
    Unready,
    Stuck,
    /// Every proxy has stopped using the pods that the write removes.
    Drained,
}

type Transition = (Stage, Option<(Wait, Duration)>);

impl From<Request> for Step {
    fn from(request: Request) -> Self {
        Self {
            request,
            wait: None,
        }
    }
}

/// In the order of their urgency.
pub(super) fn of(view: &View<'_>) -> Vec<Step> {
    if view.record.stage == Stage::Left && view.is_leaving {
        return view
            .spec
            .is_none()
            .then(|| view.targets.own(DEPLOYMENT, Verb::Delete).into())
            .into_iter()
            .collect();
    }
    let is_exposed = !view.is_leaving || view.targets.service.is_some();
    let service = view
        .service
        .filter(|_| is_exposed)
        .and_then(|users| view.targets.expose(users, view.hides_load()));
    let steps: Vec<_> = [
        service.map(Step::from),
        advance(view),
        pause(view),
        scale(view),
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

fn advance(view: &View<'_>) -> Option<Step> {
    let mut record = view.record.clone();
    if view.is_approved() && record.stable.as_ref() != Some(&view.template) {
        record.stable = Some(view.template.clone());
        return Some(view.targets.record(&record).into());
    }
    let is_outdated =
        |build: &Build| view.is_approved() || build.revision != view.template.revision;
    let (stage, wait) = match &view.record.stage {
        Stage::Idle => return start(view).map(Step::from),
        Stage::Left => (Stage::Idle, None),
        Stage::Starting(build) | Stage::Failed(build, _) if is_outdated(build) => {
            (Stage::Idle, None)
        }
        Stage::Failed(..) => return None,
        Stage::Starting(build) => starting(view, build),
        Stage::Releasing(canary) | Stage::Promoting(canary) if is_outdated(&canary.build) => {
            view.may_withdraw().then_some((Stage::Idle, None))?
        }
        Stage::Releasing(_) if may_restart(view) => {
            record.restarts += 1;
            (Stage::Starting(attempt(view)), None)
        }
        Stage::Releasing(canary) => releasing(view, canary)?,
        Stage::Promoting(_) if has_arrived(view) => {
            record.stable = Some(view.template.clone());
            (Stage::Idle, Some((Wait::Ready, SETTLE)))
        }
        // Only once it is paused again, or the rollout would pass for a person's.
        Stage::Promoting(canary) => (view.is_demoted() && view.stable.is_paused())
            .then(|| (Stage::Releasing(canary.clone()), None))?,
    };
    Some(Step {
        request: view.targets.record(&Record { stage, ..record }),
        wait,
    })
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
    let (labels, build) = (
        view.isolation.choose(&view.template.labels).ok()?,
        attempt(view),
    );
    Some(view.targets.deploy(
        &Record {
            stage: Stage::Starting(build),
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
    }
}

/// Whether the candidate has lost its pods, and nothing else speaks against it.
fn may_restart(view: &View<'_>) -> bool {
    let is_intact = view
        .record
        .stage
        .canary()
        .is_some_and(|canary| canary.pods == view.candidate.template().revision);
    view.ready() == 0
        && is_intact
        && view.record.restarts < MAX_RESTARTS
        && view
            .traffic
            .is_some_and(|traffic| traffic.share > Share::ZERO)
        && !view.trouble.as_ref().is_some_and(is_hopeless)
}

fn starting(view: &View<'_>, build: &Build) -> Transition {
    let (pods, size) = (view.candidate.template(), view.first_share());
    if view.is_leaving || view.isolation.check(&pods.labels).is_err() {
        return (Stage::Idle, None);
    }
    if view.candidate.is_rolled() && view.ready() >= view.size(size) {
        return (
            Stage::Releasing(Canary {
                build: build.clone(),
                pods: pods.revision,
                size,
            }),
            Some((Wait::Ready, SETTLE)),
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
    let pods = view.candidate.template();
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
        Some((
            Stage::Promoting(canary.clone()),
            Some((Wait::Drained, view.drain())),
        ))
    } else if (view.is_leaving || view.isolation.check(&pods.labels).is_err())
        && view.may_withdraw()
    {
        Some((Stage::Idle, None))
    } else if size > canary.size {
        Some((
            Stage::Releasing(Canary {
                size,
                ..canary.clone()
            }),
            None,
        ))
    } else {
        (view.ready() < view.size(size) && view.may_withdraw())
            .then(|| overdue(view, &canary.build))
    }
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

fn pause(view: &View<'_>) -> Option<Step> {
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
    let (reason, wait) = if !is_cleared {
        (
            Some(format!("ombre has not promoted this template: {RESUME}")),
            None,
        )
    } else if view.promoting().is_some() && view.traffic.is_none() && view.is_routed
        || is_standing && !stable.is_observed()
    {
        return None;
    } else if is_standing && stable.is_rolled() && view.promoting().is_none() {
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
    let is_current = stable.is_paused() == reason.is_some() && noted == reason.as_deref();
    (!is_current).then(|| Step {
        request: view.targets.pause(reason.as_deref()),
        wait,
    })
}

fn scale(view: &View<'_>) -> Option<Step> {
    let now = view.candidate.replicas();
    let (replicas, wait) = match &view.record.stage {
        Stage::Starting(_) => (view.size(view.first_share()).max(now), None),
        // An autoscaler that cannot see the candidate's load would shrink both.
        Stage::Releasing(canary) | Stage::Promoting(canary) if view.hides_load() => {
            (view.size(canary.size).max(now), None)
        }
        Stage::Releasing(canary) | Stage::Promoting(canary) => (view.size(canary.size), None),
        _ if view.is_routed => return None,
        _ => (0, Some((Wait::Drained, view.drain()))),
    };
    (replicas != now).then(|| Step {
        request: view.targets.scale(replicas),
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
