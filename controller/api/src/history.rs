//! What history entries say beside their sentence. The store and the API keep the JSON of [`HistoryEvent`] unparsed, so
//! that entries of other releases pass through unchanged.

use std::iter::once;
use std::marker::PhantomData;

use ombre_language::changes::ServiceChange;
use ombre_plan::outcomes::Exemplar;
use ombre_plan::share::Share;
use ombre_release::fleet::Attempt;
use ombre_release::guardrail::GuardrailStatus;
use ombre_release::judge::Judgement;
use ombre_release::machine::{
    Alert, Command, CommandRefusal, Event, GateAnswer, PendingEdit, Release, Test, Transition,
};
use serde::de::DeserializeOwned;
use serde::de::value::{MapAccessDeserializer, MapDeserializer};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Value, json};
use strum::{EnumDiscriminants, IntoStaticStr, VariantArray};

/// The name of the alert that says that a failing version serves again.
pub const VERSION_RECOVERED: &str = "version_recovered";

/// What happened. The variant is the entry's `kind`, and the fields are its `detail`.
///
/// A field that is added to a variant must be an `Option` or [`Recorded`], because earlier entries lack it.
#[derive(Clone, Debug, Serialize, Deserialize, EnumDiscriminants)]
#[serde(rename_all = "snake_case")]
#[strum_discriminants(
    name(EntryKind),
    doc = "The kinds of events.",
    derive(IntoStaticStr, VariantArray),
    strum(serialize_all = "snake_case")
)]
#[expect(missing_docs, reason = "the fields are those of the JSON")]
pub enum HistoryEvent {
    /// A release began.
    Begun {
        attempt: Recorded<Attempt>,
        state: Recorded<Release>,
    },
    /// A release moved to another phase or share.
    Transition {
        because: Option<String>,
        transition: Recorded<Transition>,
        event: Recorded<Event>,
        state: Recorded<Release>,
        judgement: Recorded<Judgement>,
        guardrails: Recorded<[GuardrailStatus]>,
        /// In each step of a fail-back, the failed requests that led to it.
        #[serde(skip_serializing_if = "Recorded::is_null")]
        exemplars: Recorded<Vec<Exemplar>>,
    },
    /// A candidate has all users, and keeps them.
    Promoted { attempt: Recorded<Attempt> },
    /// A gate gave another answer.
    Gate {
        gate: String,
        answer: Recorded<GateAnswer>,
    },
    /// A test began or ended.
    Test { test: Recorded<Test> },
    /// An operator should know of it.
    Alert(AlertEvent),
    /// A command was followed.
    Command(CommandEvent),
    /// A command was refused.
    Refused {
        command: Recorded<Command>,
        refusal: Recorded<CommandRefusal>,
    },
    /// The policy's weight was edited.
    Edit {
        weight: Recorded<Share>,
        pending_edit: Recorded<PendingEdit>,
    },
    /// An override was changed. `value` is null when it ended.
    Override {
        field: String,
        name: String,
        #[serde(default)]
        value: Value,
        request: Option<String>,
    },
    /// The policy was edited, and the service works otherwise.
    Policy {
        file: String,
        commit: Option<String>,
        change: Recorded<ServiceChange>,
    },
    /// A fail-back does not wait any more for Envoys that have confirmed nothing.
    NotAwaited { envoys: Vec<String> },
    /// An experiment was stopped, shipped or resumed.
    Experiment {
        command: String,
        experiment: String,
        group: Option<String>,
        verdict: Option<String>,
    },
    /// A slot was reserved or freed, or a build was released, made stable or undone.
    Build {
        command: String,
        slot: String,
        build: Option<String>,
    },
}

/// The subject of an alert.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(untagged)]
#[expect(missing_docs, reason = "the fields are those of the JSON")]
pub enum AlertEvent {
    /// A group of an experiment.
    Experiment {
        alert: String,
        experiment: String,
        group: String,
    },
    /// A release.
    Release {
        alert: Recorded<Alert>,
        state: Recorded<Release>,
        judgement: Recorded<Judgement>,
    },
}

