//! The validated policy: every name is resolved, every number is in range, every template is parsed.
//! Only [`crate::load`] creates it, so other code does not check again.

mod apis;
pub(crate) mod audience;
mod binding;
mod builds;
mod calendar;
mod cap;
pub(crate) mod chain;
pub(crate) mod cluster;
mod cohorts;
mod color_assignment;
mod critical;
pub(crate) mod degrade;
mod degrade_to;
pub(crate) mod experiment;
pub(crate) mod features;
mod gate;
mod goal;
pub(crate) mod groups;
mod guardrail;
mod health;
pub(crate) mod hints;
mod imported;
pub(crate) mod life_cycle;
pub(crate) mod listener;
mod login;
mod marks;
pub(crate) mod members;
pub(crate) mod mint;
pub(crate) mod names;
mod needs;
mod protection;
mod protocol;
mod releases;
pub(crate) mod rewrite;
pub(crate) mod roles;
pub(crate) mod rollout;
pub(crate) mod route;
mod runs;
pub(crate) mod service;
pub(crate) mod sources;
mod successor;
mod sync_log;
mod tested_build;
pub(crate) mod token;
mod unit;
pub(crate) mod version;

use std::collections::BTreeMap;

use ombre_plan::experiments::UnitKey;
use ombre_plan::slots::SlotRange;
use ombre_plan::token::TokenPlan;
use ombre_release::builds::Slots;
use serde::{Deserialize, Serialize};

use crate::interventions::Interventions;
use crate::problem::Problem;
use crate::report::{Field, Place};
use crate::slots::SlotTable;
pub use apis::{ApiClusters, ServiceApis};
pub use audience::DEFAULT_PAYLOAD;
pub use chain::ChainMember;
pub use cluster::{
    CircuitBreakers, Cluster, Endpoint, Health, HealthCheck, Hosts, OWN_CLUSTER, OutlierDetection,
    Probe, SIGNATURE_ALGORITHMS, SubjectName, UpstreamTls,
};
pub use cohorts::CohortLabel;
pub use critical::RouteStatistic;
pub(crate) use experiment::Layer;
pub use goal::{Evaluation, Goal, GoalTrigger};
pub use health::HealthRecords;
pub use imported::ImportedRollouts;
pub use listener::{AccessLog, DownstreamTls, Listener, Nodes, Peers};
pub use names::{AddressError, host_and_port, is_name, socket_address};
pub use needs::EnvoyNeeds;
pub use protocol::{GoalLimits, PlannedEnd, Protocol};
pub use rollout::HOTFIX_STAGE;
pub use route::RouteTimeout;
pub(crate) use route::{Host, Route};
pub(crate) use service::Service;
pub use sync_log::SyncTarget;
pub use tested_build::TestedBuild;
pub(crate) use version::Version;

/// Checks an address that the controller calls.
fn check_url(at: &Field<'_>, url: &str) {
    let schemes = ["http://", "https://"];
    let host = schemes.iter().find_map(|it| url.strip_prefix(it));
    if host.is_none_or(|host| host.is_empty() || host.starts_with('/')) {
        // It may contain a password.
        at.error("cannot be used: write an address that begins with `http://` or `https://`");
    }
}

/// A validated policy.
#[derive(Clone, Debug, Default)]
pub struct Policy {
    pub(crate) services: Vec<Service>,
    pub(crate) clusters: Vec<Cluster>,
    pub(crate) listeners: Vec<Listener>,
    /// The methods that routes name, by their numbers.
    pub(crate) methods: Vec<String>,
    /// The token of requests that get a trace of their decision.
    pub(crate) debug: Option<TokenPlan>,
    pub(crate) notes: Vec<Problem>,
}

/// The slot tables of all layers and experiments. They are kept from one policy to the next, so that a change
/// of weights moves as few units as possible.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlotTables {
    tables: BTreeMap<String, SlotTable>,
    /// The rollouts whose units keep the slots that an earlier release gave them.
    #[serde(default, skip_serializing_if = "ImportedRollouts::is_empty")]
    pub imported: ImportedRollouts,
    /// What was decided about experiments, by the keys of their tables.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) interventions: BTreeMap<String, Interventions>,
    /// By the same keys, the builds that experiments test.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    tested: BTreeMap<String, TestedBuild>,
    /// By the key of an experiment's table.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    runs: BTreeMap<String, runs::Runs>,
    /// The secret behind the hashes of reported units, and the keys of contexts. A controller draws it once; without it
    /// nothing is measured, and no context is issued.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret: Option<UnitKey>,
    /// The same for the keys of JSON, and the tokens of programs. It is apart, because the first one also opens the experiment store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub json_secret: Option<UnitKey>,
    /// By service, which build is in which of its `rollout.slots`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub builds: BTreeMap<String, Slots>,
    /// The salt of each release group.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) groups: BTreeMap<String, groups::GroupSalt>,
    /// The takeovers, alerts and backgrounds of versions.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub health: HealthRecords,
}

impl Policy {
    /// Those of all routes that have their own.
    pub fn route_timeouts(&self) -> Vec<&RouteTimeout> {
        let routes = self.services.iter().flat_map(|it| &it.routes);
        routes.filter_map(|it| it.timeout.as_ref()).collect()
    }

    /// What its files say otherwise than their authors probably expect. Unlike a warning, a note fails no check.
    pub fn notes(&self) -> &[Problem] {
        &self.notes
    }

    /// By service, its features that do not work together, in sentences. They are among the notes too.
    pub fn conflicts(&self) -> impl Iterator<Item = (&str, &[String])> {
        self.services.iter().map(|it| (&*it.name, &*it.conflicts))
    }

