//! The leader's periodic work on experiments: it watches the health of groups, keeps verdicts fresh, and deletes what
//! has expired. Health has a loop of its own, so that a long analysis delays no stop.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ombre_api::history::{AlertEvent, HistoryEvent};
use ombre_delivery::policies::compiled::Compiled;
use ombre_delivery::policies::publish::Publisher;
use ombre_language::experiments::ExperimentSpec;
use ombre_language::interventions::{Intervention, Signature};
use ombre_runtime::clock::wall;
use ombre_runtime::event_bus::EventBus;
use ombre_store::{EntryKind, NewEntry};
use parking_lot::{Mutex, RwLock};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::commands::{announce, intervene};
use super::{Experiments, run_of, sentences};

const TICK: Duration = Duration::from_secs(1);
const CLEAN_UP: Duration = Duration::from_secs(3600);
/// A group is stopped or reported once it has been harmful for this long. An outage of all groups can look like one
/// group's for a moment.
const CONFIRMATION: Duration = Duration::from_secs(3);
/// During a release, that takes until the judge has seen the same requests.
const JUDGED: Duration = Duration::from_secs(10);
/// The failures of a candidate take this long to fade from a group's health.
const FADED: Duration = Duration::from_secs(60);
/// A group that stays harmful, or is so again, raises no further alert within this time.
const QUIET: Duration = Duration::from_secs(3600);

/// By service, the name of a harmful group. It explains a fault that both versions of a release share.
pub type HarmfulGroups = Arc<RwLock<BTreeMap<String, String>>>;

/// Whether a service's candidate fails far more than its stable version, if it has one.
pub(crate) type CandidateCheck = Box<dyn Fn(&str) -> Option<bool> + Send + Sync>;

/// Watches all experiments.
pub struct Monitor {
    experiments: Arc<Experiments>,
    publisher: Arc<Publisher>,
    events: EventBus,
    harmful: HarmfulGroups,
    is_candidate_worse: CandidateCheck,
    /// When each harmful group of each run is confirmed.
    suspects: Mutex<BTreeMap<(u64, String), Instant>>,
    /// When it was last reported.
    alerted: Mutex<BTreeMap<(u64, String), Instant>>,
}

impl Monitor {
    pub fn new(
        experiments: Arc<Experiments>,
        publisher: Arc<Publisher>,
        events: EventBus,
        harmful: HarmfulGroups,
        is_candidate_worse: CandidateCheck,
    ) -> Arc<Self> {
        let (suspects, alerted) = Default::default();
        Arc::new(Self {
            experiments,
            publisher,
            events,
            harmful,
            is_candidate_worse,
            suspects,
            alerted,
        })
    }

    /// Never returns.
    pub async fn run(self: Arc<Self>) {
        tokio::join!(
            self.watch_health(),
            self.refresh_verdicts(),
            self.follow_policy(),
            self.probe_store()
        );
    }

    /// The policy, while this controller leads.
    fn policy(&self) -> Option<Arc<Compiled>> {
        let active = self.publisher.status().active;
        active
            .filter(|_| self.publisher.leads())
            .map(|it| it.compiled)
    }

    async fn follow_policy(self: &Arc<Self>) {
        let mut changes = self.publisher.changes();
        loop {
            let this = Arc::clone(self);
            let _ =
                spawn_blocking(move || this.experiments.record_definitions(&this.publisher)).await;
            let _ = timeout(TICK, changes.changed()).await;
        }
    }

    /// Followers write to the store too, so every controller does this.
    async fn probe_store(&self) {
        loop {
            if self
                .publisher
                .status()
                .active
                .is_some_and(|active| !active.compiled.experiments.is_empty())
            {
                self.experiments.intake.probe().await;
            }
            sleep(TICK).await;
        }
    }

    async fn watch_health(self: &Arc<Self>) {
        loop {
            sleep(TICK).await;
            let (this, policy) = (Arc::clone(self), self.policy());
            let _ = spawn_blocking(move || {
                this.check(policy.as_ref().map_or(&[], |it| &it.experiments))
            })
            .await;
        }
    }

