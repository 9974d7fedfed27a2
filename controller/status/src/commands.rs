//! What people asked of a release.

use ombre_api::timestamp::span;
use ombre_release::machine::{Command, CommandRefusal, CommandRequest};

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
            format!(
                "disabled automatic rollback of {candidate} for {}",
                span(time)
            )
        }
        Command::Resume => format!("resumed {candidate}"),
        Command::Rollback { force: false } => format!("rolled back {candidate}"),
        Command::Rollback { force: true } => format!("forcibly rolled back {candidate}"),
        Command::SetWeight(share) => format!("set the weight of {candidate} to {share}"),
        Command::FollowPolicy => format!("reset {candidate} to the policy's weight"),
        Command::Accept => format!("accepted the differences of {candidate}"),
        Command::Unlock => format!("unlocked {candidate}"),
    };
    format!("{actor} {did} ({reason})")
}

/// `promote by ann refused: the candidate is already at 100%`.
pub fn refused(request: &CommandRequest, refusal: CommandRefusal) -> String {
    let name: &str = request.command.into();
    let name = name.replace('_', "-");
    format!("`{name}` by {} refused: {refusal}", request.actor)
}
