//! Finds the services of an Envoy that has no policy yet: which clusters are versions of each other, and with which shares.

pub(crate) mod names;

use std::collections::BTreeSet;

use crate::changes::{adoptable, weighted_splits};
use crate::document::Part;
use crate::model::Model;
use crate::rescue;
use crate::routes::{ALL, Split};
use names::{as_name, numbered, shared_words, stem};

/// The most versions without requests that a first policy lists.
const MOST_SPARE: usize = 8;

/// A service of a first policy.
pub struct Service<'v> {
    /// Unique among those of its policy.
    pub name: String,
    /// The default version.
    pub stable: Version<'v>,
    /// The last one is the candidate.
    pub others: Vec<Version<'v>>,
}

/// A version of a first policy.
#[derive(Clone)]
pub struct Version<'v> {
    /// 2 for `v2`.
    pub number: u16,
    /// The cluster that serves it.
    pub cluster: &'v str,
    /// Of [`ALL`].
    pub share: u64,
}

/// Why the clusters of `--versions` are no service.
#[derive(Debug, thiserror::Error)]
pub enum VersionsError {
    /// Envoy does not have it.
    #[error("--versions names `{0}`, which is not a cluster of this Envoy")]
    Unknown(String),
    /// It is named twice.
    #[error("--versions names `{0}` twice, and a cluster belongs to one version")]
    Repeated(String),
    /// It has no requests.
    #[error(
        "--versions begins with `{0}`, to which no adoptable route leads: name the stable cluster first"
    )]
    Unrouted(String),
}

/// The services found so far. A cluster belongs to one of them.
#[derive(Default)]
pub(crate) struct Discovery<'v> {
    pub(crate) services: Vec<Service<'v>>,
    names: BTreeSet<String>,
    taken: BTreeSet<&'v str>,
}

impl<'v> Discovery<'v> {
    /// `given` are the clusters of some services, each with the stable one first.
    pub(crate) fn of(model: &Model<'v>, given: &'v [Vec<String>]) -> Result<Self, VersionsError> {
        Self::without(model, given, &[])
    }

    /// The same, but no service gets the `reserved` clusters.
    pub(crate) fn without(
        model: &Model<'v>,
        given: &'v [Vec<String>],
        reserved: &[&'v str],
    ) -> Result<Self, VersionsError> {
        let routes = Vec::from_iter(adoptable(model));
        let routed = Vec::from_iter(
            routes
                .iter()
                .flat_map(|route| route.action.split().into_keys()),
        );
        let splits = weighted_splits(model);
        let mut found = Self::default();
        found.taken.extend(reserved);
        for clusters in given {
            let clusters = Vec::from_iter(clusters.iter().map(String::as_str));
            for cluster in &clusters {
                if !model.may_have(cluster) {
                    return Err(VersionsError::Unknown((*cluster).to_owned()));
                } else if !found.taken.insert(cluster) {
                    return Err(VersionsError::Repeated((*cluster).to_owned()));
                }
            }
            if let Some(stable) = clusters.first().filter(|stable| !routed.contains(stable)) {
                return Err(VersionsError::Unrouted((*stable).to_owned()));
            }
            found.add_listed(None, &clusters, &splits);
        }
        found.add_adopted(model, &splits);

        // A route that clients reach only by a header or a query may pin them to a version.
        let open = routes
            .iter()
            .filter(|route| !route.is_conditional)
            .flat_map(|route| route.action.split().into_keys());
        let open = Vec::from_iter(open);
        let mut busy = BTreeSet::from_iter(
            open.iter()
                .copied()
                .chain(splits.iter().flat_map(|split| split.keys().copied())),
        );
        let single = |cluster: &&'v str| Split::from([(*cluster, ALL)]);
        for mut split in splits
            .iter()
            .cloned()
            .chain(open.iter().chain(&routed).map(single))
        {
            if split.keys().any(|cluster| found.taken.contains(cluster)) {
                continue;
            }
            let alike = routes.iter().filter(|route| {
                route.action.destinations().len() > split.len() && route.action.split() == split
            });
            let listed = Vec::from_iter(
                alike
                    .flat_map(|route| route.action.destinations())
                    .map(|to| to.cluster),
            );
            let stems = Vec::from_iter(split.keys().map(|cluster| stem(cluster)));
            let related = model
                .clusters
                .keys()
                .copied()
                .filter(|cluster| stems.contains(&stem(cluster)));
            for cluster in related
                .chain(listed)
                .filter(|cluster| !busy.contains(cluster) && !found.taken.contains(cluster))
            {
                split.entry(cluster).or_insert(0);
            }
            busy.extend(
                split
                    .iter()
                    .filter(|(_, share)| **share > 0)
                    .map(|(cluster, _)| *cluster),
            );
            let service = Service::of(&split, &mut found.names);
            found.add(service);
        }
        let order = |service: &Service<'_>| {
            routed
                .iter()
                .position(|cluster| *cluster == service.stable.cluster)
        };
        found.services.sort_by_cached_key(order);
        Ok(found)
    }

