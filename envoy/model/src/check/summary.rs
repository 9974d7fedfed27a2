//! The parts of a configuration that the status compares with each new policy.

use std::collections::{BTreeMap, BTreeSet};

use ombre_language::policy::Policy;
use ombre_plan::protection::RescuePair;
use serde_json::Value;

use super::{fallbacks, statistics};
use crate::bypass::Bypass;
use crate::configuration::Configuration;
use crate::document::Part;
use crate::model::{Model, Setup, Table};
use crate::removed_setup::RemovedSetup;
use crate::{rescue, rescue_safety, unmanaged};

/// What remains of a [`Model`] after its configuration is dropped.
#[derive(Debug, Default)]
pub struct Summary {
    removed: Option<RemovedSetup>,
    /// The fallbacks of cluster specifiers.
    fallbacks: BTreeSet<OwnedFallback>,
    /// The clusters that may serve gRPC behind a listener that does not count its statuses.
    uncounted: BTreeSet<String>,
    /// The rescues that specifiers allow although they are not safe, each with its sentence.
    unsafe_rescues: BTreeMap<RescuePair, String>,
    /// The fallback of each cluster specifier, with the clusters that it has keys for.
    specifiers: BTreeSet<(String, BTreeSet<String>)>,
    bypasses: BTreeSet<Bypass>,
    /// Whether routes to no service skip the filter.
    has_marks: bool,
    /// Whether Envoy reloads its routes, because the bootstrap has none.
    has_dynamic_routes: bool,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct OwnedFallback {
    service: String,
    cluster: String,
    is_missing: bool,
}

impl Summary {
    /// Summarizes the answer of `/config_dump`.
    pub fn of_dump(dump: &Value) -> Self {
        Self::of(&Model::of(&Configuration::of_dump(dump)))
    }

    /// A sentence for each part that does not fit this policy.
    pub fn problems(&self, policy: &Policy) -> Vec<String> {
        if let Some(removed) = &self.removed {
            return vec![removed.to_string()];
        }
        let judged = policy.needs().filter(|needs| needs.reads_statistics);
        let judged = Vec::from_iter(judged.flat_map(|needs| needs.clusters).map(str::to_owned));
        let mut found = self.unknown_fallbacks(policy);
        found.extend(self.uncounted_grpc(&judged));
        let rescues = policy.needs().flat_map(|needs| needs.rescues);
        found.extend(rescues.filter_map(|pair| self.unsafe_rescues.get(&pair).cloned()));
        found.extend(self.outdated(policy));
        found
    }

    /// A sentence for each edit of the policy that needs another run of `ombre init`.
    pub fn outdated(&self, policy: &Policy) -> Vec<String> {
        let fix = if self.has_dynamic_routes {
            "run `ombre init`"
        } else {
            "run `ombre init`, and restart Envoy"
        };
        let bindings = BTreeMap::from_iter(policy.bindings());
        let unreachable = policy.serving().filter_map(|(service, version, cluster)| {
            let bound = bindings.get(service).or_else(|| bindings.get(policy.front_of(service)?))?;
            let (fallback, _) = self.specifiers.iter().find(|(fallback, keys)| {
                bound.contains(fallback) && fallback != cluster && !keys.contains(cluster)
            })?;
            Some(format!("the routes of {service} cannot reach `{cluster}`, so `{fallback}` serves the requests for {version}: {fix}"))
        });
        let mut found = Vec::from_iter(unreachable);
        if self.has_marks
            && let Some(header) = unmanaged::forwarded_token(policy)
        {
            found.push(format!("routes to no service skip the filter, so they forward the token in `{header}`: {fix}"));
        }
        found
    }

    /// A sentence for each route that leads to a slot of this service without following the filter.
    pub fn bypasses(&self, policy: &Policy, service: &str) -> Vec<String> {
        if self.bypasses.is_empty() {
            return Vec::new();
        }
        let apis = Vec::from_iter(policy.apis());
        let costs = self.bypasses.iter().filter_map(|it| it.cost(&apis));
        let own = costs.filter(|(released, _)| *released == service);
        own.map(|(_, text)| text).collect()
    }

