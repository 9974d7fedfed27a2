//! A release as it was stored before schema 3: its state in other words, and beside it the policy's weight.

use ombre_plan::share::Share;
use ombre_release::fleet::Attempt;
use ombre_release::machine::{Cause, FailBack, MovedBy, Phase, Release};
use serde::de::Error;
use serde_json::{Value, json};

use super::RENAMED;
use crate::sql::{Db, Row, SqlResult};
use crate::tables::columns::json;
use crate::tables::releases::StoredRelease;

/// The releases of the old table.
pub(super) fn read(db: &Db<'_>) -> SqlResult<Vec<StoredRelease>> {
    let sql = "SELECT service, candidate, stable, weight, awaited, state FROM releases";
    db.query(sql, &[], record)
}

fn record(row: &Row<'_>) -> SqlResult<StoredRelease> {
    let weight = Share::percent(row.get(3)?);
    let weight = weight.map_err(serde_json::Error::custom)?;
    let state: String = row.get(5)?;
    Ok(StoredRelease {
        service: row.get(0)?,
        attempt: Attempt {
            candidate: row.get(1)?,
            // It was not stored, and an unknown build counts as the same.
            build_id: None,
            stable: row.get(2)?,
        },
        awaited: json(row, 4)?,
        release: release(&state, weight)?,
    })
}

/// The same state in the words and units of today.
fn release(state: &str, weight: Share) -> serde_json::Result<Release> {
    let renamed = RENAMED.iter();
    let state = renamed.fold(state.to_owned(), |text, (before, after)| {
        text.replace(before, after)
    });
    let mut state: Value = serde_json::from_str(&state)?;
    if let Some(fields) = state.as_object_mut() {
        fields.insert("weight".to_owned(), json!(weight));
        fields.insert("moved_by".to_owned(), json!(MovedBy::Evidence));
        fields.insert("pending_edit".to_owned(), Value::Null);
        fields.entry("unconfirmed").or_insert(Value::Null);
    }
    let mut release: Release = serde_json::from_value(state)?;
    let is_of_policy = restore_share(&mut release.phase, weight);
    let fail_back_cause = release.phase.fail_back().map(|it| it.cause);
    release.moved_by = match &release.phase {
        Phase::Stable { .. } if is_of_policy => MovedBy::Policy,
        Phase::FailedBack { cause, .. } if *cause == Cause::Command => MovedBy::Command,
        _ if fail_back_cause == Some(Cause::Command) => MovedBy::Command,
        _ => MovedBy::Evidence,
    };
    Ok(release)
}

/// Shares were whole percents. The policy's weight was stored rounded up, and published as it is: it comes back, so
/// that no user moves. Returns whether the share is the policy's weight.
fn restore_share(phase: &mut Phase, weight: Share) -> bool {
    let (Phase::Stable { share }
    | Phase::Suspect { share, .. }
    | Phase::Ramping { share, .. }
    | Phase::Aborted { share, .. }
    | Phase::Freezing {
        fail_back: FailBack { share, .. },
    }
    | Phase::Draining {
        fail_back: FailBack { share, .. },
        ..
    }) = phase
    else {
        return false;
    };
    let is_of_policy = *share == Share::whole_percent(weight.as_percent().ceil() as u8);
    if is_of_policy {
        *share = weight;
    }
    is_of_policy
}

#[cfg(test)]
mod tests;