    /// Reads the health of all groups, and acts on it. Blocks.
    fn check(&self, all: &[ExperimentSpec]) {
        let (mut harmful, runs) = (
            BTreeMap::new(),
            BTreeSet::from_iter(all.iter().filter_map(run_of)),
        );
        self.experiments
            .findings
            .write()
            .retain(|run, _| runs.contains(run));
        self.alerted.lock().retain(|_, at| at.elapsed() < QUIET);
        let suspects = std::mem::take(&mut *self.suspects.lock());
        for (spec, run) in all.iter().filter_map(|spec| Some((spec, run_of(spec)?))) {
            self.experiments.refresh_health(spec, run);
            let groups = self
                .experiments
                .summary(spec)
                .groups
                .into_iter()
                .enumerate();
            for (at, group, harm) in groups.filter_map(|(at, it)| Some((at, it.name, it.harm?))) {
                harmful.insert(
                    spec.service.clone(),
                    format!("group {group} of experiment {}", spec.name),
                );
                let key = (run, group.clone());
                let due = self.confirmation(spec, at, suspects.get(&key).copied());
                self.suspects.lock().insert(key.clone(), due);
                if Instant::now() < due {
                    continue;
                }
                if at > 0 && spec.stops_harm {
                    self.stop(spec, group, harm);
                } else if !self.alerted.lock().contains_key(&key) {
                    self.alert(spec, key, &sentences::harmful(spec, at, &harm));
                }
            }
        }
        *self.harmful.write() = harmful;
    }

    /// A build that fails for one group is rolled back. Stopping the group first would hide the fault, unless the group
    /// chooses its version.
    fn confirmation(&self, spec: &ExperimentSpec, group: usize, known: Option<Instant>) -> Instant {
        let has_version = spec.versions.get(group).is_some_and(Option::is_some);
        let now = Instant::now();
        match (self.is_candidate_worse)(&spec.service) {
            Some(true) if !has_version => now + FADED,
            Some(false) if !has_version => known.unwrap_or(now + JUDGED),
            _ => known.unwrap_or(now + CONFIRMATION),
        }
    }

    fn stop(&self, spec: &ExperimentSpec, group: String, reason: String) {
        let by = Signature {
            actor: None,
            reason,
            at: wall(),
        };
        let (change, verdict) = (
            Intervention::StopGroup(group),
            self.experiments.summary(spec).verdict,
        );
        if let Err(error) = intervene((&self.publisher, &self.events), spec, (change, by), verdict)
        {
            warn!(%error, service = spec.service, experiment = spec.name, "a harmful group is not stopped yet");
        }
    }

    fn alert(&self, spec: &ExperimentSpec, (run, group): (u64, String), text: &str) {
        let event = HistoryEvent::Alert(AlertEvent::Experiment {
            alert: "harmful_group".to_owned(),
            experiment: spec.name.clone(),
            group: group.clone(),
        });
        let entry = NewEntry::new(wall(), None, text, &event);
        let entries = BTreeMap::from([(spec.service.clone(), entry)]);
        if self
            .publisher
            .store()
            .write(|store| store.save_history(&entries))
            .is_ok()
        {
            self.alerted.lock().insert((run, group), Instant::now());
            announce(
                &self.publisher,
                &self.events,
                &spec.service,
                EntryKind::Alert,
            );
        }
    }

    async fn refresh_verdicts(&self) {
        let mut cleaned = None::<Instant>;
        loop {
            sleep(TICK).await;
            let Some(policy) = self.policy() else {
                continue;
            };
            for spec in policy
                .experiments
                .iter()
                .filter(|it| self.experiments.is_due(it))
            {
                // `Experiments::problem` has the error.
                let _ = self.experiments.results(&self.publisher, spec).await;
            }
            if cleaned.is_none_or(|at| at.elapsed() >= CLEAN_UP) && policy.slots.secret.is_some() {
                cleaned = Some(Instant::now());
                let experiments = Arc::clone(&self.experiments);
                let _ = spawn_blocking(move || clean_up(&experiments, &policy.experiments)).await;
            }
        }
    }
}

fn clean_up(experiments: &Experiments, all: &[ExperimentSpec]) {
    let (runs, now) = (Vec::from_iter(all.iter().filter_map(run_of)), wall());
    let expired = now.before(experiments.settings.retention);
    let _ = experiments
        .storage
        .with(|store| store.retain(&runs, now, expired));
}