    fn add(&mut self, service: Option<Service<'v>>) {
        self.taken.extend(
            service
                .iter()
                .flat_map(Service::versions)
                .map(|version| version.cluster),
        );
        self.services.extend(service);
    }

    fn add_listed(&mut self, name: Option<&str>, clusters: &[&'v str], splits: &[Split<'v>]) {
        let split = splits
            .iter()
            .find(|split| split.keys().all(|cluster| clusters.contains(cluster)));
        let share = |cluster| {
            split
                .and_then(|split| split.get(cluster))
                .copied()
                .unwrap_or_default()
        };
        let mut versions = clusters
            .iter()
            .map(|cluster| Version::of(cluster, share(cluster)));
        let Some(stable) = versions.next() else {
            return;
        };
        let mut others = Vec::from_iter(versions);
        others.sort_by_key(|version| version.share > 0);
        let mut service = Service::named(stable, others, &mut self.names);
        if let Some((service, name)) = service.as_mut().zip(
            name.filter(|name| as_name(name) == *name && self.names.insert((*name).to_owned())),
        ) {
            name.clone_into(&mut service.name);
        }
        self.add(service);
    }

    /// The services that the specifiers of an earlier `init` stand for.
    fn add_adopted(&mut self, model: &Model<'v>, splits: &[Split<'v>]) {
        for table in &model.tables {
            for (_, route) in table.routes() {
                let Some(specifier) = table.specifier_of(route) else {
                    continue;
                };
                let keys = specifier.versions();
                let mut clusters = Vec::from_iter(specifier.fallback.into_iter().chain(keys));
                if clusters
                    .first()
                    .is_some_and(|stable| !self.taken.contains(stable))
                {
                    clusters.retain(|cluster| self.taken.insert(cluster));
                    self.add_listed(Some(specifier.name), &clusters, splits);
                }
            }
        }
    }

    /// A sentence for each cluster without routes whose name suggests that it is a version of a service.
    pub(crate) fn notes(&self, model: &Model<'v>) -> Vec<String> {
        let routes = model.tables.iter().flat_map(|table| table.routes());
        let mut used =
            BTreeSet::from_iter(routes.flat_map(|(_, route)| route.action.split().into_keys()));
        // Filters, mirrors, tracers and sinks name clusters too.
        let others = model
            .managers
            .iter()
            .map(|manager| &manager.part)
            .chain([&model.bootstrap]);
        let node = model.bootstrap.get("node");
        for map in others
            .flat_map(Part::descendants)
            .filter(|map| Some(map) != node.as_ref())
        {
            used.extend(
                ["cluster", "collector_cluster", "envoy_grpc.cluster_name"]
                    .into_iter()
                    .filter_map(|path| map.text(path)),
            );
        }
        let controller = model.controller_name();
        let spare = model.clusters.keys().filter(|cluster| {
            !self.taken.contains(*cluster)
                && !used.contains(*cluster)
                && **cluster != controller
                && !rescue::is_own(cluster)
        });
        let note = |cluster: &&str| {
            let words = stem(cluster);
            let shared = |service: &&Service<'_>| {
                stem(service.stable.cluster)
                    .iter()
                    .zip(&words)
                    .take_while(|(own, other)| own == other)
                    .count()
            };
            let closest = self
                .services
                .iter()
                .rev()
                .max_by_key(shared)
                .filter(|service| shared(service) > 0);
            let clusters = closest.map_or("STABLE".to_owned(), |service| {
                Vec::from_iter(service.versions().map(|version| version.cluster)).join(",")
            });
            format!(
                "no route leads to the cluster `{cluster}`, and the policy does not have it: if it is a version, add it to `versions`, or start with `--versions {clusters},{cluster}`"
            )
        };
        spare.map(note).collect()
    }
}