    /// A sentence for each composite cluster that is not safe, whether or not the policy uses it.
    pub fn unsafe_rescues(&self) -> impl Iterator<Item = &String> {
        self.unsafe_rescues.values()
    }

    /// A sentence for each fallback that its service does not have.
    pub fn unknown_fallbacks(&self, policy: &Policy) -> Vec<String> {
        let serving = Vec::from_iter(policy.serving().map(|(.., cluster)| cluster.to_owned()));
        let mut found = Vec::new();
        for OwnedFallback {
            service,
            cluster,
            is_missing,
        } in &self.fallbacks
        {
            if *is_missing {
                found.push(format!("routes of {service} fall back to `{cluster}`, which Envoy lacks, so their requests fail: restore that cluster"));
            }
            let is_bound = policy.bindings().any(|(_, bind)| bind.contains(cluster));
            let mut services = policy.services().zip(policy.needs());
            if let Some((_, needs)) = services.find(|((name, _), _)| name == service)
                && !is_bound
                && !serving.contains(cluster)
            {
                found.push(fallbacks::foreign(service, cluster, needs.default_cluster));
            }
        }
        found
    }

    /// Summarizes a configuration.
    pub fn of(model: &Model<'_>) -> Self {
        let mut own = model
            .managers
            .iter()
            .filter(|manager| manager.setup() == Some(Setup::Specifier));
        let is_counted = own.all(statistics::counts_grpc);
        let is_http2 = |cluster: &Part<'_>| {
            let parts = cluster.descendants();
            parts.iter().any(|part| part.has("http2_protocol_options"))
        };
        let uncounted = model
            .clusters
            .iter()
            .filter(|(_, cluster)| !is_counted && is_http2(cluster));
        let fallbacks = fallbacks::all(model).into_iter().flat_map(|fallback| {
            fallback.clusters.into_iter().map(|cluster| OwnedFallback {
                service: fallback.service.to_owned(),
                cluster: cluster.to_owned(),
                is_missing: !model.may_have(cluster),
            })
        });
        let tables = model.tables.iter();
        let specifiers = tables
            .clone()
            .flat_map(|table| &table.specifiers)
            .filter_map(|specifier| {
                let keys = specifier.keys.iter().map(|key| key.cluster.to_owned());
                Some((specifier.fallback?.to_owned(), keys.collect()))
            });
        Self {
            specifiers: specifiers.collect(),
            bypasses: Bypass::all(model),
            has_marks: unmanaged::has_marks(model),
            has_dynamic_routes: !model
                .bootstrap
                .descendants()
                .iter()
                .any(|part| part.has("route_config")),
            unsafe_rescues: tables.flat_map(|it| unsafe_rescues(model, it)).collect(),
            fallbacks: fallbacks.collect(),
            removed: RemovedSetup::find(model),
            uncounted: uncounted.map(|(name, _)| (*name).to_owned()).collect(),
        }
    }

    /// A sentence if failed gRPC calls to one of these clusters would count as good ones.
    pub fn uncounted_grpc(&self, judged: &[String]) -> Option<String> {
        let cluster = judged
            .iter()
            .find(|cluster| self.uncounted.contains(*cluster))?;
        Some(format!(
            "`{cluster}` speaks HTTP/2, and its statistics count failed gRPC calls as successes: add the filter `envoy.filters.http.grpc_stats` after ombre, as `ombre init --statistics` does"
        ))
    }
}

fn unsafe_rescues(model: &Model<'_>, table: &Table<'_>) -> Vec<(RescuePair, String)> {
    let keys = table.specifiers.iter().flat_map(|it| &it.keys);
    let found = keys.filter(|key| key.is_for_rescue()).filter_map(|key| {
        let pair = rescue::pair_of(model.clusters.get(key.cluster)?)?;
        let reason = rescue_safety::obstacle(model, table, &pair, |name| name == pair.candidate)?;
        let harm = rescue::unsafe_use(key.cluster);
        let fix = "remove `rescue`, or run `ombre init --envoy-config` and restart Envoy";
        Some((pair, format!("{reason}, and {harm}: {fix}")))
    });
    found.collect()
}
