//! Experiments as the controller runs them: it stores what filters and applications send, analyzes it, and watches the
//! health of groups. Nothing here shares a task, a lock or a connection with the release loop.
//!
//! The store keeps each unit's exposures and goals, reported separately from release outcomes. A unit that changes
//! groups counts toward its first. Stopping an experiment reassigns buckets and publishes a policy.
//!
//! Late, repeated and reordered data need no correction, and any controller can write. Outcomes must expire quickly,
//! but exposures must not. Dropping moved units would bias the shrinking group. Older filters would ignore a new kind
//! of decision and keep serving a harmful group.
//!
//! A full pass is linear in the number of units, which hash sampling bounds. An undo log makes it rare.
//!
//! Each write of experiment facts logs what it overwrote. A controller keeps only sums: for each changed person, it
//! subtracts the old values and adds the new ones. Links between IDs are facts too, resolved on reading.
//!
//! Memory does not grow with the units, any controller can write, and a second user on a browser undoes a link without
//! rewriting data.
//!
//! A restart, an edit, a correction or more than 100,000 unread changes cause a full pass.
#![expect(missing_docs, reason = "only the crates of one program use it")]

mod archive;
mod backlog;
pub mod commands;
pub mod csv;
pub mod evaluation;
pub mod event_file;
pub mod events;
mod health;
mod history;
mod identity;
mod intake;
mod ledgers;
pub mod monitor;
mod notes;
mod results;
mod sentences;
mod storage;
mod study;
mod summary;
pub mod verdict;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Instant, SystemTime};

use ombre_analysis::Ledger;
use ombre_api::experiments::{Experiment, ExperimentResults};
use ombre_api::timestamp::moment_of;
use ombre_delivery::policies::publish::Publisher;
use ombre_language::experiments::ExperimentSpec;
use ombre_language::policy::SlotTables;
use ombre_release::duration::Millis;
use ombre_runtime::clock::wall;
use ombre_runtime::store::access::{StoreAccess, StoreUnavailable};
use ombre_store::{Event, EventStatus, ExperimentStore, Run, StoreError};
use parking_lot::{Mutex, RwLock};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

