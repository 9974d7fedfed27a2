//! What one history entry means for the record of its release.

use ombre_api::history::HistoryEvent;
use ombre_api::new_entry::{BuildDetail, Evacuation};
use ombre_api::releases::ReleaseResult;
use ombre_plan::share::Share;
use ombre_release::duration::Moment;
use ombre_release::machine::PhaseName;
use ombre_store::HistoryEntry;
use serde::Deserialize;

use super::dismissal::Dismissal;

/// What `ombre release` records without `--reason`.
pub const USUAL_REASON: &str = "ombre release";

#[derive(Clone, Debug)]
pub(super) struct Fact {
    pub(super) service: String,
    pub(super) at: Moment,
    pub(super) actor: Option<String>,
    pub(super) reason: Option<String>,
    pub(super) event: Event,
}

#[derive(Clone, Debug)]
pub(super) enum Event {
    /// A slot was reserved for a deployment.
    Reserved,
    /// A command has made this build the candidate.
    Released(String),
    /// The ramp of this build has begun.
    Begun(String),
    Promoted,
    /// This build is stable: for good, or on the canary.
    Stable(String, ReleaseResult),
    RolledBack {
        result: ReleaseResult,
        cause: Option<String>,
        users: Option<u64>,
    },
    /// A candidate without users has got some.
    Resumed,
    Undone(String),
    Cancelled(String),
    JobFailed {
        build: String,
        cause: String,
    },
}

impl Fact {
    pub(super) fn of(entry: &HistoryEntry) -> Option<Self> {
        Some(Self {
            event: Event::of(entry)?,
            service: entry.service.clone(),
            at: entry.at,
            actor: entry.actor.clone(),
            reason: entry.reason.clone().filter(|it| it != USUAL_REASON),
        })
    }

    pub(super) const fn is_start(&self) -> bool {
        matches!(self.event, Event::Begun(_))
    }
}

impl Event {
    fn of(entry: &HistoryEntry) -> Option<Self> {
        match entry.event()? {
            HistoryEvent::Begun { attempt, .. } => {
                let attempt = attempt.read()?;
                Some(Self::Begun(attempt.build_id.unwrap_or(attempt.candidate)))
            }
            HistoryEvent::Promoted { .. } => Some(Self::Promoted),
            HistoryEvent::Alert(_) => Self::of_alert(BuildDetail::deserialize(&entry.detail).ok()?),
            HistoryEvent::Build { command, build, .. } => Self::of_build(
                &command,
                build,
                BuildDetail::deserialize(&entry.detail).ok()?,
            ),
            HistoryEvent::Transition {
                transition,
                because,
                state,
                ..
            } => {
                let moved = transition.read()?;
                if moved.to != PhaseName::FailedBack || moved.from == moved.to {
                    return (moved.from_share == Share::ZERO && moved.to_share > Share::ZERO)
                        .then_some(Self::Resumed);
                }
                let result = match state.read() {
                    _ if matches!(Dismissal::of(entry), Some(Dismissal::Replaced(_))) => {
                        ReleaseResult::Superseded
                    }
                    Some(state) if state.record.inconclusive => ReleaseResult::Withdrawn,
                    _ => ReleaseResult::RolledBack,
                };
                let rows = entry.endpoints().into_iter().flat_map(|it| it.rows);
                let users = rows.filter_map(|row| Some(row.affected?.candidate)).max();
                Some(Self::RolledBack {
                    result,
                    cause: because,
                    users,
                })
            }
            _ => None,
        }
    }

    fn of_alert(detail: BuildDetail) -> Option<Self> {
        Some(match detail.evacuation {
            Some(Evacuation::Arrived(build)) => Self::Stable(build, ReleaseResult::Promoted),
            Some(Evacuation::Undone(build)) => Self::Undone(build),
            None => Self::JobFailed {
                build: detail.job_build?,
                cause: detail.cause?,
            },
        })
    }

    fn of_build(command: &str, build: Option<String>, detail: BuildDetail) -> Option<Self> {
        Some(match command {
            "reserve" => Self::Reserved,
            "release" => Self::Released(build?),
            "roll" => Self::Stable(build?, ReleaseResult::OnCanary),
            "stable" if detail.is_away => Self::Stable(build?, ReleaseResult::OnCanary),
            "stable" => Self::Stable(build?, ReleaseResult::Promoted),
            "undo" => Self::Undone(build?),
            "cancel" => Self::Cancelled(detail.job_build?),
            "free" => Self::JobFailed {
                build: detail.job_build?,
                cause: detail.cause?,
            },
            _ => return None,
        })
    }
}
