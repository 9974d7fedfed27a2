//! Sentences for history entries of release 2df4c3a, which stored none. They are made when an entry is read, so that it
//! does not matter which release imported it.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use ombre_release::fleet::{Attempt, Proposal};
use ombre_release::machine::{CommandRequest, MovedBy, Release};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::{LastMove, MoveContext, alert, began, given, refused};
use crate::store::{EntryKind, HistoryEntry, HistoryQuery, Store, StoreError};

/// Gives each imported entry its `detail.text`.
pub fn add_sentences(store: &Store, entries: &mut [HistoryEntry]) -> Result<(), StoreError> {
    let mut beginnings = BTreeMap::new();
    for entry in entries.iter_mut().filter(|entry| is_imported(entry)) {
        let begun = match beginnings.entry(entry.service.clone()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(store.history(&HistoryQuery {
                service: Some(entry.service.clone()),
                kind: Some(EntryKind::Begun.name().to_owned()),
                before: None,
                limit: u32::MAX,
            })?),
        };
        let begun = begun.iter().find(|begun| begun.id <= entry.id);
        let attempt = begun.and_then(|begun| field(begun, "attempt"));
        let attempt = attempt.unwrap_or_else(|| Attempt {
            candidate: "the candidate".to_owned(),
            build_id: None,
            stable: "the stable version".to_owned(),
        });
        let (text, because) = (sentence(entry, attempt), because(entry));
        if let (Some(text), Value::Object(detail)) = (text, &mut entry.detail) {
            detail.insert("text".to_owned(), text.into());
            if entry.kind == EntryKind::Transition.name() {
                detail.insert("because".to_owned(), because.into());
            }
        }
    }
    Ok(())
}

/// The release after an entry. Imported ones lack fields that have no bearing on its phase and share.
pub fn state_after(entry: &HistoryEntry) -> Option<Release> {
    let mut state = entry.detail.get("state")?.as_object()?.clone();
    state.entry("weight").or_insert(json!(0));
    state.entry("moved_by").or_insert(json!(MovedBy::Policy));
    serde_json::from_value(state.into()).ok()
}

/// Imported refusals have a text, but it names neither the command nor the actor.
fn is_imported(entry: &HistoryEntry) -> bool {
    let text = entry.detail.get("text").and_then(Value::as_str);
    text.is_none_or(|text| entry.kind == EntryKind::Refused.name() && !text.contains(" refused: "))
}

fn sentence(entry: &HistoryEntry, attempt: Attempt) -> Option<String> {
    if let Some(command) = entry.detail.get("command") {
        let request = json!({ "command": command, "actor": entry.actor, "reason": entry.reason });
        let request: CommandRequest = serde_json::from_value(request).ok()?;
        return Some(match field(entry, "refusal") {
            Some(refusal) => format!("{} ({})", refused(&request, refusal), request.reason),
            None => given(&request, &attempt.candidate),
        });
    }
    let after = state_after(entry)?;
    if entry.kind == EntryKind::Begun.name() {
        return Some(began(&attempt, &after));
    }
    if let Some(raised) = field(entry, "alert") {
        return Some(alert(raised, &entry.service, &attempt, &after.phase));
    }
    let proposal = Proposal {
        service: entry.service.clone(),
        event: None,
        attempt,
        before: None,
        after,
        actions: Vec::new(),
    };
    let context = MoveContext {
        member: None,
        last: &LastMove::default(),
        now: entry.at,
    };
    let moved = context.moved(&proposal, &field(entry, "transition")?, None);
    Some(match because(entry) {
        Some(because) => format!("{moved}: {because}"),
        None => moved,
    })
}

fn because(entry: &HistoryEntry) -> Option<String> {
    if let (Some(actor), Some(reason)) = (&entry.actor, &entry.reason) {
        return Some(format!("{actor} asked for it ({reason})"));
    }
    let assessment = entry.detail.pointer("/event/judged/assessment")?;
    let count = |name| {
        entry
            .detail
            .pointer("/judgement/candidate")?
            .get(name)?
            .as_u64()
    };
    let (requests, errors, slow) = (count("requests")?, count("errors")?, count("slow")?);
    let counts = format!("of {requests} requests {errors} failed and {slow} were slow");
    match assessment.get("fired").and_then(Value::as_str) {
        Some(trigger) => Some(format!("the trigger `{trigger}` fired; {counts}")),
        None => (requests > 0).then_some(counts),
    }
}

fn field<T: DeserializeOwned>(entry: &HistoryEntry, name: &str) -> Option<T> {
    T::deserialize(entry.detail.get(name)?).ok()
}
