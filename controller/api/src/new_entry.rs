//! An entry of the history before it is stored.

use ombre_release::duration::Moment;
use ombre_release::evidence::EndpointTable;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::history::{EntryKind, HistoryEvent};
use crate::records::HistoryEntry;

/// Something that happened and is to be stored.
#[derive(Clone, Debug)]
pub struct NewEntry {
    /// When it happened.
    pub at: Moment,
    /// The kind of event.
    pub kind: EntryKind,
    /// The person who did it, and why.
    pub by: Option<(String, String)>,
    /// Everything about it.
    pub detail: Value,
}

impl NewEntry {
    /// An event with its sentence. `by` is the actor and the reason.
    pub fn new(at: Moment, by: Option<(&str, &str)>, text: &str, event: &HistoryEvent) -> Self {
        Self {
            at,
            kind: event.into(),
            by: by.map(|(actor, reason)| (actor.to_owned(), reason.to_owned())),
            detail: event.detail(text),
        }
    }

    /// The entry as it is read back.
    pub fn numbered(&self, service: &str, id: u64) -> HistoryEntry {
        let (actor, reason) = self.by.clone().unzip();
        HistoryEntry {
            id,
            at: self.at,
            service: service.to_owned(),
            kind: self.kind.name().to_owned(),
            actor,
            reason,
            detail: self.detail.clone(),
        }
    }
}

/// What an entry of the kind `build` has beside the fields of its event. Entries of earlier versions lack it.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct BuildDetail {
    /// Whether the stable build has yet to return home.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_away: bool,
    /// The build of a job that has ended early.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub job_build: Option<String>,
    /// Why that job has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
    /// For a build that has become stable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub verdict: Option<FinalVerdict>,
    /// For the alert that users have left a dead canary.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub evacuation: Option<Evacuation>,
}

/// What was seen of a build from its first user to the end of its watch.
#[derive(Debug, Serialize, Deserialize)]
pub struct FinalVerdict {
    /// The verdict in a sentence.
    pub text: String,
    /// Its requests by endpoint.
    pub endpoints: EndpointTable,
}

/// What became of the canary's build.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Evacuation {
    /// Home already had it.
    Arrived(String),
    /// Home has another build.
    Undone(String),
}

impl BuildDetail {
    /// The entry with these fields in its detail.
    pub fn added_to(&self, mut entry: NewEntry) -> NewEntry {
        if let (Value::Object(detail), Value::Object(own)) = (&mut entry.detail, json!(self)) {
            detail.extend(own);
        }
        entry
    }
}
