//! Gives the services that a command line names a policy, or adds them to the existing one.

use ombre_language::load::SourceFile;
use ombre_plan::protection::RescuePair;
use serde_json::Map;

use super::existing::Existing;
use crate::api_version::{ApiVersion, other_api};
use crate::canary;
use crate::changes::adoptable;
use crate::configuration::Configuration;
use crate::document::{Part, parse};
use crate::edits::Edit;
use crate::flags::{FlagError, Flags};
use crate::model::Model;
use crate::policy::{FirstPolicy, Home, services_of, with_services};
use crate::rescue_safety::default_obstacle;
use crate::services::{Discovery, Service};

/// `--canary`, `--api-version`, `--service` and `--versions`. Without the first three, a first policy gets all services.
pub struct Selection<'s> {
    model: Model<'s>,
    homes: Vec<&'s str>,
    /// They only select their services here. [`crate::api_version`] adds them to the policy.
    /// The clusters of adopted versions with a `--canary`, which may name the cluster or the version.
    members: Vec<&'s str>,
    api_versions: Vec<ApiVersion<'s>>,
    services: Vec<&'s str>,
    versions: Vec<Vec<String>>,
}

impl<'s> Selection<'s> {
    /// The configuration has the canaries' clusters already.
    pub fn new(
        configuration: &'s Configuration,
        flags: &'s Flags,
        services: &'s [String],
        versions: &[String],
    ) -> Self {
        let clusters = |list: &String| list.split(',').map(|name| name.trim().to_owned()).collect();
        let mut homes = Vec::from_iter(flags.homes());
        homes.sort_unstable();
        homes.dedup();
        let api_versions = ApiVersion::all(flags).unwrap_or_default();
        let members = Vec::from_iter(api_versions.iter().filter_map(|version| {
            let cluster = version.adopted()?;
            (homes.contains(&cluster) || !version.canary_hosts.is_empty()).then_some(cluster)
        }));
        homes.retain(|home| !members.contains(home));
        let mut model = Model::of(configuration);
        let added = api_versions.iter().filter(|it| it.adopted().is_none());
        for name in added.flat_map(ApiVersion::added_clusters) {
            model.clusters.remove(name.as_str());
        }
        Self {
            model,
            homes,
            members,
            api_versions,
            services: services.iter().map(String::as_str).collect(),
            versions: versions.iter().map(clusters).collect(),
        }
    }

