//! What jobs do, and what was done to them.

use ombre_api::jobs::JobView;
use ombre_api::new_entry::{BuildDetail, NewEntry};
use ombre_release::builds::Slots;
use ombre_release::duration::Moment;
use ombre_release::finding::Count;
use ombre_release::jobs::{Effect, Job, Kind, Milestone, Outcome, Stage};
use ombre_release::machine::Release;

use super::builds::{Commanded, commanded, event, undo_line};

/// The jobs of a service that have not ended, in order of arrival.
pub fn job_views(service: &str, slots: &Slots, release: Option<&Release>) -> Vec<JobView> {
    let table = slots.job_table();
    let views = table.active().map(|job| {
        let place = table.queue().position(|it| it.id == job.id);
        let mut text = format!("{}: {}", title(job), activity(job, slots, place));
        if let Some(hold) = release.and_then(|it| hold(service, it)) {
            text = format!("{text}, but {hold}");
        }
        JobView {
            service: service.to_owned(),
            id: job.id.clone(),
            build: job.build.clone(),
            kind: <&str>::from(job.kind).to_owned(),
            stage: job.stage.name().to_owned(),
            since: job.since.unix_millis(),
            text,
        }
    });
    views.collect()
}

/// The pause or the lock that holds this release and the next ones, with the command that ends it.
pub fn hold(service: &str, release: &Release) -> Option<String> {
    let [resume, unlock] = ["resume", "unlock"].map(|name| super::command(name, service));
    Some(match (&release.paused, release.locked) {
        (None, None) => return None,
        (Some(_), Some(_)) => {
            format!("releases stay paused and locked until you run {resume} and {unlock}")
        }
        (Some(_), None) => format!("releases stay paused until you run {resume}"),
        (None, Some(_)) => format!("releases stay locked until you run {unlock}"),
    })
}

fn title(job: &Job) -> String {
    match (&job.build, job.kind) {
        (None, _) => job.id.clone(),
        (Some(build), Kind::Urgent) => format!("hotfix {build}"),
        (Some(build), Kind::Undo) => format!("undo to {build}"),
        (Some(build), _) => format!("build {build}"),
    }
}

fn activity(job: &Job, slots: &Slots, place: Option<usize>) -> String {
    let slot = &slots.deployed().name;
    match &job.stage {
        Stage::Queued { .. } => format!("queued at place {}", place.unwrap_or_default() + 1),
        Stage::Draining(_) => format!("draining {slot}"),
        Stage::Deploying => format!("deploying to {slot}"),
        Stage::AwaitingReady(_) => format!("awaiting readiness of {slot}"),
        Stage::Testing(_) => format!("testing {slot}"),
        Stage::Ramping => format!("ramping on {slot}"),
        Stage::Watching if job.build == slots.stable.build => {
            format!("watching {}", slots.stable.name)
        }
        Stage::Watching => format!("watching {slot}"),
        Stage::Switching => format!("switching to {slot}"),
        Stage::Returning => format!("returning users to {slot}"),
        Stage::Stopping(_) => format!("stopping {slot}"),
        Stage::Ending(outcome, _) => {
            let cause = match outcome {
                Outcome::Cancelled(by) => format!("cancelled by {by}"),
                Outcome::Overtaken(by) => format!("overtaken by build {by}"),
                _ => "timed out".to_owned(),
            };
            format!("ending once its command has exited ({cause})")
        }
        stage => stage.name().to_owned(),
    }
}

/// Why a job does not get the canary of an abandoned build.
pub fn not_taken_over(
    service: &str,
    slots: &Slots,
    release: Option<&Release>,
    next: &str,
) -> String {
    let Slots { stable, spare, .. } = slots;
    let may_finish = release.is_some_and(|it| it.failed.is_none() && !it.record.stalled);
    let fix = match spare.build.as_ref().filter(|_| may_finish) {
        Some(build) => format!(
            "rerun its pipeline (`ombre release {service} --build {build} -- DEPLOY`), and then this one"
        ),
        None => format!(
            "replace {stable} with `ombre release {service} --build {next} --urgent -- DEPLOY`"
        ),
    };
    format!("{spare} keeps its users, because {stable} serves them worse: {fix}")
}

/// Why a preempted job stops waiting for home.
pub fn behind_stalled_hotfix(service: &str, slots: &Slots) -> String {
    let Slots { stable, spare, .. } = slots;
    format!(
        "{stable} is not deployed to {}, because the release of {spare} has stalled: see `ombre status {service}`",
        spare.name
    )
}

/// Why a preempted job does not get home after the hotfix has failed there.
pub fn not_resumed(service: &str, slots: &Slots, failing: Count) -> String {
    let Slots { stable, spare, .. } = slots;
    format!(
        "{stable} is not deployed to {}, because it failed {} of its last {} requests: release another fix with `ombre release {service} --urgent -- DEPLOY`, or rerun this job to deploy it anyway",
        spare.name, failing.hits, failing.trials
    )
}

/// Why the hotfix or undo of `build` gets the stable slot.
pub fn yielded(slots: &Slots, build: &str) -> String {
    let Slots { stable, spare, .. } = slots;
    format!(
        "{stable} serves worse than {spare}, which is now stable: build {build} is deployed to {} instead",
        stable.name
    )
}