    /// Whether the releases of any service hash the keys of JSON, or the tokens of programs.
    pub fn needs_json_secret(&self) -> bool {
        self.services.iter().any(|service| {
            let has_rollout = service.planned_rollout().is_some();
            let mut degrade = service.degrade.iter();
            degrade.any(|it| it.terms.compares_json || has_rollout)
        })
    }

    /// The service with this name.
    pub(crate) fn service(&self, name: &str) -> Option<&Service> {
        self.services.iter().find(|service| service.name == name)
    }

    /// The numbers of services, versions and routes.
    pub fn size(&self) -> (usize, usize, usize) {
        let versions = self.services.iter().map(|service| service.versions.len());
        let routes = self.services.iter().map(|service| service.routes.len());
        (self.services.len(), versions.sum(), routes.sum())
    }

    /// The names of the services, each with its versions' names.
    pub fn services(&self) -> impl Iterator<Item = (&str, Vec<&str>)> {
        self.services.iter().map(|service| {
            let versions = service.versions.iter().map(|version| version.name.as_str());
            (service.name.as_str(), versions.collect())
        })
    }

    /// The names of all routes, each with its service. No two routes have the same name.
    pub fn routes(&self) -> impl Iterator<Item = (&str, &str)> {
        self.services.iter().flat_map(|service| {
            let routes = service.routes.iter();
            routes.map(|route| (route.name.as_str(), service.name.as_str()))
        })
    }

    /// The bound services, each with the clusters that its `bind` lists.
    pub fn bindings(&self) -> impl Iterator<Item = (&str, &[String])> {
        let bound = self
            .services
            .iter()
            .filter(|service| !service.bind.is_empty());
        bound.map(|service| (service.name.as_str(), service.bind.as_slice()))
    }

    /// The names of the services, each with the file that defines it.
    pub fn files_of_services(&self) -> impl Iterator<Item = (&str, &str)> {
        let services = self.services.iter();
        services.map(|service| (service.name.as_str(), &*service.place.file))
    }

    /// All versions, each as service, version and Envoy cluster.
    pub fn serving(&self) -> impl Iterator<Item = (&str, &str, &str)> {
        self.services.iter().flat_map(|service| {
            let versions = service.versions.iter();
            versions.map(|version| {
                let (name, cluster) = (version.name.as_str(), version.cluster.as_str());
                (service.name.as_str(), name, cluster)
            })
        })
    }

    /// The clusters that Envoys get by xDS, in the order of the files. If there are any, every cluster that a
    /// version or a listener names is one of them.
    pub fn clusters(&self) -> &[Cluster] {
        &self.clusters
    }

    /// The listeners that Envoys get by xDS, in the order of the files.
    pub fn listeners(&self) -> &[Listener] {
        &self.listeners
    }

    /// The cluster of every version, each as file, path and cluster.
    pub fn named_clusters(&self) -> impl Iterator<Item = (&str, &str, &str)> {
        let versions = self.services.iter().flat_map(|service| &service.versions);
        versions.map(|version| {
            let Place { file, path, .. } = &version.cluster_place;
            (&**file, path.as_str(), version.cluster.as_str())
        })
    }

    /// The slot tables for this policy, planned from the ones before it.
    pub fn slots(&self, previous: &SlotTables) -> SlotTables {
        // Decisions outlast the removal of an experiment as its data does: a revert must not bring a harmful group back.
        let (mut tables, mut interventions) = (BTreeMap::new(), previous.interventions.clone());
        let (mut tested, mut runs) = (previous.tested.clone(), previous.runs.clone());
        let mut plan = |key: String, wanted: Vec<(String, u32)>| {
            // Validation has refused sums above the number of slots.
            if let Ok(table) = SlotTable::plan(previous.tables.get(&key), &wanted) {
                tables.insert(key, table);
            }
        };
        for service in &self.services {
            for layer in &service.layers {
                let shares = layer.experiments.iter();
                let shares = shares.map(|each| (each.name.clone(), each.share.slots()));
                plan(layer.table_key(), shares.collect());
                for experiment in &layer.experiments {
                    let weights = experiment.groups.iter();
                    let weights = weights.map(|each| (each.name.clone(), each.weight.slots()));
                    let key = previous.run_key(&service.name, experiment);
                    if let Some(decided) = previous.interventions.get(&key) {
                        interventions.insert(key.clone(), decided.under(&experiment.group_names()));
                    }
                    tested.extend(experiment.tested.clone().map(|it| (key.clone(), it)));
                    let table = experiment.table_key(&service.name);
                    runs.insert(table.clone(), previous.runs(&service.name, experiment));
                    plan(table, weights.collect());
                }
            }
        }
        SlotTables {
            tables,
            imported: previous.imported.under(&self.services),
            interventions,
            tested,
            runs,
            secret: previous.secret,
            json_secret: previous.json_secret,
            builds: self.builds(previous),
            health: self.health_records(&previous.health),
            groups: groups::salts(&self.services, previous),
        }
    }
}

impl SlotTables {
    /// The salt of a service's rollout.
    pub(crate) fn rollout_salt(&self, service: &Service) -> String {
        let group = service.group().and_then(|group| self.groups.get(group));
        group.map_or_else(|| self.imported.salt(service), |group| group.salt.clone())
    }

    /// The ranges of the table under a key.
    pub(crate) fn ranges(&self, key: &str) -> Vec<SlotRange> {
        let table = self.tables.get(key);
        table.map_or_else(Vec::new, SlotTable::ranges)
    }
}