impl<'v> Version<'v> {
    fn of(cluster: &'v str, share: u64) -> Self {
        let number = numbered(cluster).map_or(1, |(_, number)| number);
        Self {
            number,
            cluster,
            share,
        }
    }
}

impl<'v> Service<'v> {
    /// The service of a split, with a name that is not in `names`. Clusters without a share are later versions.
    pub fn of(split: &Split<'v>, names: &mut BTreeSet<String>) -> Option<Self> {
        let mut others = Vec::from_iter(
            split
                .iter()
                .map(|(cluster, share)| Version::of(cluster, *share)),
        );
        let is_canary = |version: &Version<'_>| version.cluster.contains("canary");
        // The oldest version with requests is the stable one, also when a canary has most of them.
        others.sort_by_key(|version| {
            (
                version.share == 0,
                is_canary(version),
                version.number,
                ALL.abs_diff(version.share),
            )
        });
        let stable = (!others.is_empty()).then(|| others.remove(0))?;
        others.retain(|version| {
            version.share > 0
                || numbered(version.cluster).is_none()
                || version.number > stable.number
        });
        others.sort_by_key(|version| (version.share > 0, is_canary(version), version.number));
        let spare = others.iter().filter(|version| version.share == 0).count();
        others.drain(..spare.saturating_sub(MOST_SPARE));
        Self::named(stable, others, names)
    }

    fn named(
        mut stable: Version<'v>,
        mut others: Vec<Version<'v>>,
        names: &mut BTreeSet<String>,
    ) -> Option<Self> {
        let numbers =
            BTreeSet::from_iter(others.iter().chain([&stable]).map(|version| version.number));
        if numbers.len() <= others.len() {
            for (number, version) in (1..).zip([&mut stable].into_iter().chain(&mut others)) {
                version.number = number;
            }
        }
        let base =
            numbered(stable.cluster).map_or_else(|| stable.cluster.to_owned(), |(base, _)| base);
        let shared = others.iter().fold(base.as_str(), |shared, version| {
            shared_words(shared, version.cluster)
        });
        let wanted = [shared, stable.cluster].map(as_name);
        let [.., long] = wanted.clone();
        let long = if long.is_empty() {
            "service".to_owned()
        } else {
            long
        };
        let mut tried = wanted
            .into_iter()
            .chain((2..).map(|number| format!("{long}-{number}")));
        let name = tried.find(|name| !name.is_empty() && names.insert(name.clone()))?;
        Some(Self {
            name,
            stable,
            others,
        })
    }

    /// The stable version, and then the others.
    pub fn versions(&self) -> impl Iterator<Item = &Version<'v>> {
        [&self.stable].into_iter().chain(&self.others)
    }

    /// Whether several versions have requests.
    pub fn is_split(&self) -> bool {
        self.others.iter().any(|version| version.share > 0)
    }
}
