//! Sentences for history entries of release 2df4c3a, which stored none. They are made when an entry is read, so that it
//! does not matter which release imported it.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use ombre_api::history::{AlertEvent, CommandEvent, HistoryEvent};
use ombre_release::fleet::{Attempt, Proposal};
use ombre_release::machine::{CommandRequest, Expected, MovedBy, Release, Transition};
use ombre_status::{LastMove, MoveContext, alert, began, given, refused};
use ombre_store::{EntryKind, HistoryEntry, HistoryQuery, Store, StoreError};
use serde::Deserialize;
use serde_json::{Map, Value, json};

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum EventView {
    Judged { assessment: Value },
}

#[derive(Deserialize)]
struct JudgementView {
    candidate: CountsView,
}

#[derive(Deserialize)]
struct CountsView {
    requests: u64,
    errors: u64,
    slow: u64,
}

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
        let attempt = match begun.and_then(HistoryEntry::event) {
            Some(HistoryEvent::Begun { attempt, .. }) => attempt.read(),
            _ => None,
        };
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
    let (HistoryEvent::Begun { state, .. }
    | HistoryEvent::Transition { state, .. }
    | HistoryEvent::Alert(AlertEvent::Release { state, .. })) = entry.event()?
    else {
        return None;
    };
    let mut state: Map<String, Value> = state.view()?;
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
    let request = |command| {
        Some(CommandRequest {
            command,
            actor: entry.actor.clone()?,
            reason: entry.reason.clone()?,
            expected: Expected::default(),
            gate: None,
            key: None,
        })
    };
    Some(match entry.event()? {
        HistoryEvent::Command(CommandEvent::Release { command, .. }) => {
            given(&request(command)?, &attempt.candidate)
        }
        HistoryEvent::Refused { command, refusal } => {
            let request = request(command.read()?)?;
            let text = refused(&request, refusal.read()?);
            format!("{text} ({})", request.reason)
        }
        HistoryEvent::Begun { .. } => began(&attempt, &state_after(entry)?),
        HistoryEvent::Alert(AlertEvent::Release { alert: raised, .. }) => {
            let phase = state_after(entry)?.phase;
            alert(raised.read()?, &entry.service, &attempt, &phase)
        }
        HistoryEvent::Transition { transition, .. } => moved(entry, attempt, &transition.read()?)?,
        _ => return None,
    })
}

fn moved(entry: &HistoryEntry, attempt: Attempt, transition: &Transition) -> Option<String> {
    let proposal = Proposal {
        service: entry.service.clone(),
        event: None,
        attempt,
        before: None,
        after: state_after(entry)?,
        actions: Vec::new(),
    };
    let context = MoveContext {
        member: None,
        last: &LastMove::default(),
        now: entry.at,
    };
    let moved = context.moved(&proposal, transition, None);
    Some(match because(entry) {
        Some(because) => format!("{moved}: {because}"),
        None => moved,
    })
}

fn because(entry: &HistoryEntry) -> Option<String> {
    if let (Some(actor), Some(reason)) = (&entry.actor, &entry.reason) {
        return Some(format!("requested by {actor} ({reason})"));
    }
    let HistoryEvent::Transition {
        event, judgement, ..
    } = entry.event()?
    else {
        return None;
    };
    let EventView::Judged { assessment } = event.view()?;
    let CountsView {
        requests,
        errors,
        slow,
    } = judgement.view::<JudgementView>()?.candidate;
    let counts = format!("{errors} of {requests} requests failed and {slow} were slow");
    match assessment.get("fired").and_then(Value::as_str) {
        Some(trigger) => Some(format!("the trigger `{trigger}` fired; {counts}")),
        None => (requests > 0).then_some(counts),
    }
}
