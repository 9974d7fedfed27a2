//! The API versions of a bound service, as `ombre init` and `ombre doctor` compare them with Envoy's routes.

use std::collections::{BTreeMap, BTreeSet};

use ombre_plan::version::{RequestedVersion, VersionNumber};
use ombre_plan::vocabulary::VersionSource;
use serde::{Deserialize, Serialize};

use super::{Policy, Service, Version};

/// The API versions and the slots of one service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceApis {
    /// Its name.
    pub service: String,
    /// Its `marks`.
    pub marks: Option<BTreeMap<String, RequestedVersion>>,
    /// One for each API number, the default version's first.
    pub apis: Vec<ApiClusters>,
    /// The API numbers that get 410.
    pub retired: Vec<RequestedVersion>,
    /// Whether it has `migrate`.
    pub migrates: bool,
    /// Whether a request can ask for a version by its path.
    pub reads_path: bool,
    /// The clusters that releases deploy to, each with the service that `ombre release` names.
    pub slots: BTreeMap<String, String>,
}

/// The versions of a service that share an API number.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApiClusters {
    /// That number.
    pub number: VersionNumber,
    /// The cluster of its stable build.
    pub stable: String,
    /// The service whose releases replace that build, if there is one.
    pub released_as: Option<String>,
    /// The API number that it fails over to.
    pub fails_over_to: Option<VersionNumber>,
    /// Whether `deprecated` has it.
    pub is_deprecated: bool,
}

impl ServiceApis {
    /// What serves a request for this version.
    pub fn api(&self, asked: RequestedVersion) -> Option<&ApiClusters> {
        let accepted = self.apis.iter().filter(|it| asked.accepts(it.number));
        accepted.max_by_key(|it| it.number)
    }

    /// Whether a request for this version gets 410.
    pub fn is_retired(&self, asked: RequestedVersion) -> bool {
        self.retired.iter().any(|it| it.covers(asked))
    }

    /// Whether a cluster is the stable one of an API version, or its other slot.
    pub fn is_of_api(&self, cluster: &str, api: &ApiClusters) -> bool {
        let service = self.slots.get(cluster);
        cluster == api.stable || service.is_some() && service == api.released_as.as_ref()
    }
}

impl Policy {
    /// Those of each service with `bind`.
    pub fn apis(&self) -> impl Iterator<Item = ServiceApis> {
        let bound = self.services.iter().filter(|it| !it.bind.is_empty());
        bound.map(|service| ServiceApis {
            service: service.name.clone(),
            marks: service.marks.clone().map(BTreeMap::from_iter),
            apis: service.api_clusters(),
            retired: service.life_cycle.retired.clone(),
            migrates: service.life_cycle.migration.is_some(),
            reads_path: service.reads_path(),
            slots: self.slot_clusters(service),
        })
    }

    /// The clusters that Envoy's routes may give a request of this service: its own, and those of its front and members.
    pub fn related_clusters(&self, service: &str) -> BTreeSet<String> {
        let names = [Some(service), self.front_of(service)];
        let services = names.into_iter().filter_map(|it| self.service(it?));
        let clusters = services.flat_map(|it| {
            let of_versions = it.versions.iter().flat_map(Version::clusters);
            of_versions.chain(&it.bind)
        });
        clusters.cloned().collect()
    }

    fn slot_clusters(&self, front: &Service) -> BTreeMap<String, String> {
        let members = front.members().filter_map(|(_, it)| self.service(&it.name));
        let slots = members.chain([front]).filter_map(|service| {
            let pair = [service.stable()?, service.spare()?];
            Some(pair.map(|slot| (slot.cluster.clone(), service.name.clone())))
        });
        slots.flatten().collect()
    }
}

impl Service {
    /// Whether `detect` can find a version in a path.
    pub(super) fn reads_path(&self) -> bool {
        let mut routes = self.routes.iter();
        self.detect.contains(&VersionSource::Path)
            && routes.any(|it| it.template.position("version").is_some())
    }

    fn api_clusters(&self) -> Vec<ApiClusters> {
        let mut apis = Vec::<ApiClusters>::new();
        let default = self.version(self.default);
        for version in default.into_iter().chain(&self.versions) {
            if let Some(api) = self.api_of(version)
                && apis.iter().all(|known| known.number != api.number)
            {
                apis.push(api);
            }
        }
        apis
    }

    fn api_of(&self, version: &Version) -> Option<ApiClusters> {
        let is_default = self.version(self.default)?.name == version.name;
        let member = version.member.as_ref().map(|it| &it.name);
        let target = version
            .degrade_to
            .and(self.version(self.target_of(version)));
        let mut deprecated = self.life_cycle.deprecated.iter();
        Some(ApiClusters {
            number: version.api?,
            stable: version.cluster.clone(),
            released_as: member.or(is_default.then_some(&self.name)).cloned(),
            fails_over_to: target.and_then(|it| it.api),
            is_deprecated: deprecated.any(|it| version.has_number(it.number)),
        })
    }
}