    /// The text of a first policy. `notes` get the clusters that may be further versions.
    ///
    /// # Errors
    /// When a name is unknown, or no route to it can be adopted.
    pub fn first_policy(&self, notes: &mut Vec<String>) -> Result<String, FlagError> {
        let mut given = self.versions.clone();
        for home in &self.homes {
            if !adoptable(&self.model).any(|route| route.action.split().keys().eq([home])) {
                return Err(canary::error(
                    home,
                    "no route that ombre can adopt leads only to this cluster: without the flag, `ombre init` adopts weighted routes and explains the others",
                ));
            }
            given.push(vec![(*home).to_owned(), canary::name_of(home)]);
        }
        self.check_adopted()?;
        let adopted = Vec::from_iter(self.api_versions.iter().filter_map(ApiVersion::adopted));
        let is_given =
            |given: &[Vec<String>], cluster: &str| given.iter().flatten().any(|it| it == cluster);
        for version in self.api_versions.iter().filter(|it| it.adopted().is_some()) {
            // Other clusters of its weighted routes would get API numbers, and so lose their share to the marks.
            if !is_given(&given, version.home) {
                self.check_routed(version, version.home)?;
                given.push(vec![version.home.to_owned()]);
            }
        }
        let canaries = Vec::from_iter(self.members.iter().copied().map(canary::name_of));
        let reserved = adopted
            .into_iter()
            .chain(canaries.iter().map(String::as_str));
        let reserved = Vec::from_iter(reserved.filter(|it| !is_given(&given, it)));
        let mut found = Discovery::without(&self.model, &given, &reserved)
            .map_err(|error| FlagError::new("cannot write a policy", error))?;
        let has = |service: &Service<'_>, name: &str| {
            service.name == name || service.versions().any(|it| it.cluster == name)
        };
        if let Some(name) = self
            .services
            .iter()
            .find(|name| !found.services.iter().any(|it| has(it, name)))
        {
            let known =
                Vec::from_iter(found.services.iter().map(|it| it.name.as_str())).join("`, `");
            return Err(FlagError::new(
                format!("--service {name}"),
                format!(
                    "no route that ombre can adopt leads to such a service or cluster: name one of `{known}`"
                ),
            ));
        }
        for version in &self.api_versions {
            let Some(service) = found
                .services
                .iter_mut()
                .find(|it| it.versions().any(|it| it.cluster == version.home))
            else {
                return Err(version.error("no route that ombre can adopt leads to this cluster: name the one that serves the API today"));
            };
            if let Some(major) = version.home_number.and_then(|it| it.major.try_into().ok()) {
                service.stable.number = major;
            }
            // The specifiers of an earlier output list its cluster.
            service
                .others
                .retain(|it| version.added_clusters().iter().all(|own| own != it.cluster));
        }
        let versioned = Vec::from_iter(self.api_versions.iter().map(|it| it.home));
        if self.is_empty() {
            notes.extend(found.notes(&self.model));
        } else {
            let named = given
                .iter()
                .flatten()
                .map(String::as_str)
                .chain(self.services.iter().chain(&versioned).copied());
            found
                .services
                .retain(|service| named.clone().any(|name| has(service, name)));
        }
        let homes = Vec::from_iter(self.homes.iter().map(|home| self.home(home, notes)));
        FirstPolicy::text(&self.model, &found.services, &homes, &versioned).map_err(|problems| {
            FlagError::new(
                "these routes exceed what one policy can have, so choose some with --service",
                problems,
            )
        })
    }

    /// A note for each `--canary` whose cluster has a service already. An Envoy that is new to the policy may belong to
    /// another environment, whose cluster only has the same name.
    pub fn shared_services(&self, existing: &Existing<'_>) -> Vec<String> {
        let services = existing.services();
        let notes = self.homes.iter().chain(&self.members).filter_map(|home| {
            let service = services.iter().find(|it| version(it, home).is_some())?;
            Some(format!(
                "the policy has `{home}` already, so every release of {} moves this Envoy's users too. If this Envoy belongs to another environment, such as staging, give it its own controller and policy, or rename its cluster",
                service.text("name")?
            ))
        });
        notes.collect()
    }

    /// The policy files that gain a service or a canary.
    ///
    /// # Errors
    /// As [`Self::first_policy`], and when a service is released in another way.
    pub fn extend(
        mut self,
        existing: &Existing<'_>,
        notes: &mut Vec<String>,
    ) -> Result<Vec<SourceFile>, FlagError> {
        let services = existing.services();
        let owner = |cluster: &str| {
            services
                .iter()
                .find(|it| it.texts("bind").contains(&cluster) || version(it, cluster).is_some())
        };
        if self
            .versions
            .drain(..)
            .flatten()
            .any(|cluster| owner(&cluster).is_none())
        {
            return Err(FlagError::new(
                "--versions",
                "it only applies to a new policy: add the clusters to `versions` in the existing one instead",
            ));
        }
        self.check_adopted()?;
        let mut edits = Vec::new();
        for home in self.homes.iter().chain(&self.members) {
            let is_own = |it: &&Part<'_>| self.homes.contains(home) || version(it, home).is_some();
            if let Some(service) = owner(home).filter(is_own)
                && owner(&canary::name_of(home)).is_none()
                && other_api(service, home).is_none()
            {
                let slot = version(service, home).unwrap_or_default();
                notes.push(format!(
                    "`{home}` keeps its version's name, so OMBRE_SLOT is `{slot}` or `canary`"
                ));
                edits.extend(add_canary(service, &self.home(home, notes))?);
            }
        }
        self.homes.retain(|home| owner(home).is_none());
        self.api_versions.retain(|it| owner(it.home).is_none());
        self.services.retain(|name| {
            owner(name).is_none() && services.iter().all(|it| it.text("name") != Some(name))
        });
        let mut files = existing.edited(&edits);
        if let Some(last) = existing.last_file()
            && !self.is_empty()
        {
            let edited = files.pop_if(|it| it.name == last.name);
            let mut file = edited.unwrap_or_else(|| last.clone());
            let value = parse(&file.text).unwrap_or_default();
            file.text = with_services(&file.text, &value, services_of(&self.first_policy(notes)?));
            files.push(file);
        }
        Ok(files)
    }

    fn check_adopted(&self) -> Result<(), FlagError> {
        let mut versions = self.api_versions.iter();
        versions.try_for_each(|it| {
            it.adopted()
                .map_or(Ok(()), |own| self.check_routed(it, own))
        })
    }

    fn check_routed(&self, version: &ApiVersion<'_>, cluster: &str) -> Result<(), FlagError> {
        let mut specifiers = self.model.tables.iter().flat_map(|it| &it.specifiers);
        let is_routed = adoptable(&self.model)
            .any(|it| it.action.split().into_keys().eq([cluster]))
            || specifiers.any(|it| it.fallback == Some(cluster));
        is_routed.then_some(()).ok_or_else(|| version.error(format!(
            "no route that ombre can adopt leads only to `{cluster}`: add one, or omit the flag, so that `ombre init` makes weighted routes a rollout and explains the others"
        )))
    }

    fn home(&self, cluster: &'s str, notes: &mut Vec<String>) -> Home<'s> {
        let pair = RescuePair {
            candidate: canary::name_of(cluster),
            stable: cluster.to_owned(),
        };
        // A member gets rescue if its front has it.
        let beside = self.api_versions.iter().filter(|it| it.home == cluster);
        let mut beside = beside
            .filter_map(ApiVersion::adopted)
            .map(|own| RescuePair {
                candidate: own.to_owned(),
                stable: own.to_owned(),
            });
        let obstacle = default_obstacle(&self.model, &pair)
            .or_else(|| beside.find_map(|pair| default_obstacle(&self.model, &pair)));
        notes.extend(
            obstacle
                .iter()
                .map(|reason| format!("rescue is off for `{cluster}`, because {reason}. Cacheable pages that are open when a release starts may miss their hashed files")),
        );
        if obstacle.is_none() && self.model.has_transcoder() {
            notes.push(format!(
                "rescue is on for `{cluster}`, but skips the reads that the gRPC-JSON transcoder turns into gRPC calls, unless their route in the policy has `writes: never`"
            ));
        }
        Home { cluster, obstacle }
    }

    const fn is_empty(&self) -> bool {
        self.homes.is_empty() && self.api_versions.is_empty() && self.services.is_empty()
    }
}

