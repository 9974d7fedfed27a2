//! Where the users are while home is rolled, and what an operator can do.

use ombre_api::builds::RollView;
use ombre_api::new_entry::{BuildDetail, FinalVerdict, NewEntry};
use ombre_release::builds::{RollFailure, RollState, Slots};
use ombre_release::duration::Moment;
use ombre_release::finding::Count;
use ombre_release::machine::Release;

use super::builds::{alert, event, failed, stabilized, undo_line};

const ALERT: &str = "stable_failed";

/// The newest roll as the API shows it. `release` is that of the service.
pub(super) fn view(service: &str, slots: &Slots, release: Option<&Release>) -> Option<RollView> {
    let (state, build) = slots.roll_state(release)?;
    let home = &slots.stable.name;
    let text = match state {
        RollState::Due => format!(
            "build {build} has passed at its cap, and is due on {home}: run its pipeline (`{}`)",
            rerun_line(service, build)
        ),
        RollState::Interrupted => interrupted(service, slots, build),
        RollState::Watching => format!(
            "{home} has all users, and is being watched after the deployment of build {build}; only `--verify-build` shows whether all its hosts have that"
        ),
        RollState::Failed => format!(
            "build {build} has failed in its watch on {home}, and the canary has no users{}",
            way_back(service, slots)
        ),
        _ => format!("build {build} is being deployed to {home}, which keeps serving"),
    };
    let mut view = RollView::new(state, build.to_owned(), text);
    view.failure = failure(service, slots);
    Some(view)
}

/// What has failed during the running roll, and how to stop that.
fn failure(service: &str, slots: &Slots) -> Option<String> {
    let (state, build) = slots.roll_state(None)?;
    let (home, canary) = (&slots.stable.name, &slots.spare.name);
    let (slot, count, users) = match slots.roll_failure()? {
        RollFailure::CanaryVacated(count) => {
            (canary, count, format!(", so its users are on {home}"))
        }
        RollFailure::Canary(count) => (canary, count, format!(", and {home} does no better")),
        RollFailure::Home(count) => (home, count, String::new()),
    };
    let stop = match state {
        RollState::Deploying => format!("stop that with `ombre release {service} --cancel`, and "),
        _ => String::new(),
    };
    Some(format!(
        "{slot} has failed {} of its last {} requests during the deployment of build {build} to {home}{users}: if the build is at fault, {stop}run `{}`",
        count.hits,
        count.trials,
        undo_line(service, slots)
    ))
}

/// The alert for a slot that fails during a roll.
pub fn roll_alert(service: &str, slots: &Slots, now: Moment) -> Option<NewEntry> {
    Some(alert(ALERT, &failure(service, slots)?, now))
}

pub fn interrupted(service: &str, slots: &Slots, build: &str) -> String {
    let undo = undo_line(service, slots);
    let ways_on = match slots.previous() == Some(build) {
        true => format!("fix the cause, and run `{undo}` again"),
        false => format!(
            "to finish it, rerun its pipeline (`{}`); to go back, run `{undo}`; to replace it, release a fix with `--urgent`",
            rerun_line(service, build)
        ),
    };
    format!(
        "the deployment of build {build} to {} has not finished, so users may get either build there: {ways_on}",
        slots.stable.name
    )
}

/// The history entry of a command that has begun or ended a deployment to home. `None` for any other.
pub fn commanded(
    (before, after): (&Slots, &Slots),
    verdict: Option<FinalVerdict>,
    by: (&str, &str),
    now: Moment,
) -> Option<NewEntry> {
    let (home, undone) = (&after.stable.name, before.undone_by_roll());
    let (command, slot, did) = match (after.roll_state(None)?, undone.first()) {
        ((RollState::Deploying, build), _) => {
            let mut slot = after.stable.clone();
            slot.build = Some(build.to_owned());
            (
                "roll",
                slot,
                format!("began to deploy build {build} to {home}"),
            )
        }
        _ if !before.is_rolling() => return None,
        ((_, build), Some(undone)) => (
            "undo",
            undone.clone(),
            format!("reverted {home} to build {build}"),
        ),
        (_, None) => return Some(stabilized(after, verdict, now)),
    };
    let text = format!("{} {did} ({})", by.0, by.1);
    Some(NewEntry::new(now, Some(by), &text, &event(command, &slot)))
}

/// The alert for a job that has given up home. `by` is its sender, unless it has fallen silent.
pub fn interruption_alert(
    service: &str,
    after: &Slots,
    by: Option<(&str, &str)>,
    now: Moment,
) -> Option<NewEntry> {
    let (_, build) = after.roll_state(None)?;
    let home = &after.stable.name;
    let detail = BuildDetail {
        job_build: Some(build.to_owned()),
        cause: Some(match by {
            Some(_) => format!("the deployment to {home} failed or was interrupted"),
            None => format!("it fell silent or timed out while deploying to {home}"),
        }),
        ..BuildDetail::default()
    };
    Some(detail.added_to(alert(ALERT, &interrupted(service, after, build), now)))
}

/// The alert for a home that has failed so many requests in its watch.
pub fn failure_alert(service: &str, slots: &Slots, count: Count, now: Moment) -> NewEntry {
    let text = format!(
        "{} after its deployment{}",
        failed(slots, count),
        way_back(service, slots)
    );
    alert(ALERT, &text, now)
}

fn way_back(service: &str, slots: &Slots) -> String {
    format!(
        ". It is not undone automatically, because no other build serves for a comparison: if its dependencies are healthy, run `{}`",
        undo_line(service, slots)
    )
}

fn rerun_line(service: &str, build: &str) -> String {
    format!("ombre release {service} --build {build} -- DEPLOY")
}
