//! Gives each cluster specifier a key for every version, and the stable cluster as its fallback.

use std::collections::BTreeSet;

use ombre_plan::routing::MARKED_SUFFIX;
use ombre_plan::version::RequestedVersion;

use super::{Comparison, Kind, Scope};
use crate::edits::Edit;
use crate::rescue;
use crate::specifier::{self, SHARED, Specifier};
use crate::target::{Target, owner};

/// What a specifier should be.
pub(super) struct Wanted<'c> {
    name: String,
    services: Vec<&'c Target>,
    fallback: &'c str,
    /// The version that its routes ask for.
    api: Option<RequestedVersion>,
}

impl<'c> Wanted<'c> {
    pub(super) fn of(target: &'c Target) -> Self {
        Self {
            name: target.name.clone(),
            services: vec![target],
            fallback: &target.stable,
            api: None,
        }
    }

    /// What precedes the cluster in its keys.
    fn secret(&self, scope: &Scope<'_, '_>) -> String {
        let suffix = self.api.map_or("", |_| MARKED_SUFFIX);
        [scope.secret, suffix].concat()
    }
}

impl<'c, 'v> Comparison<'c, 'v> {
    /// The specifier that can lead to any service that matches by `routes`.
    fn shared(&self, default: &'c str) -> Wanted<'c> {
        let own = owner(self.targets, default);
        let services = self
            .targets
            .iter()
            .filter(|target| !target.is_bound() || Some(*target) == own);
        match (Vec::from_iter(services), own) {
            (services, Some(own)) if services.len() == 1 => Wanted::of(own),
            (services, _) => Wanted {
                name: format!("{}{SHARED}", own.map_or(default, |own| &own.name)),
                services,
                fallback: own.map_or(default, |own| &own.stable),
                api: None,
            },
        }
    }

    /// The specifier of the routes that ask for a version. `current` is where they lead now, which stays their fallback if
    /// it is a slot of that version, or if the version is retired.
    pub(super) fn marked(
        &self,
        target: &'c Target,
        api: RequestedVersion,
        current: &'c str,
    ) -> Wanted<'c> {
        let stable = self.apis_of(target).and_then(|apis| {
            let own = apis.api(api).filter(|it| !apis.is_of_api(current, it))?;
            Some(own.stable.as_str())
        });
        Wanted {
            name: specifier::marked_name(&target.name, api),
            services: vec![target],
            fallback: stable.unwrap_or(current),
            api: Some(api),
        }
    }

