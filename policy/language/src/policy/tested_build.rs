//! An experiment with a group on the candidate tests one build. Its data, its decisions and its users never pass to the
//! next build in that slot.

use ombre_release::builds::Slots;
use ombre_release::duration::Moment;
use serde::{Deserialize, Serialize};

use super::experiment::{Experiment, Group};
use super::{Policy, Service, SlotTables};

/// The build that an experiment tests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TestedBuild {
    /// The next one that may get users.
    Next,
    /// This one, which is the candidate.
    Running(String),
    /// One that was promoted or rolled back.
    Ended {
        /// Its ID, if that is known.
        build: Option<String>,
        /// Since when, if that is known.
        since: Option<Moment>,
    },
}

impl Policy {
    /// Whether an experiment would give users to the next build of a service.
    #[must_use]
    pub fn awaits_build(&self, service: &str) -> bool {
        let mut experiments = self
            .service(service)
            .into_iter()
            .flat_map(Service::experiments);
        experiments.any(|it| it.tested == Some(TestedBuild::Next))
    }
}

impl Experiment {
    /// Whether its groups get the versions that they name.
    pub(crate) const fn is_live(&self) -> bool {
        matches!(self.tested, None | Some(TestedBuild::Running(_)))
    }
}

impl Service {
    /// The version that a group gets now. `None` leaves that to the rollout.
    pub(crate) fn version_of(&self, experiment: &Experiment, group: &Group) -> Option<u8> {
        let version = group.version?;
        let is_slot = self
            .planned_rollout()
            .is_some_and(|it| [it.candidate, self.default].contains(&version));
        (experiment.is_live() || !is_slot).then_some(version)
    }

    /// The versions that experiments give to users now.
    pub(crate) fn tested_versions(&self) -> impl Iterator<Item = u8> {
        self.experiments().flat_map(|it| {
            it.served_groups()
                .filter_map(|(_, served)| self.version_of(it, served))
        })
    }

    /// Gives each experiment its build and its decisions.
    pub(super) fn resolve_experiments(&mut self, stored: &SlotTables) {
        let tested = Vec::from_iter(self.experiments().map(|it| self.tested_build(it, stored)));
        let experiments = self.layers.iter_mut().flat_map(|it| &mut it.experiments);
        for (experiment, tested) in experiments.zip(tested) {
            let decided = stored
                .interventions
                .get(&stored.run_key(&self.name, experiment));
            experiment.decided = decided.cloned().unwrap_or_default();
            experiment.tested = tested;
        }
    }

    fn tested_build(&self, experiment: &Experiment, stored: &SlotTables) -> Option<TestedBuild> {
        let key = stored.run_key(&self.name, experiment);
        let known = stored.tested.get(&key);
        // A Kubernetes workload has no rollout between its releases.
        let tests_build = self.planned_rollout().map_or(known.is_some(), |rollout| {
            (self.slot_rollout.is_some() || rollout.is_scaled)
                && experiment
                    .groups
                    .iter()
                    .any(|it| it.version == Some(rollout.candidate))
        });
        if !tests_build {
            return None;
        }
        let slots = stored.builds.get(&self.name);
        let running = slots.map_or_else(
            || self.candidate()?.build_id.clone(),
            |it| it.testable().map(str::to_owned),
        );
        let ended = |build| TestedBuild::Ended {
            build,
            since: slots.map(Slots::changed_at),
        };
        let is_decided = stored
            .interventions
            .get(&key)
            .is_some_and(|it| it.end.is_some());
        let has_earlier_data = stored.tables.contains_key(&key)
            && slots.is_some_and(|it| it.builds(None).next().is_some());
        Some(match (known, running) {
            (
                Some(
                    TestedBuild::Running(own)
                    | TestedBuild::Ended {
                        build: Some(own), ..
                    },
                ),
                Some(build),
            ) if *own == build => TestedBuild::Running(build),
            (Some(TestedBuild::Running(own)), _) => ended(Some(own.clone())),
            (Some(known @ TestedBuild::Ended { .. }), _) => known.clone(),
            // A decision from before the build is not about it.
            (Some(TestedBuild::Next), _) if is_decided => TestedBuild::Next,
            (_, Some(build)) => TestedBuild::Running(build),
            (None, None) if has_earlier_data => ended(None),
            (_, None) => TestedBuild::Next,
        })
    }
}
