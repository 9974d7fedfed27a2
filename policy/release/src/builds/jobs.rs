//! The jobs of a service's pipelines: the one that ships the present build, and those that wait for their turn.

use serde::{Deserialize, Serialize};

/// A job is one run of `ombre release` with a deploy command.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Jobs {
    /// The job of the newest release.
    pub running: Attendance,
    /// The waiting jobs, in order of arrival.
    pub queue: Vec<Place>,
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
}

impl Jobs {
    /// The most jobs that wait for one service.
    pub const MOST_WAITING: usize = 32;

    /// Adds a job unless it waits already, and returns its place, counted from 1. `None` if the queue is full.
    pub fn join(&mut self, owner: &str, build: &str) -> Option<usize> {
        if let Some(position) = self.queue.iter().position(|place| place.owner == owner) {
            return Some(position + 1);
        }
        if self.queue.len() >= Self::MOST_WAITING {
            return None;
        }
        self.queue.push(Place {
            owner: owner.to_owned(),
            build: build.to_owned(),
        });
        Some(self.queue.len())
    }

    /// The first job, unless it is this one.
    #[must_use]
    pub fn ahead_of(&self, owner: &str) -> Option<&Place> {
        self.queue.first().filter(|place| place.owner != owner)
    }
}
