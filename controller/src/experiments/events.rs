//! Checks the rows of a batch of events one by one, and finds the experiments for which each counts.

use std::collections::BTreeSet;

use ombre_analysis::MAX_VALUE;
use ombre_api::experiments::{EventReceipt, RowProblem};
use ombre_language::experiments::ExperimentSpec;
use ombre_language::policy::{Goal, GoalTrigger};
use ombre_language::raw::GoalValue;
use ombre_language::similar::similar;
use ombre_plan::hash::is_unit;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::schemas;
use crate::store::Event;

/// How far the clock of an application may be ahead.
const AHEAD_MS: u64 = 300_000;
/// 2001 in Unix milliseconds. An earlier time is most likely in seconds.
const EARLIEST_MS: u64 = 1_000_000_000_000;

/// Something that a unit did.
#[derive(Deserialize, ToSchema)]
#[serde(
    deny_unknown_fields,
    expecting = "an object with `id`, `event` and `unit`"
)]
pub(crate) struct EventRow {
    /// A text or an integer that is unique among the events of this name. A repeated one counts once.
    #[schema(schema_with = schemas::any)]
    id: Value,
    /// The name that goals have in `event`.
    event: String,
    /// The id of the user, as Envoy sees it: a text or an integer.
    #[schema(schema_with = schemas::any)]
    unit: Value,
    /// The number that `value: sum` adds up.
    value: Option<f64>,
    /// When it happened, in RFC 3339 or Unix milliseconds. Default: now.
    #[serde(default)]
    #[schema(schema_with = schemas::any)]
    at: Value,
}

/// A batch that is checked and not stored yet.
#[derive(Default)]
pub(crate) struct Batch {
    /// One for each valid row and each experiment that counts it.
    pub(crate) events: Vec<Event>,
    /// The row of each of them.
    rows: Vec<usize>,
    receipt: EventReceipt,
}

/// Why a row gives no event.
enum Skipped {
    Rejected(String),
    Ignored(String),
}

impl Batch {
    /// `experiments` are those of the service for which the rows were posted.
    pub(crate) fn check(
        rows: &[Box<RawValue>],
        experiments: &[&ExperimentSpec],
        now_ms: u64,
    ) -> Self {
        let mut batch = Self::default();
        for (row, text) in rows.iter().enumerate() {
            match events(text, experiments, now_ms) {
                Ok(events) => {
                    batch.rows.extend(events.iter().map(|_| row));
                    batch.events.extend(events);
                }
                Err(Skipped::Rejected(detail)) => {
                    batch.receipt.rejected.push(RowProblem { row, detail })
                }
                Err(Skipped::Ignored(detail)) => {
                    batch.receipt.ignored.push(RowProblem { row, detail })
                }
            }
        }
        batch
    }

    /// The answer, once it is stored. `known` are the positions of the events that the store had already.
    pub(crate) fn receipt(self, known: &[usize]) -> EventReceipt {
        let rows = self.rows.iter().enumerate();
        let new = rows.filter(|(at, _)| known.binary_search(at).is_err());
        let accepted = BTreeSet::from_iter(new.map(|(_, row)| row)).len();
        EventReceipt {
            accepted,
            duplicates: BTreeSet::from_iter(&self.rows).len() - accepted,
            ..self.receipt
        }
    }
}

fn events(
    text: &RawValue,
    experiments: &[&ExperimentSpec],
    now_ms: u64,
) -> Result<Vec<Event>, Skipped> {
    let row: EventRow =
        serde_json::from_str(text.get()).map_err(|error| Skipped::Rejected(error.to_string()))?;
    let (id, unit) = (identifier("id", row.id)?, identifier("unit", row.unit)?);
    let at_ms = time(&row.at, now_ms)?;
    if row.value.is_some_and(|value| value.abs() > MAX_VALUE) {
        return Err(Skipped::Rejected(format!(
            "`value` must be between -{MAX_VALUE:e} and {MAX_VALUE:e}"
        )));
    }
    let mut events = Vec::new();
    for spec in experiments {
        let mut goals = spec
            .evaluation
            .goals
            .iter()
            .filter(|it| event_of(it) == Some(&row.event))
            .peekable();
        let has_ended = spec
            .interventions
            .end
            .as_ref()
            .is_some_and(|end| end.since.unix_millis() < at_ms);
        let (Some(goal), Some(measured), false) = (goals.peek(), &spec.measured, has_ended) else {
            continue;
        };
        let source = goal.source();
        if let Some(sum) = goals.find(|it| it.value == GoalValue::Sum && row.value.is_none()) {
            return Err(Skipped::Rejected(format!(
                "`value` is missing, and the goal `{}` adds it up",
                sum.name
            )));
        }
        events.push(Event {
            run: measured.stratum.run,
            unit: measured.key.hash(unit.as_bytes()),
            source,
            id: measured.key.hash(format!("{} {id}", row.event).as_bytes()),
            at_ms,
            value: row.value.unwrap_or(0.0),
        });
    }
    match events.is_empty() {
        true => Err(Skipped::Ignored(unused(&row.event, experiments))),
        false => Ok(events),
    }
}

fn event_of(goal: &Goal) -> Option<&str> {
    match &goal.trigger {
        GoalTrigger::Event(name) => Some(name),
        GoalTrigger::Route(..) => None,
    }
}

fn unused(event: &str, experiments: &[&ExperimentSpec]) -> String {
    let goals = experiments.iter().flat_map(|it| &it.evaluation.goals);
    let known = Vec::from_iter(goals.filter_map(event_of));
    let is_name = ombre_language::policy::is_name(event);
    match is_name.then(|| similar(event, &known)).flatten() {
        _ if known.contains(&event) => {
            "every experiment with this event had ended by then".to_owned()
        }
        Some(name) => format!("no goal has this event; did you mean `{name}`?"),
        None => "no goal of this service has this event".to_owned(),
    }
}

/// The messages never repeat a value: it may be a user's id.
fn identifier(field: &str, value: Value) -> Result<String, Skipped> {
    let problem = || {
        Skipped::Rejected(format!(
            "`{field}` must be a text of 1 to 256 bytes, or an integer"
        ))
    };
    unit_text(value).ok_or_else(problem)
}

/// The id that a JSON value stands for, as a header would carry it.
pub(crate) fn unit_text(value: Value) -> Option<String> {
    let text = match value {
        Value::String(text) => text,
        Value::Number(number) if !number.is_f64() => number.to_string(),
        _ => return None,
    };
    is_unit(text.as_bytes()).then_some(text)
}

fn time(at: &Value, now_ms: u64) -> Result<u64, Skipped> {
    let millis = match at {
        Value::Null => Some(now_ms),
        Value::String(text) => text
            .parse::<jiff::Timestamp>()
            .ok()
            .and_then(|it| it.as_millisecond().try_into().ok()),
        other => other.as_f64().map(|millis| millis as u64),
    };
    let problem = match millis {
        None => {
            "`at` must be a time like `2026-12-01T08:00:00Z`, with its offset, or Unix milliseconds"
        }
        Some(..EARLIEST_MS) => "`at` is before 2001: give Unix milliseconds, not seconds",
        Some(millis) if millis > now_ms + AHEAD_MS => {
            "`at` is more than 5 minutes in the future: check the clock and the unit"
        }
        Some(millis) => return Ok(millis),
    };
    Err(Skipped::Rejected(problem.to_owned()))
}
