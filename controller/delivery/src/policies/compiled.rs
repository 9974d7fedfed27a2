//! From policy files to a plan.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use ombre_language::changes::{Fields, Side};
use ombre_language::compile::{compile, follow_health};
use ombre_language::decisions::{self, CandidateDecision, Overrides};
use ombre_language::experiments::ExperimentSpec;
use ombre_language::load::{Loaded, SourceFile, load};
use ombre_language::policy::{HealthRecords, Policy, SlotTables};
use ombre_language::problem::{Problem, Problems};
use ombre_plan::decisions::{DecisionTable, Diverted};
use ombre_plan::document::FORMAT;
use ombre_plan::plan::Plan;
use ombre_release::duration::Moment;
use ombre_runtime::files::Reader;
use xxhash_rust::xxh64::xxh64;

/// A valid policy, ready to be published.
pub struct Compiled {
    /// The policy as it was loaded. It never changes.
    written: Arc<Policy>,
    /// That policy with the builds that are in its slots.
    pub policy: Arc<Policy>,
    /// The plan that filters run.
    pub plan: Plan,
    /// Who owns which slots: the next policy is planned from it, so that few units change their group.
    pub slots: SlotTables,
    /// What is valid, and probably a mistake.
    pub warnings: Vec<Problem>,
    /// Equal for policies that filters cannot tell apart.
    pub fingerprint: u64,
    /// Its experiments, in the order of their positions.
    pub experiments: Vec<ExperimentSpec>,
}

/// Who decides what holds between two policies.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Deciders {
    /// The releases, by service.
    pub releases: BTreeMap<String, CandidateDecision>,
    /// What people decided beside them.
    pub overrides: Overrides,
    /// The services whose candidate had no host when the policy was published.
    pub hostless: BTreeSet<String>,
    /// The clusters of lanes, and of their default versions, that have no host now.
    pub hostless_clusters: BTreeSet<String>,
    /// By service, the requests that its release diverts for a test.
    pub diversions: BTreeMap<String, Diverted>,
}

impl Compiled {
    /// Compiles a loaded policy. `previous` are the slots of the policy before it.
    pub fn new(loaded: Loaded, previous: &SlotTables) -> Self {
        Self::planned(Arc::new(loaded.policy), loaded.warnings, previous)
    }

    /// The same policy, planned from other slots.
    pub fn replanned(&self, previous: &SlotTables) -> Self {
        Self::planned(Arc::clone(&self.written), self.warnings.clone(), previous)
    }

    /// The same policy with other health records. Only the services whose records differ are compiled again.
    pub fn with_health(&self, records: &HealthRecords) -> Self {
        let mut slots = self.slots.clone();
        slots.health = self.policy.health_records(records);
        let mut plan = self.plan.clone();
        follow_health(&mut plan, &self.policy, &slots, |service| {
            slots.health.get(service) != self.slots.health.get(service)
        });
        Self {
            written: Arc::clone(&self.written),
            policy: Arc::clone(&self.policy),
            fingerprint: fingerprint(&plan),
            experiments: self.policy.experiments(&slots),
            warnings: self.warnings.clone(),
            plan,
            slots,
        }
    }

    fn planned(written: Arc<Policy>, warnings: Vec<Problem>, previous: &SlotTables) -> Self {
        let policy = Arc::new(written.with_builds(previous));
        let slots = policy.slots(previous);
        let plan = compile(&policy, &slots);
        Self {
            fingerprint: fingerprint(&plan),
            experiments: policy.experiments(&slots),
            written,
            policy,
            plan,
            slots,
            warnings,
        }
    }

    /// An experiment of a service.
    pub fn experiment(&self, service: &str, name: &str) -> Option<&ExperimentSpec> {
        self.experiments_of(service).find(|it| it.name == name)
    }

    /// The experiments of a service.
    pub fn experiments_of<'c>(&'c self, service: &str) -> impl Iterator<Item = &'c ExperimentSpec> {
        let all = self.experiments.iter();
        all.filter(move |it| it.service == service)
    }

    /// This policy as one side of a comparison.
    pub(super) fn side<'a>(&'a self, fields: &'a Fields, decisions: &'a DecisionTable) -> Side<'a> {
        Side {
            policy: &self.policy,
            fields,
            slots: &self.slots,
            decisions,
        }
    }

    /// Loads and compiles files for a command.
    ///
    /// # Errors
    /// Every problem of the files.
    pub fn from_files(paths: &[PathBuf], previous: &SlotTables) -> Result<Self, Problems> {
        let reader = Reader::default();
        let sources: Vec<SourceFile> = reader.policies(paths)?;
        Ok(Self::new(load(&sources, &reader)?, previous))
    }

    /// What holds under this policy.
    pub fn decide(&self, deciders: &Deciders, now: Moment) -> decisions::Compiled {
        let Deciders {
            releases,
            overrides,
            hostless,
            hostless_clusters,
            diversions,
        } = deciders;
        let decided =
            decisions::compile_without_hosts(&self.policy, releases, overrides, hostless, now);
        decided
            .with_lanes(&self.policy, hostless_clusters)
            .with_diversions(&self.policy, releases, diversions)
    }

    /// Lets the lanes that have fallen back in stored decisions stay so: nothing else stores that.
    pub(crate) fn adopt_lanes(&self, deciders: &mut Deciders, stored: &DecisionTable, now: Moment) {
        if self.policy.lanes().next().is_some() {
            deciders.hostless_clusters =
                self.decide(deciders, now).hostless_in(&self.policy, stored);
        }
    }
}

/// Over the encoded plan, not the text: a comment is no reason to publish, and another release of ombre
/// that encodes plans differently is one.
pub(crate) fn fingerprint(plan: &Plan) -> u64 {
    xxh64(&plan.encode(&DecisionTable::default()), FORMAT.into())
}
