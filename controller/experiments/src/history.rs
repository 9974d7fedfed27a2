//! What the policy has said about an experiment over time. The leader stores each new definition beside the results,
//! which then say what changed, since when each goal counts, and whether the end was planned in advance.

mod aspect;

use std::collections::{BTreeMap, BTreeSet};

use ombre_language::experiments::ExperimentSpec;
use ombre_language::policy::{Goal, PlannedEnd, TestedBuild};
use ombre_plan::share::Share;
use ombre_release::duration::{Millis, Moment};
use ombre_store::{ExperimentStore, StoreError};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::evaluation::feature_value;
use aspect::{Aspect, Named};

/// The definitions of one run, oldest first. Each but the first was made after the start.
pub(super) struct History(Vec<(Moment, Definition)>);

/// Something that changed during the run.
pub(super) struct Change {
    pub(super) at: Moment,
    pub(super) text: String,
    /// Whether the data before it may be of another experiment.
    pub(super) is_material: bool,
}

/// It is stored as JSON.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Definition {
    is_removed: bool,
    /// What is compared, and on whom.
    treatment: BTreeMap<Aspect, Value>,
    /// How it is analyzed.
    settings: BTreeMap<Aspect, Value>,
    sources: BTreeSet<u32>,
    planned_end: Option<PlannedEnd>,
}

impl History {
    pub(super) fn read(store: &ExperimentStore, run: u64) -> Result<Self, StoreError> {
        let stored = store.definitions(run)?.into_iter();
        Ok(Self(
            stored
                .filter_map(|(at, text)| Some((at, serde_json::from_str(&text).ok()?)))
                .collect(),
        ))
    }

    pub(super) const fn empty() -> Self {
        Self(Vec::new())
    }

    /// Stores what a policy that was loaded at this time says about a run; `None` if it has lost the run.
    pub(super) fn record(
        store: &ExperimentStore,
        run: u64,
        spec: Option<&ExperimentSpec>,
        at: Moment,
    ) -> Result<(), StoreError> {
        let define =
            |at, definition: &Definition| store.define(run, at, &json!(definition).to_string());
        let last = Self::read(store, run)?.0.pop();
        let new = match (spec, &last) {
            // Its slots swap after its build, which changes nothing that was measured.
            (Some(spec), Some((_, last)))
                if matches!(spec.tested, Some(TestedBuild::Ended { .. })) =>
            {
                Definition {
                    treatment: last.treatment.clone(),
                    ..Definition::of(spec)
                }
            }
            (Some(spec), _) => Definition::of(spec),
            (None, Some((_, last))) => Definition {
                is_removed: true,
                ..last.clone()
            },
            (None, None) => return Ok(()),
        };
        let has_started = store
            .run(run)?
            .strata
            .iter()
            .any(|stratum| stratum.divides() && stratum.since_ms < at.unix_millis());
        match last {
            Some((_, last)) if last == new => Ok(()),
            Some((since, _)) if has_started => define(at.max(since.after(Millis::new(1))), &new),
            Some((since, _)) => define(since, &new),
            // The run is older than definitions, and than planned ends.
            None if has_started && new.planned_end.is_some() => {
                define(
                    at.before(Millis::new(1)),
                    &Definition {
                        planned_end: None,
                        ..new.clone()
                    },
                )?;
                define(at, &new)
            }
            None => define(at, &new),
        }
    }

    /// Since when a goal that was added late has been recorded without a break.
    pub(super) fn start_of(&self, goal: &Goal) -> Option<Moment> {
        let without = self
            .0
            .iter()
            .rposition(|(_, definition)| !definition.sources.contains(&goal.source()))?;
        self.0.get(without + 1).map(|(at, _)| *at)
    }

    /// Since when one group has had all the weight, after a time in which the units were divided.
    pub(super) fn undivided_since(&self) -> Option<Moment> {
        let divided = self.0.iter().rposition(|(_, definition)| {
            let weights = definition
                .settings
                .get(&Aspect::Weights)
                .and_then(Value::as_array);
            weights.is_some_and(|all| !all.contains(&json!(Share::FULL.slots())))
        })?;
        self.0.get(divided + 1).map(|(at, _)| *at)
    }

