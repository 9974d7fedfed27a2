//! Migrates the jobs that 0.3.0 stored to a [`JobTable`].

use serde::{Deserialize, Serialize};

use super::Slots;
use super::slot::Reservation;
use crate::jobs::{Claim, Job, JobTable, Kind, Outcome, OvertakenBuild, ReleasedBuild, Stage};

/// A job is one run of `ombre release` with a deploy command.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Jobs {
    /// The job of the newest release.
    running: Attendance,
    /// Whether that release is a hotfix.
    #[serde(default)]
    is_urgent: bool,
    /// In order of arrival.
    queue: Vec<Place>,
}

/// Whether a job is there to bring its build home.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Attendance {
    /// Separate commands and older clients send no heartbeats.
    #[default]
    Unknown,
    /// It sends heartbeats.
    Present,
    /// Its heartbeats have stopped.
    Gone,
}

/// A job in the queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Place {
    /// Its principal and run.
    owner: String,
    /// The build that it is going to release.
    build: String,
    #[serde(default)]
    state: PlaceState,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum PlaceState {
    #[default]
    Waiting,
    /// It holds up no other job, and keeps its place if it returns in time.
    Silent,
    /// This later build got the slot while the job was silent.
    Passed(String),
    /// This hotfix or undo went first. A rerun of the job would overwrite that too.
    Overtaken(String),
}

impl Jobs {
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The ID of a job that follows its release was not stored, so that job reappears with its next heartbeat.
    pub(super) fn to_table(&self, slots: &Slots) -> JobTable {
        let holder = slots.lease().map(|lease| self.holder(lease, slots));
        let is_holder = |place: &Place| holder.as_ref().is_some_and(|it| it.id == place.owner);
        let others = self.queue.iter().filter(|place| !is_holder(place));
        let others = Vec::from_iter(others.map(|place| Job {
            id: place.owner.clone(),
            build: Some(place.build.clone()),
            kind: Kind::Normal,
            stage: place.stage(),
            since: slots.changed_at(),
            deadline: None,
        }));
        let overtaken = self.queue.iter().filter_map(|place| match &place.state {
            PlaceState::Overtaken(by) => Some(OvertakenBuild {
                build: place.build.clone(),
                by: by.clone(),
            }),
            _ => None,
        });
        let newest = slots.serial().map_or(&slots.stable, |_| &slots.spare);
        JobTable {
            jobs: holder.into_iter().chain(others).collect(),
            overtaken: overtaken.collect(),
            released: newest.build.clone().map(|build| ReleasedBuild {
                build,
                kind: self.kind(),
                has_heartbeats: self.running != Attendance::Unknown,
                is_smoke_tested: false,
            }),
        }
    }

    fn holder(&self, lease: &Reservation, slots: &Slots) -> Job {
        let place = self.queue.iter().find(|place| place.owner == lease.owner);
        let probing = slots.probing.as_ref().filter(|it| !it.includes_stable);
        let stage = match (place.map(Place::stage), probing) {
            (Some(Stage::Ended(outcome)), _) => Stage::Ending(outcome, None),
            _ if lease.build.is_none() => Stage::Stopping(Outcome::Left),
            (_, Some(probing)) => Stage::AwaitingReady(probing.request.clone().into()),
            (_, None) => Stage::Deploying,
        };
        Job {
            id: lease.owner.clone(),
            build: lease.build.clone(),
            kind: self.kind(),
            stage,
            since: probing.map_or(slots.changed_at(), |it| it.since),
            deadline: None,
        }
    }

    const fn kind(&self) -> Kind {
        if self.is_urgent {
            Kind::Urgent
        } else {
            Kind::Normal
        }
    }
}

impl Place {
    fn stage(&self) -> Stage {
        match &self.state {
            PlaceState::Waiting => Stage::QUEUED,
            PlaceState::Silent => Stage::Ended(Outcome::Silent(Claim::Place)),
            PlaceState::Passed(by) | PlaceState::Overtaken(by) => {
                Stage::Ended(Outcome::Overtaken(by.clone()))
            }
        }
    }
}
