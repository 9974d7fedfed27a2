//! The events of a release other than its moves: its start, an edit, a gate's answer and its promotion.

use ombre_plan::share::Share;
use ombre_release::fleet::Attempt;
use ombre_release::machine::{GateAnswer, MovedBy, Phase, Release};

use super::{command, hosts};

/// How a release began.
pub fn began(attempt: &Attempt, release: &Release) -> String {
    let Attempt {
        candidate, stable, ..
    } = attempt;
    let share = release.phase.share();
    if let Phase::Verifying { shadow, .. } = release.phase
        && shadow > Share::ZERO
    {
        return format!(
            "release of {candidate} started with a shadow step, mirroring {shadow} of users"
        );
    }
    if let Some(lack) = hosts::lack(release).filter(|_| release.waits) {
        return format!("{candidate} is waiting at {share}, because {lack}");
    }
    if release.waits {
        let until = match release.holds_the_next() {
            true => "because the previous release is paused or locked",
            false => "until rollouts are allowed and its gates open",
        };
        return format!("{candidate} is waiting at {share}, {until}");
    }
    match release.moved_by {
        MovedBy::Policy => {
            format!("release of {candidate} started at {share} (stable: {stable})")
        }
        MovedBy::Command | MovedBy::Evidence => {
            format!("release of {candidate} resumed at {share}")
        }
    }
}

/// What an edit of the policy's weight did.
pub(crate) fn edited(service: &str, attempt: &Attempt, release: &Release) -> String {
    let candidate = &attempt.candidate;
    match release.pending_edit {
        Some(edit) if edit.in_time => format!(
            "the policy's `weight` was edited to {}, which applies to {candidate} when rollouts are allowed again",
            edit.weight
        ),
        Some(edit) => format!(
            "the policy's `weight` was edited to {}, but {candidate} stays at {}: run {} to apply it",
            edit.weight,
            release.phase.share(),
            command("follow-policy", service)
        ),
        None => {
            let lack = hosts::lack(release).filter(|_| release.waits);
            let waits = lack.map(|lack| format!(", and {candidate} is waiting because {lack}"));
            let (weight, waits) = (release.weight, waits.unwrap_or_default());
            format!("the policy's `weight` was edited to {weight}{waits}")
        }
    }
}

/// The end of a release, and what is left to do.
pub(crate) fn promoted(service: &str, attempt: &Attempt, is_limited: bool) -> String {
    let Attempt {
        candidate, stable, ..
    } = attempt;
    if is_limited {
        return format!(
            "{candidate} is promoted within its audience. The other users of {service} stay on {stable}"
        );
    }
    format!(
        "{candidate} is promoted: it serves all users of {service}. Set `default: {candidate}` in the policy before shutting down {stable}"
    )
}

/// What a gate said about the next step.
pub(crate) fn gate_answered(
    name: &str,
    answer: &GateAnswer,
    attempt: &Attempt,
    release: &Release,
) -> String {
    let did = match answer.is_open {
        true => "is open",
        false => "is closed",
    };
    format!(
        "the gate {name} {did} for {} at {}: {}",
        attempt.candidate,
        release.phase.share(),
        answer.reason
    )
}
