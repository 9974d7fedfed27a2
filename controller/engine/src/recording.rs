//! The input of the release loop as `ombre record` writes it and `ombre simulate` reads it: one line of JSON for
//! each tick and event, and a first one with the releases as they were.

use std::collections::BTreeMap;

use ombre_plan::outcomes::{Payload, TallyKind};
use ombre_release::duration::Moment;
use ombre_release::fleet::{Attempt, Circumstances, Tick};
use ombre_release::machine::{Event, Release, Serial};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};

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
    Tick(#[serde(deserialize_with = "read_tick")] Box<Tick>),
    /// A pipeline has put a build into a slot, and its release has begun.
    Build {
        /// The service.
        service: String,
        /// What is released.
        attempt: Attempt,
        /// Its number among the releases of these slots.
        serial: Serial,
        /// The changes that are declared for it.
        declared: Vec<String>,
        /// Whether it is a hotfix, a roll or the return home, whose terms are not those of the policy.
        is_special: bool,
    },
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

/// Reads the tick of any release.
fn read_tick<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Box<Tick>, D::Error> {
    let mut tick = Box::<Tick>::deserialize(deserializer)?;
    // Up to 0.7.0, samples and statuses were outcomes under the names that reports give them.
    for (name, outcomes) in std::mem::take(&mut tick.outcomes) {
        let (kind, service) = TallyKind::split(&name);
        let of_kind = match kind {
            TallyKind::Sample => &mut tick.sampled,
            TallyKind::Statuses => &mut tick.statuses,
            _ => &mut tick.outcomes,
        };
        of_kind.insert(service.to_owned(), outcomes);
    }
    let mut payloads = tick.bodies.iter().map(|it| &it.payload);
    match payloads.any(|it| matches!(it, Payload::Json(structure) if !structure.is_valid())) {
        true => Err(D::Error::custom(
            "a sampled body is damaged: remove this line",
        )),
        false => Ok(tick),
    }
}