/// The name of the version that a cluster serves.
fn version<'v>(service: &Part<'v>, cluster: &str) -> Option<&'v str> {
    let versions = service.items("versions");
    versions
        .iter()
        .find(|it| it.text("cluster") == Some(cluster))?
        .text("name")
}

fn add_canary(service: &Part<'_>, prepared: &Home<'_>) -> Result<Vec<Edit>, FlagError> {
    let home = prepared.cluster;
    let default = service.text("default").unwrap_or_default();
    if service.has("rollout") || version(service, home) != Some(default) {
        return Err(canary::error(
            home,
            "its service has a `rollout` or another `default`: finish that release, make this cluster the `default`, and remove the `rollout`",
        ));
    }
    let mut canary = Map::new();
    canary.insert("name".to_owned(), "canary".into());
    canary.insert("cluster".to_owned(), canary::name_of(home).into());
    // Both slots must have the same API number.
    let versions = service.items("versions");
    let stable = versions.iter().find(|it| it.text("name") == Some(default));
    let api = stable.and_then(|it| it.get("api"));
    canary.extend(api.map(|api| ("api".to_owned(), api.value.clone())));
    let keys = parse(&prepared.slots(default)).unwrap_or_default();
    let missing = Part::root(&keys)
        .fields()
        .filter(|(key, _)| !service.has(key));
    let edits = missing.map(|(key, value)| Edit::set(service, &[key], value.clone()));
    Ok(edits
        .chain([Edit::append(service, "versions", canary.into())])
        .collect())
}
