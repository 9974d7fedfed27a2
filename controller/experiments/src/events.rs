//! Finds the experiments for which each row of a batch counts.

use std::collections::{BTreeMap, BTreeSet};

use ombre_api::experiments::{EventFindings, RowProblem};
use ombre_language::experiments::ExperimentSpec;
use ombre_language::policy::Goal;
use ombre_language::raw::GoalValue;
use ombre_language::similar::similar;
use ombre_store::{Event, EventStatus, ExperimentStore, StoreError};

use crate::event_file::row::{Dialect, Invalid, Parsed, Row};

/// A batch that is checked and not stored yet.
#[derive(Default)]
pub struct Batch {
    /// One for each valid row and each experiment that counts it.
    pub events: Vec<Event>,
    /// By run, the invalid rows that may have been meant for it.
    pub rejections: BTreeMap<u64, u64>,
    /// By position, the events with an `insert_id` as earlier releases stored them: under their `id`.
    pub(super) former: BTreeMap<usize, Event>,
    /// The row of each event.
    rows: Vec<usize>,
    findings: EventFindings,
}

impl Batch {
    /// `experiments` are those of the service for which the rows were posted.
    pub fn check(rows: &[Row], experiments: &[&ExperimentSpec], dialect: &Dialect) -> Self {
        let mut batch = Self::default();
        for (row, read) in rows.iter().enumerate() {
            match read {
                Ok(parsed) => batch.add(row, parsed, experiments, dialect),
                Err(Invalid { event, error }) => batch.reject(
                    RowProblem {
                        row,
                        detail: error.to_string(),
                    },
                    event.as_deref(),
                    experiments,
                ),
            }
        }
        batch
    }

    /// Gives events the former ids under which they are stored, so that a repeated import adds nothing.
    pub(super) fn keep_former_ids(&mut self, store: &ExperimentStore) -> Result<(), StoreError> {
        let are_stored = store.has_events(&Vec::from_iter(self.former.values().copied()))?;
        for ((at, former), is_stored) in self.former.iter().zip(are_stored) {
            if is_stored && let Some(event) = self.events.get_mut(*at) {
                *event = *former;
            }
        }
        Ok(())
    }

    /// The answer, once it is stored. `known` are the positions of the events that the store had already.
    pub fn findings(self, known: &[usize]) -> EventFindings {
        let new = self.rows_with(|at| known.binary_search(&at).is_err());
        EventFindings {
            new,
            known: self.rows_with(|_| true) - new,
            ..self.findings
        }
    }

    /// The answer of a dry run.
    pub fn forecast(self, statuses: &[EventStatus]) -> EventFindings {
        let matched =
            self.rows_with(|at| statuses.get(at).is_some_and(|status| !status.is_unmatched));
        let known: Vec<_> = (0..)
            .zip(statuses)
            .filter_map(|(at, status)| status.is_known.then_some(at))
            .collect();
        EventFindings {
            unmatched: Some(self.rows_with(|_| true) - matched),
            ..self.findings(&known)
        }
    }

    /// The number of rows with an event at such a position.
    fn rows_with(&self, is_wanted: impl Fn(usize) -> bool) -> usize {
        let rows = self
            .rows
            .iter()
            .enumerate()
            .filter(|(at, _)| is_wanted(*at));
        rows.map(|(_, row)| row).collect::<BTreeSet<_>>().len()
    }

    fn add(
        &mut self,
        row: usize,
        parsed: &Parsed,
        experiments: &[&ExperimentSpec],
        dialect: &Dialect,
    ) {
        let (name, at_ms) = (
            Some(parsed.event.as_str()),
            parsed.at.unwrap_or(dialect.clock.now_ms),
        );
        let running = experiments.iter().filter(|spec| {
            dialect.ids_only
                || spec
                    .closes(|goal| goal.event() == name)
                    .is_none_or(|end| at_ms <= end.unix_millis())
        });
        let sum = running
            .clone()
            .flat_map(|spec| goals(spec, name))
            .find(|goal| goal.value == GoalValue::Sum);
        if let Some(sum) = sum.filter(|_| parsed.value.is_none() && !dialect.ids_only) {
            let detail = format!("`value` is missing, and the goal `{}` sums it", sum.name);
            return self.reject(RowProblem { row, detail }, name, experiments);
        }
        for spec in running {
            let (Some(goal), Some(measured)) = (goals(spec, name).next(), &spec.measured) else {
                continue;
            };
            let event = |id: &str| Event {
                run: measured.stratum.run,
                unit: match parsed.unit.as_str() {
                    "" => Event::ANY_UNIT,
                    unit => measured.key.hash(unit.as_bytes()),
                },
                source: goal.source(),
                id: measured
                    .key
                    .hash(format!("{} {id}", parsed.event).as_bytes()),
                at_ms,
                value: parsed.value.unwrap_or(0.0),
            };
            let id = parsed.insert_id.as_ref().unwrap_or(&parsed.id);
            if *id != parsed.id && !parsed.unit.is_empty() {
                self.former.insert(self.events.len(), event(&parsed.id));
            }
            self.events.push(event(id));
        }
        if self.events.len() == self.rows.len() {
            self.findings.ignored.push(RowProblem {
                row,
                detail: unused(&parsed.event, experiments),
            });
        }
        self.rows.resize(self.events.len(), row);
    }

    fn reject(
        &mut self,
        problem: RowProblem,
        event: Option<&str>,
        experiments: &[&ExperimentSpec],
    ) {
        self.findings.rejected.push(problem);
        let concerned = experiments
            .iter()
            .filter(|spec| goals(spec, event).next().is_some());
        for measured in concerned.flat_map(|spec| &spec.measured) {
            *self.rejections.entry(measured.stratum.run).or_default() += 1;
        }
    }
}

/// The goals of an event, or of any event.
fn goals<'s>(spec: &'s ExperimentSpec, event: Option<&str>) -> impl Iterator<Item = &'s Goal> {
    spec.evaluation
        .goals
        .iter()
        .filter(move |goal| goal.event().is_some() && (event.is_none() || goal.event() == event))
}

fn unused(event: &str, experiments: &[&ExperimentSpec]) -> String {
    let goals = experiments.iter().flat_map(|it| &it.evaluation.goals);
    let known = Vec::from_iter(goals.filter_map(Goal::event));
    match similar(event, &known) {
        _ if known.contains(&event) => {
            "every experiment with this event had ended by then".to_owned()
        }
        Some(name) => format!("no goal has this event; did you mean `{name}`?"),
        None => "no goal of this service has this event".to_owned(),
    }
}