pub use commands::intervene;
use events::Batch;
use history::History;
pub(crate) use intake::Intake;
use ledgers::{Ledgers, Pruning};
use results::Unstored;
use storage::Storage;
use study::Study;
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
    pub intake: Arc<Intake>,
    storage: Arc<Storage>,
    settings: ExperimentSettings,
    /// The last findings, by run.
    findings: RwLock<BTreeMap<u64, Findings>>,
    /// One analysis at a time, so that they take one core at most.
    analyses: Arc<Semaphore>,
    ledgers: Ledgers,
    /// The policy whose definitions are stored: when it was loaded, and its experiments.
    defined: Mutex<Option<(SystemTime, Vec<ExperimentSpec>)>>,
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
            ledgers: Ledgers::default(),
            defined: Mutex::default(),
        })
    }

    /// An experiment with the last findings. Does not wait for the store.
    pub fn summary(&self, spec: &ExperimentSpec) -> Experiment {
        let findings = self.findings.read();
        let known = run_of(spec).and_then(|run| findings.get(&run));
        summary::of(spec, known.unwrap_or(&Findings::default()))
    }

    /// Those of these experiments that have findings, and so true counts.
    pub fn watched<'p>(&self, all: impl Iterator<Item = &'p ExperimentSpec>) -> Vec<Experiment> {
        let findings = self.findings.read();
        let known = all.filter_map(|spec| Some((spec, findings.get(&run_of(spec)?)?)));
        known
            .map(|(spec, findings)| summary::of(spec, findings))
            .collect()
    }

    /// Looks events up without storing them. Blocks.
    pub fn look_up(&self, events: &[Event]) -> Result<Vec<EventStatus>, StoreUnavailable> {
        self.storage.with(|store| store.look_up(events))
    }

    /// Decides the ids of a batch's events. Blocks.
    pub fn identify(&self, mut batch: Batch) -> Result<Batch, StoreUnavailable> {
        if !batch.former.is_empty() {
            self.storage.with(|store| batch.keep_former_ids(store))?;
        }
        Ok(batch)
    }

    /// Why experiments cannot be stored or read, if that is so.
    pub fn problem(&self) -> Option<String> {
        self.storage.problem()
    }

    /// Analyzes an experiment with everything that is stored now.
    pub async fn results(
        self: &Arc<Self>,
        publisher: &Arc<Publisher>,
        spec: &ExperimentSpec,
    ) -> Result<ExperimentResults, StoreUnavailable> {
        let turn = Arc::clone(&self.analyses).acquire_owned().await;
        let (this, publisher, spec) = (Arc::clone(self), Arc::clone(publisher), spec.clone());
        let analyzed = spawn_blocking(move || {
            let _turn = turn;
            this.record_definitions(&publisher);
            let results = this.analyze(&spec)?;
            if publisher.leads() {
                this.archive(&spec, &results);
            }
            Ok(results)
        });
        analyzed
            .await
            .map_err(|error| StoreUnavailable(error.to_string()))?
    }

    /// The last results of an experiment that has left the policy. Blocks.
    pub fn archived(
        &self,
        publisher: &Publisher,
        service: &str,
        name: &str,
    ) -> Result<Option<ExperimentResults>, StoreUnavailable> {
        self.record_definitions(publisher);
        let active = publisher.status().active;
        let current = active.and_then(|it| run_of(it.compiled.experiment(service, name)?));
        publisher.slots().secret.map_or(Ok(None), |_| {
            self.storage
                .with(|store| archive::read(store, service, name, current))
        })
    }

    /// Archives results whenever they change, because the experiment may be removed while no controller runs. Blocks.
    fn archive(&self, spec: &ExperimentSpec, results: &ExperimentResults) {
        let Some(run) = run_of(spec) else { return };
        let groups = results.goals.iter().flat_map(|goal| &goal.groups);
        let totals: Vec<_> = groups.map(|it| (it.units, it.total)).collect();
        let summary = format!("{:?} {totals:?}", results.experiment);
        let is_known = self
            .findings
            .read()
            .get(&run)
            .is_some_and(|it| it.archived == summary);
        // `Experiments::problem` has the error, and the next analysis tries again.
        let save = |store: &_| archive::save(store, run, results.clone());
        if !is_known && self.storage.with(save).is_ok() {
            self.findings.write().entry(run).or_default().archived = summary;
        }
    }

    /// Whether the verdict of an experiment needs another analysis.
    fn is_due(&self, spec: &ExperimentSpec) -> bool {
        let run = run_of(spec).filter(|_| !spec.evaluation.goals.is_empty());
        run.is_some_and(|run| {
            let fresh_until = self.findings.read().get(&run).and_then(|it| it.fresh_until);
            fresh_until.is_none_or(|until| until <= Instant::now())
        })
    }

    /// Stores what the leader's policy says about each experiment, once for each policy. Blocks.
    fn record_definitions(&self, publisher: &Publisher) {
        let mut defined = self.defined.lock();
        let Some(active) = publisher.status().active.filter(|_| publisher.leads()) else {
            return;
        };
        if defined
            .as_ref()
            .is_some_and(|(loaded_at, _)| *loaded_at == active.loaded_at)
        {
            return;
        }
        let specs: BTreeMap<_, _> = active
            .compiled
            .experiments
            .iter()
            .filter_map(|spec| Some((run_of(spec)?, spec)))
            .collect();
        let mut removed = Vec::new();
        for spec in defined.iter().flat_map(|(_, before)| before) {
            if let Some(run) = run_of(spec).filter(|run| !specs.contains_key(run)) {
                removed.push(run);
                if let Ok(results) = self.analyze(spec) {
                    self.archive(spec, &results);
                }
            }
        }
        let at = moment_of(active.loaded_at).unwrap_or_else(wall);
        let record = |run: &u64| {
            self.storage
                .with(|store| History::record(store, *run, specs.get(run).copied(), at))
        };
        // `Experiments::problem` has the error, and the next call tries again.
        let recorded = specs.keys().chain(&removed).try_for_each(record);
        if recorded
            .and_then(|()| self.save_assignment(&active.compiled.slots))
            .is_ok()
        {
            *defined = Some((active.loaded_at, specs.into_values().cloned().collect()));
        }
    }

    /// Without a secret there never was an experiment, and the store stays closed.
    fn save_assignment(&self, slots: &SlotTables) -> Result<(), StoreUnavailable> {
        slots.secret.map_or(Ok(()), |_| {
            self.storage.with(|store| store.save_assignment(slots))
        })
    }

    /// Updates the health of an experiment's groups, also while the store is unavailable. Blocks.
    fn refresh_health(&self, spec: &ExperimentSpec, run: u64) {
        let stored = self.storage.with(|store| store.run(run));
        let mut all = self.findings.write();
        let findings = all.entry(run).or_default();
        if let Ok(stored) = stored {
            findings.strata = stored.strata;
        }
        // In front, because harm is judged by the first stratum with the current weights.
        let mut strata = self.intake.held_health(run);
        strata.extend_from_slice(&findings.strata);
        findings.health = health::of(spec, &strata, wall());
    }

    fn analyze(&self, spec: &ExperimentSpec) -> Result<ExperimentResults, StoreUnavailable> {
        let begun = Instant::now();
        let Some(run) = run_of(spec) else {
            let study = Study {
                spec,
                run: Run::default(),
                history: History::empty(),
                now: wall(),
            };
            return Ok(results::of(
                &study,
                &Ledger::new(study.scheme(), 0),
                &Unstored::default(),
            )
            .1);
        };
        let (findings, results) = self.storage.with(|store| {
            let (mut study, mut ledger) = self.read(store, run, spec)?;
            for step in Pruning::STEPS {
                if step.apply(store, run, &ledger, &study, self.settings.units)? {
                    (study, ledger) = self.read(store, run, spec)?;
                }
            }
            let (findings, mut results) =
                results::of(&study, &ledger, &Unstored::read(store, run)?);
            results
                .notes
                .extend(identity::shared_id(store, &study, &ledger)?);
            Ok((findings, results))
        })?;

        // The analysis has neither the reports that came during it nor those that are held.
        self.refresh_health(spec, run);
        if let Some(known) = self.findings.write().get_mut(&run) {
            (known.analyzed, known.events) = (findings.analyzed, findings.events);
            known.cookieless = findings.cookieless;
            known.fresh_until = Some(Instant::now() + begun.elapsed() * REST);
        }
        Ok(results)
    }

    fn read<'s>(
        &self,
        store: &ExperimentStore,
        run: u64,
        spec: &'s ExperimentSpec,
    ) -> Result<(Study<'s>, Ledger), StoreError> {
        let study = Study {
            spec,
            run: store.run(run)?,
            history: History::read(store, run)?,
            now: wall(),
        };
        let ledger = self.ledgers.current(store, run, &study)?;
        Ok((study, ledger))
    }
}

fn run_of(spec: &ExperimentSpec) -> Option<u64> {
    spec.measured.as_ref().map(|it| it.stratum.run)
}
