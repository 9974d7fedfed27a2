//! The slots as the status shows them.

use ombre_api::builds::{BuildsStatus, BuildsView, SlotUsage, SlotsView};
use ombre_api::messages::Running;
use ombre_api::timestamp::short;
use ombre_release::builds::{HomeState, RollState, Slots, StableTrial, Usage};
use ombre_release::duration::{Millis, Moment};
use ombre_release::machine::Release;

use super::builds::{away, failing, recovered};
use super::chains::Blame;
use super::roll;

/// A pipeline has this long to begin its deployment to home, before the status asks for it.
const OVERDUE: Millis = Millis::from_secs(180);

/// The slots as the API shows them. `release` is that of the service.
pub fn slots_view(service: &str, slots: &Slots, release: Option<&Release>) -> SlotsView {
    let (usage, mut state) = match &slots.usage {
        Usage::Free => (SlotUsage::Free, "is idle".to_owned()),
        Usage::Previous => (
            SlotUsage::Previous,
            "is idle (previously stable)".to_owned(),
        ),
        Usage::Reserved(reservation) => (
            SlotUsage::Reserved,
            format!(
                "is reserved by {reservation} until {}",
                short(reservation.until)
            ),
        ),
        Usage::Candidate { .. } if slots.home_state(release) == Some(HomeState::Returning) => {
            (SlotUsage::Candidate, "is taking the users back".to_owned())
        }
        Usage::Candidate { .. } if slots.own(release).is_some_and(Release::is_out) => {
            (SlotUsage::Failed, "has failed".to_owned())
        }
        Usage::Candidate { .. } => (SlotUsage::Candidate, "is the candidate".to_owned()),
    };
    let waiting = queue(slots);
    if !waiting.is_empty() {
        state = format!("{state}; queued: {}", waiting.join(", "));
    }
    let stable = match slots.roll_state(release) {
        Some((RollState::Deploying, build)) => format!("is being rolled to build {build}"),
        Some((RollState::Interrupted, build)) => format!("is partly rolled to build {build}"),
        _ => "is stable".to_owned(),
    };
    SlotsView {
        service: service.to_owned(),
        text: format!("{} {stable}; {} {state}", slots.stable, slots.spare),
        stable: slots.stable.clone(),
        spare: slots.spare.clone(),
        usage,
    }
}

/// The slots with their builds. It lacks what depends on Envoys, on jobs and on other services.
pub fn builds_status(service: &str, slots: &Slots, release: Option<&Release>) -> BuildsStatus {
    let mut status = BuildsStatus::from(BuildsView {
        slots: slots_view(service, slots, release),
        builds: slots.builds(release).collect(),
        envoys: Running {
            serving: 0,
            running: 0,
        },
        idle: None,
        failed_peers: Vec::new(),
    });
    status.home = slots.home_state(release);
    status.roll = roll::view(service, slots, release);
    status.previous = slots.previous().map(str::to_owned);
    status.can_undo = slots.can_undo();
    status.later_attempt = slots.has_later_attempt();
    status.queue = queue(slots);
    status
}

/// The builds of the jobs that wait for their turn.
fn queue(slots: &Slots) -> Vec<String> {
    let table = slots.job_table();
    table.queue().filter_map(|job| job.build.clone()).collect()
}

/// What an operator has to do about the slots.
pub fn slots_need(
    service: &str,
    slots: &Slots,
    release: Option<&Release>,
    trial: Option<StableTrial>,
    blame: Option<&Blame>,
    now: Moment,
) -> Option<String> {
    if slots.is_recovered() {
        return Some(recovered(service, slots));
    }
    if let Some(roll) = roll::view(service, slots, release) {
        let is_stranded = match roll.state {
            RollState::Due => slots.job_table().is_abandoned(&roll.build),
            state => state == RollState::Interrupted,
        };
        if is_stranded {
            return Some(roll.text);
        } else if roll.failure.is_some() {
            return roll.failure;
        }
    }
    if let Some(count) = trial.and_then(|trial| trial.failing()) {
        return Some(failing(service, slots, count, blame));
    }
    let is_stranded = match &slots.usage {
        _ if slots.can_undo() => {
            let build = slots.stable.build.as_deref();
            now.since(slots.changed_at()) >= OVERDUE
                || build.is_some_and(|build| slots.job_table().is_abandoned(build))
        }
        Usage::Reserved(reservation) => now >= reservation.until,
        _ => slots.own(release).is_none_or(Release::is_out),
    };
    (slots.is_away() && is_stranded).then(|| away(service, slots))
}
