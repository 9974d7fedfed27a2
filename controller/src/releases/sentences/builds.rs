//! Which build is where, and how that changed.

use ombre_api::builds::{SlotUsage, SlotsView};
use ombre_api::history::HistoryEvent;
use ombre_release::builds::{BuildCommand, Slot, Slots, Usage};
use ombre_release::duration::Moment;
use ombre_release::machine::Release;

use crate::store::NewEntry;
use crate::timestamp::short;

/// The slots as the API shows them. `release` is that of the service.
pub(crate) fn slots_view(service: &str, slots: &Slots, release: Option<&Release>) -> SlotsView {
    let (usage, state) = match &slots.usage {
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
        Usage::Candidate { .. } if slots.own(release).is_some_and(Release::is_out) => {
            (SlotUsage::Failed, "has failed".to_owned())
        }
        Usage::Candidate { .. } => (SlotUsage::Candidate, "is the candidate".to_owned()),
    };
    SlotsView {
        service: service.to_owned(),
        text: format!("{} is stable; {} {state}", slots.stable, slots.spare),
        stable: slots.stable.clone(),
        spare: slots.spare.clone(),
        usage,
    }
}

/// The history entry of a command that led to these slots.
pub(in crate::releases) fn commanded(
    command: &BuildCommand,
    after: &Slots,
    by: (&str, &str),
    now: Moment,
) -> NewEntry {
    let Slots { stable, spare, .. } = after;
    let (name, did) = match command {
        BuildCommand::Reserve { .. } => {
            (command.into(), format!("reserved {spare} for a deployment"))
        }
        BuildCommand::Release { build, .. } if after.serial().is_none() => (
            "free",
            format!("freed {spare}, because build {build} was released before"),
        ),
        BuildCommand::Release { .. } => (command.into(), format!("released {spare}")),
        BuildCommand::Undo => (command.into(), format!("reverted from {spare} to {stable}")),
    };
    NewEntry::new(
        now,
        Some(by),
        &format!("{} {did} ({})", by.0, by.1),
        &event(name, spare),
    )
}

/// The history entry of a build that has become the stable one.
pub(in crate::releases) fn stabilized(after: &Slots, now: Moment) -> NewEntry {
    let text = format!(
        "{} is stable, and {} is idle",
        after.stable, after.spare.name
    );
    NewEntry::new(now, None, &text, &event("stable", &after.stable))
}

fn event(command: &str, slot: &Slot) -> HistoryEvent {
    HistoryEvent::Build {
        command: command.to_owned(),
        slot: slot.name.clone(),
        build: slot.build.clone(),
    }
}