/// The subject of a command.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(untagged)]
#[expect(missing_docs, reason = "the fields are those of the JSON")]
pub enum CommandEvent {
    /// A release. `request` is the idempotency key.
    Release {
        command: Command,
        request: Option<String>,
    },
    /// The store, such as `restore`.
    Store { command: String },
}

/// The JSON of a `T` as some release of ombre wrote it, or null. It is parsed on demand, so that a field which this
/// release cannot read does not hide the others.
#[derive(Debug)]
pub struct Recorded<T: ?Sized>(Value, PhantomData<T>);

impl HistoryEvent {
    /// Reads an entry's detail. `None` for a kind of a later release.
    pub fn read(kind: &str, detail: &Value) -> Option<Self> {
        let tagged = MapDeserializer::<_, serde_json::Error>::new(once((kind, detail)));
        Self::deserialize(MapAccessDeserializer::new(tagged)).ok()
    }

    /// The `detail` of its entry, with this sentence.
    pub fn detail(&self, text: &str) -> Value {
        let mut tagged = json!(self);
        let detail = tagged.get_mut(EntryKind::from(self).name());
        let mut detail = detail.map(Value::take).unwrap_or_default();
        if let Value::Object(fields) = &mut detail {
            fields.insert("text".to_owned(), text.into());
        }
        detail
    }
}

impl EntryKind {
    /// The name in the database, the API and events.
    pub fn name(self) -> &'static str {
        self.into()
    }
}

impl Recorded<Alert> {
    /// An alert that no release raises.
    pub fn named(name: &str) -> Self {
        Self(name.into(), PhantomData)
    }
}

impl<T: ?Sized> Recorded<T> {
    fn is_null(&self) -> bool {
        self.0.is_null()
    }

    /// Parses the whole value.
    pub fn read(&self) -> Option<T>
    where
        T: DeserializeOwned,
    {
        self.view()
    }

    /// Parses the fields that `View` has.
    pub fn view<View: DeserializeOwned>(&self) -> Option<View> {
        View::deserialize(&self.0).ok()
    }
}

impl<T: Serialize + ?Sized> From<&T> for Recorded<T> {
    fn from(value: &T) -> Self {
        Some(value).into()
    }
}

impl<T: Serialize + ?Sized> From<Option<&T>> for Recorded<T> {
    fn from(value: Option<&T>) -> Self {
        Self(json!(value), PhantomData)
    }
}

impl<T: ?Sized> Clone for Recorded<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone(), PhantomData)
    }
}

impl<T: ?Sized> Serialize for Recorded<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(serializer)
    }
}

impl<'de, T: ?Sized> Deserialize<'de> for Recorded<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // Serde reads a missing field as `None`.
        let value = Option::<Value>::deserialize(deserializer)?;
        Ok(Self(value.unwrap_or_default(), PhantomData))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn details_are_written_as_they_are_read() {
        let state = json!({ "of a later release": 1 });
        let details = json!([
            ["begun", { "attempt": { "candidate": "v2" }, "state": state }],
            ["transition", { "because": null, "transition": {}, "event": null, "state": state, "judgement": null, "guardrails": null }],
            ["alert", { "alert": "locked", "state": state, "judgement": null }],
            ["alert", { "alert": "harmful_group", "experiment": "color", "group": "red" }],
            ["command", { "command": { "set_weight": 5 }, "request": null }],
            ["command", { "command": "restore" }],
            ["refused", { "command": "promote", "refusal": "locked" }],
            ["override", { "field": "degraded", "name": "v2", "value": null, "request": "0a" }],
            ["not_awaited", { "envoys": ["a"] }],
        ]);
        for (kind, mut detail) in Vec::<(String, Value)>::deserialize(details).unwrap() {
            detail["text"] = "it happened".into();
            let event = HistoryEvent::read(&kind, &detail).expect(&kind);
            assert_eq!(EntryKind::from(&event).name(), kind);
            assert_eq!(event.detail("it happened"), detail);
        }
    }

    #[test]
    fn missing_fields_are_null_and_later_kinds_none() {
        assert!(HistoryEvent::read("transition", &json!({})).is_some());
        assert!(HistoryEvent::read("teleported", &json!({})).is_none());
    }
}
