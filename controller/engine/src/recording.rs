//! The input of the release loop as `ombre record` writes it and `ombre simulate` reads it: one line of JSON for
//! each tick and event, and a first one with the releases as they were.

use std::collections::BTreeMap;

use ombre_release::duration::Moment;
use ombre_release::fleet::{Attempt, Circumstances, Samples};
use ombre_release::machine::{Event, Release};
use serde::{Deserialize, Serialize};

/// One line.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Line {
    /// The time by which the loop moves releases, in Unix milliseconds.
    pub at: Moment,
    /// What the loop received.
    #[serde(flatten)]
    pub input: Input,
}

/// What the release loop receives.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Input {
    /// The releases when the recording began, by service.
    Releases(BTreeMap<String, RecordedRelease>),
    /// The samples of a tick.
    Tick(Samples),
    /// An event between two ticks, such as a command or the end of a drain.
    Event {
        /// The service.
        service: String,
        /// What happened.
        event: Event,
        /// The circumstances.
        circumstances: Circumstances,
    },
}

/// A release when the recording began.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RecordedRelease {
    /// What is released.
    pub attempt: Attempt,
    /// Where it stood.
    pub release: Release,
    /// When the candidate was judged last: the next judgement follows an interval later.
    #[serde(default)]
    pub judged_at: Option<Moment>,
}