/// The history entry of a step of the jobs, with the slots before and after it. `by` is the sender of its event.
pub fn entry(
    before: &Slots,
    after: &Slots,
    effects: &[Effect],
    by: Option<(&str, &str)>,
    now: Moment,
) -> Option<NewEntry> {
    let spare = match after.is_rolling() {
        true => &after.stable,
        false => &after.spare,
    };
    let milestone = effects.iter().find_map(|effect| match effect {
        Effect::Record(milestone) => Some(milestone),
        _ => None,
    });
    let mut detail = BuildDetail::default();
    let (command, did) = match (milestone, by) {
        (Some(Milestone::Hurried), Some(by)) => {
            return Some(commanded(Commanded::Release, after, by, now));
        }
        (Some(Milestone::Probed(url)), _) => ("probe", format!("probed {spare} at {url}")),
        (Some(Milestone::Tested), _) => ("test", format!("started a smoke test of {spare}")),
        (Some(Milestone::Cancelled { build, stage }), _) => {
            detail.job_build.clone_from(build);
            ("cancel", cancellation(build.as_deref(), stage))
        }
        _ if effects.contains(&Effect::FreeSlot) => {
            if let Some(failure) = failure(before, by, now) {
                return Some(failure);
            }
            ("free", format!("freed {spare} without a release"))
        }
        _ if effects.contains(&Effect::ReserveSlot) => {
            ("reserve", format!("reserved {spare} again for its job"))
        }
        _ => return None,
    };
    let text = match by {
        Some((actor, reason)) => format!("{actor} {did} ({reason})"),
        None => format!("{spare} is idle, because its job has fallen silent or timed out"),
    };
    Some(detail.added_to(NewEntry::new(now, by, &text, &event(command, spare))))
}

/// The entry of a job that gives its slot back before its build is released. Its stage tells what has failed.
fn failure(slots: &Slots, by: Option<(&str, &str)>, now: Moment) -> Option<NewEntry> {
    let table = slots.job_table();
    let job = table.holder()?;
    let slot = &slots.deployed().name;
    let cause = match &job.stage {
        Stage::Ending(Outcome::TimedOut, _) => format!("it timed out on {slot}"),
        Stage::Deploying | Stage::AwaitingReady(_) | Stage::Testing(_) if by.is_none() => {
            let activity = activity(job, slots, None);
            format!("it fell silent or timed out while {activity}")
        }
        Stage::Deploying => format!("the deploy command for {slot} failed or was interrupted"),
        Stage::AwaitingReady(_) => format!("{slot} did not become ready"),
        Stage::Testing(_) => format!("the smoke test on {slot} did not pass"),
        _ => return None,
    };
    let text = match by {
        None if !matches!(job.stage, Stage::Ending(..)) => format!(
            "the job of {} has lost its slot: {cause}; it continues if it returns before another job starts",
            title(job)
        ),
        _ => format!("the job of {} has failed: {cause}", title(job)),
    };
    let detail = BuildDetail {
        job_build: job.build.clone(),
        cause: Some(cause),
        ..BuildDetail::default()
    };
    Some(detail.added_to(NewEntry::new(
        now,
        by,
        &text,
        &event("free", slots.deployed()),
    )))
}

fn cancellation(build: Option<&str>, stage: &str) -> String {
    let of = build.map_or_else(String::new, |build| format!(" of build {build}"));
    format!("cancelled the job{of} in the stage `{stage}`")
}

/// What a cancellation with these effects has done to a service that had these slots.
pub fn cancelled(service: &str, before: &Slots, effects: &[Effect]) -> String {
    let Slots { stable, spare, .. } = before;
    let mut parts = Vec::new();
    for effect in effects {
        match effect {
            Effect::RollBack(_) => parts.push(format!("{spare} is rolled back")),
            Effect::Record(Milestone::Cancelled { build, stage }) => {
                parts.push(cancellation(build.as_deref(), stage));
                if before.is_rolling()
                    && before
                        .job_table()
                        .holder()
                        .is_some_and(|it| it.build == *build)
                {
                    parts.push(format!(
                        "{} may run two builds until you rerun the job, or run `{}`",
                        stable.name,
                        undo_line(service, before)
                    ));
                    continue;
                }
                if *stage == Stage::Watching.name() && *build == stable.build {
                    parts.push(format!("{stable} keeps all users"));
                } else if *stage == Stage::Watching.name() {
                    parts.push(format!(
                        "{spare} is promoted and keeps its users, unless the next job preempts it or you run `ombre rollback {service}`"
                    ));
                } else if before.is_away() && !before.is_return() && *build == stable.build {
                    parts.push(format!("{stable} keeps its users until you rerun its job"));
                }
                if *stage == Stage::Deploying.name() {
                    parts.push(format!(
                        "{} is free once the command has exited",
                        spare.name
                    ));
                }
            }
            _ => {}
        }
    }
    parts.join("; ")
}

/// The warning for a build that is about to replace one with open streams, and has had none.
pub fn untested_streams(build: &str) -> String {
    format!(
        "the stable build has open WebSockets or streams, and {build} has had none, because their clients have not reconnected: open one in a smoke test, such as with `--smoke`"
    )
}