    /// `None` if the policy no longer has its service.
    fn wanted(&self, specifier: &Specifier<'v>) -> Option<Wanted<'c>> {
        if let Some(api) = specifier.api() {
            let target = self.target(specifier.service())?;
            return Some(self.marked(target, api, specifier.fallback.unwrap_or(&target.stable)));
        }
        let named = self.target(specifier.name);
        match specifier
            .name
            .strip_suffix(SHARED)
            .filter(|_| named.is_none())
        {
            Some(name) => Some(
                self.shared(
                    self.target(name)
                        .map(|own| own.stable.as_str())
                        .or(specifier.fallback)?,
                ),
            ),
            None => {
                let mut clusters = specifier
                    .fallback
                    .into_iter()
                    .chain(specifier.keys.iter().map(|key| key.cluster));
                let named = named.filter(|target| {
                    !target.is_bound() || clusters.clone().any(|cluster| target.has(cluster))
                });
                let found =
                    named.or_else(|| clusters.find_map(|cluster| owner(self.targets, cluster)));
                found.or(self.target(specifier.name)).map(Wanted::of)
            }
        }
    }

    pub(super) fn served(&self, specifier: &Specifier<'v>) -> Vec<&'c Target> {
        self.wanted(specifier)
            .map(|wanted| wanted.services)
            .unwrap_or_default()
    }

    /// The name of the table's specifier for these services, or else a free one.
    pub(super) fn specifier_name(&self, scope: &Scope<'c, 'v>, wanted: &Wanted<'c>) -> String {
        let mut own = scope
            .table
            .specifiers
            .iter()
            .filter(|specifier| !specifier.is_inline);
        if let Some(known) = own.find(|known| {
            self.wanted(known)
                .is_some_and(|known| known.name == wanted.name)
        }) {
            return known.name.to_owned();
        }
        let plugins = scope.table.part.items("cluster_specifier_plugins");
        let mut name = wanted.name.clone();
        while plugins
            .iter()
            .any(|plugin| plugin.text("extension.name") == Some(&name))
        {
            name.insert_str(0, "ombre-");
        }
        name
    }

    pub(super) fn add_specifier(
        &mut self,
        scope: &Scope<'c, 'v>,
        name: &str,
        wanted: &Wanted<'c>,
        added: &mut BTreeSet<String>,
    ) -> Option<Edit> {
        if scope
            .table
            .specifiers
            .iter()
            .any(|known| known.name == name)
            || !added.insert(name.to_owned())
        {
            return None;
        }
        self.originals.insert(wanted.fallback);
        let mut clusters = self.existing(&wanted.services);
        // Envoy refuses an empty map.
        clusters.extend(clusters.is_empty().then_some(wanted.fallback));
        let secret = wanted.secret(scope);
        let keys = own_keys(&clusters)
            .chain(self.rescue_keys(scope.table, &wanted.services))
            .map(|(name, cluster)| (specifier::key(&secret, &name), cluster));
        let plugin = specifier::keyed_plugin(name, keys, wanted.fallback);
        Some(Edit::append(
            &scope.table.part,
            "cluster_specifier_plugins",
            plugin,
        ))
    }

    /// The clusters of the versions that Envoy has. A request for another one is better served by the fallback.
    fn existing(&mut self, services: &[&'c Target]) -> Vec<&'c str> {
        let mut found = Vec::new();
        for target in services {
            for cluster in &target.versions {
                let place = format!("cluster `{cluster}`");
                if self.model.may_have(cluster) {
                    found.extend((!found.contains(&cluster.as_str())).then_some(cluster.as_str()));
                } else if !self.changes.list.iter().any(|change| change.place == place) {
                    let sentence = format!(
                        "it serves a version of {} and is missing, so no route can lead to it: add it, or derive it with --canary, and run `ombre init` again",
                        target.name
                    );
                    self.push(Kind::MissingCluster, &place, sentence, Vec::new());
                }
            }
        }
        found
    }

    fn keys(
        &mut self,
        scope: &Scope<'c, 'v>,
        specifier: &Specifier<'v>,
        place: &str,
        wanted: &Wanted<'c>,
    ) {
        let secret = &wanted.secret(scope);
        let clusters = self.existing(&wanted.services);
        let composites = self.rescue_keys(scope.table, &wanted.services);
        for (name, cluster) in own_keys(&clusters).chain(composites.clone()) {
            let value = specifier::key(secret, &name);
            let known = specifier.keys.iter().find(|key| key.value == value);
            let missing = |result| {
                format!("it has no key for `{name}` with the filter's secret, so {result}")
            };
            let (kind, sentence) = match known {
                Some(key) if key.cluster == cluster => continue,
                Some(key) if key.cluster == name => (Kind::Rescue, rescue::unsafe_use(&name)),
                _ if name != cluster => (Kind::Rescue, missing("some reads go to the fallback")),
                _ if rescue::is_own(&name) => {
                    (Kind::Rescue, missing("failed reads are not rescued"))
                }
                _ => (
                    Kind::MissingVersion,
                    missing("that version's requests go to the fallback"),
                ),
            };
            let edit = specifier.set_key(&value, &cluster);
            self.push(kind, place, sentence, vec![edit]);
        }
        let known = Vec::from_iter(
            wanted
                .services
                .iter()
                .flat_map(|target| &target.versions)
                .chain(composites.iter().map(|(name, _)| name)),
        );
        for key in specifier.keys.iter().filter(|_| !clusters.is_empty()) {
            if !known
                .iter()
                .any(|cluster| key.value == specifier::key(secret, cluster))
            {
                let (kind, what) = if key.is_for_rescue() {
                    (Kind::StaleRescue, "rescue")
                } else {
                    (Kind::StaleVersion, "version")
                };
                let sentence = format!(
                    "its key for `{}` matches no {what} of the policy",
                    key.cluster
                );
                self.push(kind, place, sentence, vec![Edit::remove(&key.part)]);
            }
        }
    }

    pub(super) fn specifiers(&mut self, scope: &Scope<'c, 'v>) {
        for specifier in &scope.table.specifiers {
            let place = format!(
                "the cluster specifier `{}` of {}",
                specifier.name, scope.table.place
            );
            let Some(wanted) = self.wanted(specifier) else {
                self.originals.extend(specifier.fallback);
                self.changes.left.push(format!("{place}: no service of the policy has its clusters, so its routes lead to its fallback"));
                continue;
            };
            self.keys(scope, specifier, &place, &wanted);
            let fallback = specifier
                .fallback
                .filter(|cluster| {
                    !self.model.may_have(wanted.fallback)
                        || wanted.api.is_none()
                            && wanted
                                .services
                                .iter()
                                .any(|target| target.spare.as_deref() == Some(cluster))
                })
                .unwrap_or(wanted.fallback);
            self.originals.insert(fallback);
            if specifier.fallback != Some(fallback) {
                let sentence = wrong_fallback(specifier.fallback.as_slice(), fallback);
                self.push(
                    // Only this comparison knows the fallback of a marked route.
                    wanted.api.map_or(Kind::Fallback, |_| Kind::Route),
                    &place,
                    sentence,
                    vec![specifier.set_fallback(fallback)],
                );
            }
        }
    }
}

/// The key of a version names the cluster that it leads to.
fn own_keys(clusters: &[&str]) -> impl Iterator<Item = (String, String)> {
    clusters.iter().map(|&it| (it.to_owned(), it.to_owned()))
}

fn wrong_fallback(clusters: &[&str], stable: &str) -> String {
    let clusters = clusters.join("`, `");
    format!(
        "it falls back to `{clusters}`, and the stable cluster is `{stable}`: requests go there when Envoy has no policy"
    )
}
