//! What people asked of a release.

use ombre_release::machine::{Command, CommandRefusal, CommandRequest};

use crate::timestamp::span;

/// `ann paused v2 (lunch)`.
pub fn given(request: &CommandRequest, candidate: &str) -> String {
    let CommandRequest { actor, reason, .. } = request;
    let did = match request.command {
        Command::Promote => format!("promoted {candidate}"),
        Command::Approve => match &request.gate {
            Some(gate) => format!("opened the gate {gate} for {candidate}"),
            None => format!("approved the next step of {candidate}"),
        },
        Command::Pause => format!("paused {candidate}"),
        Command::Unguard(time) => {
            format!("switched fail-backs of {candidate} off for {}", span(time))
        }
        Command::Resume => format!("resumed {candidate}"),
        Command::Rollback { force: false } => format!("rolled {candidate} back"),
        Command::Rollback { force: true } => format!("rolled {candidate} back by force"),
        Command::SetWeight(share) => format!("gave {candidate} {share}"),
        Command::FollowPolicy => format!("let {candidate} follow the policy"),
        Command::Accept => format!("accepted the differences of {candidate}"),
        Command::Unlock => format!("unlocked {candidate}"),
    };
    format!("{actor} {did} ({reason})")
}

/// `promote of ann refused: the candidate has all of the traffic already`.
pub(in crate::releases) fn refused(request: &CommandRequest, refusal: CommandRefusal) -> String {
    let name: &str = request.command.into();
    let name = name.replace('_', "-");
    format!("`{name}` of {} refused: {refusal}", request.actor)
}
