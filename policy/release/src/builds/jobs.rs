//! The jobs of a service as 0.3.0 has them. Its controllers store and read this form, and programs were written against
//! it. It is translated from and to the [`JobTable`], which decides.

use serde::{Deserialize, Serialize};

use super::Slots;
use super::slot::Reservation;
use crate::jobs::{Claim, Job, JobTable, Kind, Outcome, OvertakenBuild, ReleasedBuild, Stage};

/// A job is one run of `ombre release` with a deploy command.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Jobs {
    /// The job of the newest release.
    pub running: Attendance,
    /// Whether that release is a hotfix.
    #[serde(default)]
    pub is_urgent: bool,
    /// In order of arrival.
    queue: Vec<Place>,
}

/// Whether a job is there to bring its build home.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Attendance {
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
#[non_exhaustive]
pub struct Place {
    /// Its principal and run.
    pub owner: String,
    /// The build that it is going to release.
    pub build: String,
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
    /// The most jobs that wait for one service. As many are remembered that no longer do.
    pub const MOST_WAITING: usize = 32;

    /// The waiting jobs, in order of arrival.
    pub fn waiting(&self) -> impl Iterator<Item = &Place> {
        self.queue
            .iter()
            .filter(|place| place.state == PlaceState::Waiting)
    }

    /// Whether this job has a place.
    #[must_use]
    pub fn has(&self, owner: &str) -> bool {
        self.queue.iter().any(|place| place.owner == owner)
    }

    /// The waiting jobs that came before this one.
    pub fn ahead_of(&self, owner: &str) -> impl Iterator<Item = &Place> {
        let earlier = self
            .queue
            .iter()
            .take_while(move |place| place.owner != owner);
        earlier.filter(|place| place.state == PlaceState::Waiting)
    }

    /// Adds a job unless it waits already, and returns its place, counted from 1. `None` if the queue is full.
    #[deprecated(since = "0.4.0", note = "use `JobTable::step`")]
    pub fn join(&mut self, owner: &str, build: &str) -> Option<usize> {
        if let Some(place) = self.queue.iter_mut().find(|place| place.owner == owner) {
            place.state = PlaceState::Waiting;
        } else if self.waiting().count() < Self::MOST_WAITING {
            self.push(owner, build, PlaceState::Waiting);
        } else {
            return None;
        }
        Some(self.ahead_of(owner).count() + 1)
    }

    /// Removes a job that no longer asks for the slot.
    #[deprecated(since = "0.4.0", note = "use `JobTable::step`")]
    pub fn leave(&mut self, owner: &str) {
        self.queue
            .retain(|place| place.owner != owner || !place.is_open());
    }

    /// Removes a job that has got the slot. The silent ones before it have missed their turn.
    #[deprecated(since = "0.4.0", note = "use `JobTable::step`")]
    pub fn start(&mut self, owner: &str, build: &str) {
        for place in self
            .queue
            .iter_mut()
            .take_while(|place| place.owner != owner)
        {
            if place.is_open() {
                place.state = PlaceState::Passed(build.to_owned());
            }
        }
        self.queue
            .retain(|place| place.build != build || place.is_open() && place.owner != owner);
    }

    /// Lets a build go before all waiting jobs, and before the one that is deploying.
    #[deprecated(since = "0.4.0", note = "use `JobTable::step`")]
    pub fn overtake(&mut self, build: &str, deploying: Option<&Reservation>) {
        let state = PlaceState::Overtaken(build.to_owned());
        // Another job for the same build overwrites nothing, so it only moves to the end.
        self.queue.retain(|place| place.build != build);
        for place in self.queue.iter_mut().filter(|place| place.is_open()) {
            place.state = state.clone();
        }
        if let Some(Reservation {
            owner,
            build: Some(build),
            ..
        }) = deploying
        {
            self.push(owner, build, state);
        }
    }

    /// The later build that a request would overwrite. `is_retry` lets a new run release an overtaken build.
    #[must_use]
    #[deprecated(since = "0.4.0", note = "use `JobTable::refusal`")]
    pub fn overtaker(&self, owner: &str, build: &str, is_retry: bool) -> Option<&str> {
        let mut places = self.queue.iter().filter(|place| place.build == build);
        let later = places.find_map(|place| match &place.state {
            PlaceState::Passed(later) if place.owner == owner => Some(later.as_str()),
            PlaceState::Overtaken(later) if place.owner == owner || !is_retry => Some(later),
            _ => None,
        });
        later.filter(|later| *later != build)
    }

    /// Marks the waiting jobs whose owners have fallen silent.
    #[deprecated(since = "0.4.0", note = "use `JobTable::step`")]
    pub fn expire(&mut self, is_silent: impl Fn(&str) -> bool) {
        for place in &mut self.queue {
            if place.state == PlaceState::Waiting && is_silent(&place.owner) {
                place.state = PlaceState::Silent;
            }
        }
    }

    fn push(&mut self, owner: &str, build: &str, state: PlaceState) {
        if self.queue.len() >= 2 * Self::MOST_WAITING {
            let oldest = self
                .queue
                .iter()
                .position(|it| it.state != PlaceState::Waiting);
            self.queue.remove(oldest.unwrap_or_default());
        }
        self.queue.push(Place {
            owner: owner.to_owned(),
            build: build.to_owned(),
            state,
        });
    }
}

impl Jobs {
    pub(super) fn of_table(table: &JobTable) -> Self {
        let places = table.jobs.iter().filter_map(|job| {
            let build = job.build.clone()?;
            let state = match &job.stage {
                Stage::Ended(Outcome::Silent(Claim::Place)) => PlaceState::Silent,
                Stage::Ending(Outcome::Overtaken(by), _) | Stage::Ended(Outcome::Overtaken(by)) => {
                    match table.overtaken.iter().any(|it| it.build == build) {
                        true => PlaceState::Overtaken(by.clone()),
                        false => PlaceState::Passed(by.clone()),
                    }
                }
                _ if table.queue().any(|it| it.id == job.id) => PlaceState::Waiting,
                _ => return None,
            };
            let owner = job.id.clone();
            Some(Place {
                owner,
                build,
                state,
            })
        });
        let released = table.released.as_ref();
        Self {
            running: match released.filter(|it| it.has_heartbeats) {
                None => Attendance::Unknown,
                Some(it) if table.is_abandoned(&it.build) => Attendance::Gone,
                Some(_) => Attendance::Present,
            },
            is_urgent: released.is_some_and(|it| it.kind == Kind::Urgent),
            queue: places.collect(),
        }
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

    /// Whether its job can still get its turn.
    const fn is_open(&self) -> bool {
        matches!(self.state, PlaceState::Waiting | PlaceState::Silent)
    }
}
