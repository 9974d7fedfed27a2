//! How a command can end. `docs/releasing/pipelines.md` has the codes of each command.

use std::process::ExitCode;

/// How a command ended, by its exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    /// It did what was asked. `plan`: nothing would change.
    Done = 0,
    /// It failed, or its arguments are wrong.
    Failed = 1,
    /// `wait`: the release ended otherwise. `plan`: something would change, as `terraform plan -detailed-exitcode` says it.
    Otherwise = 2,
    /// `wait`: the time is up.
    TimeUp = 3,
}

impl Ended {
    /// The `outcome` of a wait in JSON.
    pub(super) const fn outcome(self) -> &'static str {
        match self {
            Self::Done => "reached",
            Self::Failed | Self::Otherwise => "ended_otherwise",
            Self::TimeUp => "time_up",
        }
    }
}

impl From<Ended> for ExitCode {
    fn from(ended: Ended) -> Self {
        Self::from(ended as u8)
    }
}