    /// The planned end, if it is the one that was declared before the start.
    pub(super) fn planned_end(&self, spec: &ExperimentSpec) -> Option<PlannedEnd> {
        let (_, first) = self.0.first()?;
        first
            .planned_end
            .filter(|_| first.planned_end == spec.protocol.planned_end)
    }

    pub(super) fn changes(&self) -> Vec<Change> {
        let mut all = Vec::new();
        for ((_, old), (at, new)) in self.0.iter().zip(self.0.iter().skip(1)) {
            let presence = if new.is_removed {
                "the experiment was removed"
            } else {
                "the experiment was added again"
            };
            let presence = (old.is_removed != new.is_removed).then(|| presence.to_owned());
            let end =
                (old.planned_end != new.planned_end).then(|| "`planned_end` changed".to_owned());
            let change = |is_material| {
                move |text| Change {
                    at: *at,
                    text,
                    is_material,
                }
            };
            all.extend(
                presence
                    .into_iter()
                    .chain(end)
                    .chain(differences(&old.settings, &new.settings))
                    .map(change(false)),
            );
            all.extend(differences(&old.treatment, &new.treatment).map(change(true)));
        }
        all
    }
}

impl Definition {
    fn of(spec: &ExperimentSpec) -> Self {
        let (goals, protocol) = (&spec.evaluation.goals, &spec.protocol);
        let groups = spec
            .groups
            .iter()
            .zip(&spec.versions)
            .map(|(group, version)| {
                let features: BTreeMap<_, _> = group
                    .features
                    .iter()
                    .map(|(name, feature)| (name, feature_value(feature)))
                    .collect();
                (
                    Aspect::Named(Named::Group(group.name.to_string())),
                    json!([features, version]),
                )
            });
        let unit = match &spec.unit_claim {
            Some(claim) => json!([claim, spec.unit]),
            None => json!(spec.unit),
        };
        let population = [
            (Aspect::Unit, unit),
            (Aspect::Exposure, json!(protocol.exposure)),
        ];
        let each_goal = goals.iter().zip(&protocol.limits).map(|(goal, limits)| {
            let (value, better): (&str, &str) = (goal.value.into(), goal.better.into());
            (
                Aspect::Named(Named::Goal(goal.name.to_string())),
                json!([goal.source(), value, better, limits.cap, limits.window]),
            )
        });
        let weights: Vec<_> = spec
            .groups
            .iter()
            .map(|group| group.weight.slots())
            .collect();
        let others = [
            (Aspect::Weights, json!(weights)),
            (Aspect::Control, json!(spec.group_names().first())),
            (
                Aspect::DecidingGoal,
                json!(goals.first().map(|goal| &goal.name)),
            ),
            (Aspect::Share, json!(spec.share.slots())),
            (Aspect::Audience, json!(spec.audience)),
            (
                Aspect::MinEffect,
                json!(spec.evaluation.min_effect.to_string()),
            ),
            (Aspect::MinDuration, json!(protocol.min_duration)),
        ];

        Self {
            is_removed: false,
            treatment: groups.chain(population).collect(),
            settings: each_goal.chain(others).collect(),
            sources: goals.iter().map(Goal::source).collect(),
            planned_end: protocol.planned_end,
        }
    }
}

fn differences<'d>(
    old: &'d BTreeMap<Aspect, Value>,
    new: &'d BTreeMap<Aspect, Value>,
) -> impl Iterator<Item = String> + 'd {
    let keys: BTreeSet<_> = old.keys().chain(new.keys()).collect();
    keys.into_iter()
        .filter_map(|key| match (old.get(key), new.get(key)) {
            (None, _) => Some(format!("{} was added", key.owner()?)),
            (_, None) => Some(format!("{} was removed", key.owner()?)),
            (old, new) => (old != new).then(|| format!("{} changed", key.describe())),
        })
}
