//! Experiments as the controller runs them: it stores what filters and applications send, analyzes it, and watches the
//! health of groups. Nothing here shares a task, a lock or a connection with the release loop.

pub(crate) mod commands;
pub(crate) mod csv;
pub(crate) mod evaluation;
pub(crate) mod events;
mod health;
mod intake;
pub(crate) mod monitor;
mod results;
mod sentences;
mod storage;
mod summary;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use ombre_api::experiments::{Experiment, ExperimentResults};
use ombre_language::experiments::ExperimentSpec;
use ombre_release::duration::Millis;
use parking_lot::RwLock;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use crate::clock::wall;
use crate::store::access::{StoreAccess, StoreUnavailable};
pub(crate) use commands::intervene;
pub(crate) use intake::Intake;
use storage::Storage;
use summary::Findings;

/// An analysis is repeated in the background after this multiple of the time that it took.
const REST: u32 = 30;

/// How much is kept of experiments.
#[derive(Clone, Copy, Debug)]
pub struct ExperimentSettings {
    /// The units of one experiment, past which a sample is kept.
    pub units: u64,
    /// How long an experiment is kept after it has left the policy.
    pub retention: Millis,
}

/// What all handlers and tasks share.
pub struct Experiments {
    /// Takes what is to be stored.
    pub(crate) intake: Arc<Intake>,
    storage: Arc<Storage>,
    settings: ExperimentSettings,
    /// The last findings, by run.
    findings: RwLock<BTreeMap<u64, Findings>>,
    /// One analysis at a time, so that they take one core at most.
    analyses: Arc<Semaphore>,
}

impl Default for ExperimentSettings {
    fn default() -> Self {
        Self {
            units: 2_000_000,
            retention: Millis::from_secs(90 * 86_400),
        }
    }
}

impl Experiments {
    /// Experiments that are stored beside this store. Nothing is opened before it is needed.
    pub fn new(store: &StoreAccess, settings: ExperimentSettings) -> Arc<Self> {
        let storage = Arc::new(Storage::beside(store));
        Arc::new(Self {
            intake: Arc::new(Intake::new(Arc::clone(&storage))),
            storage,
            settings,
            findings: RwLock::default(),
            analyses: Arc::new(Semaphore::new(1)),
        })
    }

    /// An experiment with the last findings. Does not wait for the store.
    pub(crate) fn summary(&self, spec: &ExperimentSpec) -> Experiment {
        let findings = self.findings.read();
        let known = run_of(spec).and_then(|run| findings.get(&run));
        summary::of(spec, known.unwrap_or(&Findings::default()))
    }

    /// Those of these experiments that have findings, and so true counts.
    pub(crate) fn watched<'p>(
        &self,
        all: impl Iterator<Item = &'p ExperimentSpec>,
    ) -> Vec<Experiment> {
        let findings = self.findings.read();
        let known = all.filter_map(|spec| Some((spec, findings.get(&run_of(spec)?)?)));
        known
            .map(|(spec, findings)| summary::of(spec, findings))
            .collect()
    }

    /// Why experiments cannot be stored or read, if that is so.
    pub(crate) fn problem(&self) -> Option<String> {
        self.storage.problem()
    }

    /// Analyzes an experiment with everything that is stored now.
    pub(crate) async fn results(
        self: &Arc<Self>,
        spec: &ExperimentSpec,
    ) -> Result<ExperimentResults, StoreUnavailable> {
        let turn = Arc::clone(&self.analyses).acquire_owned().await;
        let (this, spec) = (Arc::clone(self), spec.clone());
        let analyzed = spawn_blocking(move || {
            let _turn = turn;
            this.analyze(&spec)
        });
        analyzed
            .await
            .map_err(|error| StoreUnavailable(error.to_string()))?
    }

    /// Whether the verdict of an experiment needs another analysis.
    fn is_due(&self, spec: &ExperimentSpec) -> bool {
        let run = run_of(spec).filter(|_| !spec.evaluation.goals.is_empty());
        run.is_some_and(|run| {
            let fresh_until = self.findings.read().get(&run).and_then(|it| it.fresh_until);
            fresh_until.is_none_or(|until| until <= Instant::now())
        })
    }

    fn analyze(&self, spec: &ExperimentSpec) -> Result<ExperimentResults, StoreUnavailable> {
        let (run, now, begun) = (run_of(spec), wall(), Instant::now());
        let stored = run.map(|run| self.storage.with(|store| store.run(run)));
        let stored = stored.transpose()?.unwrap_or_default();
        let mut reading = results::Reading::new(spec, &stored, now);
        if let Some(run) = run.filter(|_| !spec.evaluation.goals.is_empty()) {
            self.storage
                .with(|store| store.scan(run, stored.halvings, |facts| reading.add(facts)))?;
            if reading.strays > self.settings.units {
                self.storage
                    .with(|store| store.delete_strays(run, reading.strays_expired()))?;
            }
            let halvings = reading.excess_halvings(self.settings.units);
            if halvings > 0 {
                self.storage
                    .with(|store| store.narrow(run, stored.halvings + halvings))?;
                return self.analyze(spec);
            }
        }
        let (mut findings, results) = reading.finish();
        findings.fresh_until = Some(Instant::now() + begun.elapsed() * REST);
        if let Some(run) = run {
            self.findings.write().insert(run, findings);
        }
        Ok(results)
    }
}

fn run_of(spec: &ExperimentSpec) -> Option<u64> {
    spec.measured.as_ref().map(|it| it.stratum.run)
}
