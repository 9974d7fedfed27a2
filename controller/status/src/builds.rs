//! Which build is where, and how that changed.

use ombre_api::history::{AlertEvent, HistoryEvent, Recorded};
use ombre_api::new_entry::{BuildDetail, FinalVerdict, NewEntry};
use ombre_release::builds::{Slot, Slots};
use ombre_release::duration::Moment;
use ombre_release::finding::Count;

use super::chains::Blame;

/// What a command did, as the history names it.
#[derive(Clone, Copy, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum Commanded {
    Reserve,
    #[strum(serialize = "reserve")]
    Stop,
    Free,
    Release,
    Undo,
    Stable,
}

pub fn away(service: &str, slots: &Slots) -> String {
    let Slots { stable, spare, .. } = slots;
    let fix = match &stable.build {
        Some(build) => format!(
            "to keep it, rerun its pipeline (`ombre release {service} --build {build} -- DEPLOY`); to drop it, run `{}`",
            undo_line(service, slots)
        ),
        None => format!(
            "name its build with `ombre release {service} --stable {} --build BUILD`",
            stable.name
        ),
    };
    format!(
        "{stable} has all users, but has not been deployed to {}: {fix}; to ramp the next build there instead, pass `--force`",
        spare.name
    )
}

pub fn recovered(service: &str, slots: &Slots) -> String {
    format!(
        "the controller's state is older than that of the Envoys, where {} is stable: restart it with its current state, or confirm with `ombre release {service} --stable {}`",
        slots.stable, slots.stable.name
    )
}

pub fn failed(slots: &Slots, count: Count) -> String {
    format!(
        "{} failed {} of its last {} requests",
        slots.stable, count.hits, count.trials
    )
}

pub fn failing(service: &str, slots: &Slots, count: Count, blame: Option<&Blame>) -> String {
    if let Some(blame) = blame {
        return blame.advice(&failed(slots, count));
    }
    format!(
        "{}, and a stable build is not rolled back automatically: if its dependencies are healthy, release a fix, or run `{}`",
        failed(slots, count),
        undo_line(service, slots)
    )
}

/// The command that returns to the previous build. It names the build, so that a repetition changes nothing.
pub fn undo_line(service: &str, slots: &Slots) -> String {
    let build = slots.previous().unwrap_or("BUILD");
    format!("ombre release {service} --undo --build {build} -- DEPLOY")
}

/// The history entry of an alert about slots, which belongs to no release.
pub fn alert(name: &str, text: &str, now: Moment) -> NewEntry {
    let event = AlertEvent::Release {
        alert: Recorded::named(name),
        state: None.into(),
        judgement: None.into(),
    };
    NewEntry::new(now, None, text, &HistoryEvent::Alert(event))
}

/// The history entry of a command that led to these slots.
pub fn commanded(command: Commanded, after: &Slots, by: (&str, &str), now: Moment) -> NewEntry {
    let Slots { stable, spare, .. } = after;
    let (did, slot) = match command {
        Commanded::Reserve => (format!("reserved {spare} for a deployment"), spare),
        Commanded::Stop => (format!("reserved {spare} to stop it"), spare),
        Commanded::Free => (format!("freed {spare} without a release"), spare),
        Commanded::Release => (format!("released {spare}"), spare),
        Commanded::Undo => (format!("reverted from {spare} to {stable}"), spare),
        Commanded::Stable => (format!("named {stable} as stable"), stable),
    };
    let text = format!("{} {did} ({})", by.0, by.1);
    NewEntry::new(now, Some(by), &text, &event(command.into(), slot))
}

/// The history entry of a build that has become the stable one.
pub fn stabilized(after: &Slots, verdict: Option<FinalVerdict>, now: Moment) -> NewEntry {
    let text = format!(
        "{} is stable, and {} is idle",
        after.stable, after.spare.name
    );
    let detail = BuildDetail {
        is_away: after.is_away(),
        verdict,
        ..BuildDetail::default()
    };
    detail.added_to(NewEntry::new(
        now,
        None,
        &text,
        &event("stable", &after.stable),
    ))
}

pub(super) fn event(command: &str, slot: &Slot) -> HistoryEvent {
    HistoryEvent::Build {
        command: command.to_owned(),
        slot: slot.name.clone(),
        build: slot.build.clone(),
    }
}
