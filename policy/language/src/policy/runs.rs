//! Tells the experiments apart that have had one name and salt. Each is a *run*, with its own results, stops and shipments.

use std::collections::BTreeMap;

use ombre_plan::outcomes::build_tag;
use serde::{Deserialize, Serialize};

use super::experiment::Experiment;
use super::{SlotTables, features};

/// What is stored under a name and salt. It outlasts the experiment's removal, as its results do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Runs {
    /// The groups of each run, oldest first.
    all: Vec<Groups>,
    /// The position of the run that was last in the policy.
    current: usize,
    /// Whether the first run began before `on_harm` defaulted to `stop`.
    first_only_alerts: bool,
}

/// By name, a hash of a group's features. The control's is apart, because most runs have the same one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Groups {
    control: (String, u32),
    others: BTreeMap<String, u32>,
}

impl Groups {
    fn of(experiment: &Experiment) -> Self {
        let groups = experiment.groups.iter();
        let mut groups = groups.map(|it| {
            let features = features::members(&it.features);
            (it.name.clone(), build_tag(Some(&features)))
        });
        Self {
            control: groups.next().unwrap_or_default(),
            others: groups.collect(),
        }
    }

    /// Whether an edit has kept any of the groups that are being tested.
    fn continue_in(&self, next: &Self) -> bool {
        let is_kept = |name| next.others.contains_key(name) || next.control.0 == *name;
        self.others.is_empty() || next.others.is_empty() || self.others.keys().any(is_kept)
    }
}

impl Runs {
    /// Whether a harmful group of the current run is stopped, unless the policy says otherwise.
    pub(crate) const fn stops_harm(&self) -> bool {
        self.current > 0 || !self.first_only_alerts
    }

    fn key(&self, table: &str) -> String {
        match self.current {
            0 => table.to_owned(),
            number => format!("{table}#{number}"),
        }
    }
}

impl SlotTables {
    /// The runs once this experiment is in the policy. Groups that an earlier run has had continue that, so that a revert
    /// brings no stopped group back.
    pub(crate) fn runs(&self, service: &str, experiment: &Experiment) -> Runs {
        let (table, groups) = (experiment.table_key(service), Groups::of(experiment));
        let was_in_policy = self.tables.contains_key(&table);
        let mut runs = self.runs.get(&table).cloned().unwrap_or_else(|| Runs {
            first_only_alerts: was_in_policy,
            ..Runs::default()
        });
        let decided = self.interventions.get(&runs.key(&table));
        let has_ended = decided.is_some_and(|it| it.end.is_some());
        let continues = |it: &&mut Groups| was_in_policy && (has_ended || it.continue_in(&groups));
        if let Some(current) = runs.all.get_mut(runs.current).filter(continues) {
            *current = groups;
        } else if let Some(known) = runs.all.iter().position(|it| *it == groups) {
            runs.current = known;
        } else {
            runs.current = runs.all.len();
            runs.all.push(groups);
        }
        runs
    }

    /// The key of an experiment's results, stops and shipments.
    pub(crate) fn run_key(&self, service: &str, experiment: &Experiment) -> String {
        self.runs(service, experiment)
            .key(&experiment.table_key(service))
    }
}

#[cfg(test)]
mod tests {
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    use crate::load::load_text;
    use crate::policy::SlotTables;

    /// The tables under a policy whose experiment has the control and these groups, each as `NAME:COLOR`.
    fn under(previous: &SlotTables, groups: &str) -> (SlotTables, Option<(String, bool)>) {
        let groups = Vec::from_iter(groups.split(' ').filter_map(|it| it.split_once(':')));
        let control = format!(
            "{{ name: old, weight: {}, features: {{ color: gray }} }}",
            100 - 10 * groups.len()
        );
        let others = groups.iter().map(|(name, color)| {
            format!(", {{ name: {name}, weight: 10, features: {{ color: {color} }} }}")
        });
        let experiment = format!(
            "{{ experiment: button, groups: [{control}{}] }}",
            String::from_iter(others)
        );
        let text = format!(
            "apiVersion: ombre/v1
services:
  - name: shop
    routes: [{{ name: all, path: /a }}]
    versions: [{{ name: v1, cluster: a }}]
    default: v1
    experiments: [{}]",
            if groups.is_empty() { "" } else { &experiment }
        );
        let policy = load_text(&text).unwrap().policy;
        let tables = policy.slots(previous);
        assert_eq!(policy.slots(&tables), tables);
        let spec = policy.experiments(&tables).pop();
        (tables, spec.map(|it| (it.key, it.stops_harm)))
    }

    #[test]
    fn new_groups_start_a_new_run() {
        for (name, policies, run) in [
            ("a group is added", &["b:red", "b:red c:blue"][..], ""),
            ("a feature is edited", &["b:red", "b:blue"], ""),
            ("it is removed by mistake", &["b:red", "", "b:red"], ""),
            ("every group is replaced", &["b:red", "c:blue"], "#1"),
            ("its name is used again", &["b:red", "", "b:blue"], "#1"),
            ("that is reverted", &["b:red", "c:blue", "b:red"], ""),
        ] {
            let mut last = (SlotTables::default(), None);
            for groups in policies {
                last = under(&last.0, groups);
            }
            assert_eq!(
                last.1,
                Some((format!("arm:shop/shop/button{run}"), true)),
                "{name}"
            );
        }
    }

    #[test]
    fn experiment_that_runs_during_the_upgrade_only_alerts() {
        let (mut stored, _) = under(&SlotTables::default(), "b:red");
        stored.runs.clear();
        let (upgraded, running) = under(&stored, "b:red");
        let (_, next) = under(&upgraded, "c:blue");
        assert_eq!([running, next].map(|it| it.unwrap().1), [false, true]);
    }
}
