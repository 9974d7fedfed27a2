//! `member`: a version whose builds, slots and pipeline are those of another service. The service that names it is its
//! *front*.
//!
//! For the front, a member is an ordinary version with the cluster and the build of the member's stable slot. So
//! overrides, failovers and earlier filters need to know nothing of members.

use std::collections::{BTreeSet, HashMap};

use ombre_plan::life_cycle::MemberFailover;
use ombre_plan::outcomes::build_tag;
use ombre_plan::protection::RescuePair;
use ombre_plan::vocabulary::Caching;
use ombre_release::health::{Episode, VersionRecord};

use super::{HealthRecords, Policy, Service, Version};
use crate::raw::{OnNoHosts, RawHeaders, RawMint, RawService, RawVersion};
use crate::report::{Field, Report};

/// What a front needs to know of a member. [`link`] fills it in when all files are read.
#[derive(Clone, Debug, Default)]
pub(crate) struct Member {
    pub(crate) name: String,
    /// Those of all its versions.
    pub(crate) clusters: Vec<String>,
    pub(crate) rescues: Vec<RescuePair>,
    pub(crate) colors: BTreeSet<String>,
    pub(crate) excludes_units: bool,
    /// Whether Envoy's routes to its clusters skip the front.
    pub(crate) is_bound: bool,
    /// The name of its stable version.
    pub(crate) stable: String,
    /// The name and the build of its candidate, during a release.
    pub(crate) candidate: Option<(String, Option<String>)>,
}

/// Completes the services of one document before each is validated by itself: a front's version gets its member's
/// cluster, and the member what it inherits. `at` is the list.
pub(crate) fn prepare(at: &Field<'_>, services: &mut [RawService]) {
    let named = services.iter().enumerate().flat_map(|(front, service)| {
        let versions = service.versions.iter().enumerate();
        versions.filter_map(move |(version, it)| Some((front, version, it.member.clone()?)))
    });
    let positions = services.iter().enumerate();
    let positions: HashMap<_, _> = positions.map(|(at, it)| (it.name.clone(), at)).collect();
    for (front, version, name) in Vec::from_iter(named) {
        let version_at = at.item(front).key("versions").item(version);
        let Some(&member) = positions.get(&name) else {
            version_at.key("member").error(format!(
                "`{name}` is not a service of this document: add it to `services`, or correct the name"
            ));
            continue;
        };
        match services.get_disjoint_mut([front, member]) {
            Ok([front, own]) => join(&version_at, front, version, (&at.item(member), own)),
            Err(_) => version_at
                .key("member")
                .error("is this service itself: name another one"),
        }
    }
}

fn join(
    at: &Field<'_>,
    front: &mut RawService,
    version: usize,
    (member_at, member): (&Field<'_>, &mut RawService),
) {
    let name = &member.name;
    if let Some(other) = &member.front {
        return at.key("member").error(format!(
            "`{name}` is a member of `{other}` already, and has one front: give this version a service of its own"
        ));
    }
    if member.versions.iter().any(|it| it.member.is_some()) {
        return at.key("member").error(format!(
            "`{name}` has members itself, and there are only two levels: list them in `{}` instead",
            front.name
        ));
    }
    check_member(member_at, member, front);
    member.front = Some(front.name.clone());
    if member.unit.is_empty() {
        member.unit.clone_from(&front.unit);
    }
    member.mint.clone_from(&front.mint);
    member.caching = front.caching;
    if member.headers == RawHeaders::default() {
        member.headers.clone_from(&front.headers);
    }
    if member.color_sources.is_none() {
        member.color_sources.clone_from(&front.color_sources);
    }
    if member.bind.is_none() {
        member.detect.get_or_insert_default();
    }
    if let Some(written) = front.versions.get(version) {
        member.fails_over = written.degrade_to.is_some();
        check_version(at, written, front, member);
    }
    let default = member.versions.iter().find(|it| it.name == member.default);
    if let Some(written) = front.versions.get_mut(version) {
        written.cluster = default.and_then(|it| it.cluster.clone());
    }
}

/// `at` is the front's version.
fn check_version(at: &Field<'_>, version: &RawVersion, front: &RawService, member: &RawService) {
    let name = &member.name;
    for (key, is_set) in [
        ("cluster", version.cluster.is_some()),
        ("build_id", version.build_id.is_some()),
        ("stage", version.stage.is_some()),
        ("on_no_hosts", version.on_no_hosts == OnNoHosts::Default),
    ] {
        if is_set {
            at.key(key).error(format!(
                "cannot be used with `member`: set it on the versions of `{name}`"
            ));
        }
    }
    let is_default = front.default == version.name;
    let fallback = front.degrade.as_ref().and_then(|it| it.fallback.as_ref());
    let is_released = front.rollout.as_ref().is_some_and(|rollout| {
        let mut released = rollout
            .slots
            .iter()
            .flatten()
            .chain([&rollout.candidate])
            .chain(fallback);
        released.any(|it| *it == version.name) || is_default && rollout.slots.is_none()
    });
    if is_released {
        at.key("member").error(format!(
            "cannot take part in the `rollout` of `{}`: release its builds with `ombre release {name}`, and move users to it with `migrate`",
            front.name
        ));
    }
    if is_default && member.bind.is_some() {
        at.key("member").error(format!(
            "is the default, so the routes of `{}` fall back to its cluster: remove `bind` from `{name}`",
            front.name
        ));
    }
    let mut targets = front.versions.iter().map(|it| it.degrade_to.as_ref());
    let need = format!("needs the health of `{name}`: add `degrade: {{}}` to that service");
    if member.degrade.is_none() && version.degrade_to.is_some() {
        at.key("degrade_to").error(need);
    } else if member.degrade.is_none() && targets.any(|it| it == Some(&version.name)) {
        at.key("member").error(format!("a failover to it {need}"));
    }
}

/// Refuses what only the front can do.
fn check_member(at: &Field<'_>, member: &RawService, front: &RawService) {
    for (key, is_set) in [
        ("behind", !member.behind.is_empty()),
        ("assign_colors", !member.assign_colors.is_empty()),
        ("experiment", member.experiment.is_some()),
        ("experiments", !member.experiments.is_empty()),
        ("marks", member.marks.is_some()),
        ("migrate", member.migrate.is_some()),
        ("deprecated", !member.deprecated.is_empty()),
        ("retired", !member.retired.is_empty()),
        ("rewrite_version", member.rewrite_version),
        (
            "caching",
            member.caching != Caching::default() && member.caching != front.caching,
        ),
        (
            "mint",
            member.mint != RawMint::default() && member.mint != front.mint,
        ),
    ] {
        if is_set {
            at.key(key).error(format!(
                "cannot be used in a member: move it to its front `{}`",
                front.name
            ));
        }
    }
    if member.headers != RawHeaders::default() && member.headers.send != front.headers.send {
        at.key("headers").key("send").error(format!(
            "differs from that of its front `{}`: use the same in both",
            front.name
        ));
    }
    let routes = at.key("routes");
    let versions = at.key("versions");
    let routes = routes
        .items(&member.routes)
        .map(|(at, it)| (at, &it.rewrite));
    let versions = versions
        .items(&member.versions)
        .map(|(at, it)| (at, &it.rewrite));
    for (at, _) in routes
        .chain(versions)
        .filter(|(_, rewrite)| rewrite.is_some())
    {
        at.key("rewrite").error(format!(
            "cannot be used in a member: rewrite the path in its front `{}`",
            front.name
        ));
    }
}

/// Tells each front what its members are, and lets `behind` name a member in place of its front.
pub(crate) fn link(report: &Report, services: &mut [Service]) {
    let members = services
        .iter()
        .filter_map(|it| Some((it.name.clone(), (it.front.clone()?, Member::of(it)))));
    let members: HashMap<_, _> = members.collect();
    if members.is_empty() {
        return;
    }
    for service in services {
        for member in service
            .versions
            .iter_mut()
            .filter_map(|it| it.member.as_mut())
        {
            if let Some((_, linked)) = members.get(&member.name) {
                member.clone_from(linked);
            }
        }
        for caller in &mut service.chain.behind {
            if let Some((front, _)) = members.get(caller) {
                caller.clone_from(front);
            }
        }
        let mut seen = BTreeSet::new();
        service.chain.behind.retain(|it| seen.insert(it.clone()));
        check_clusters(report, service);
    }
}

/// A slot of one API version must not serve another.
fn check_clusters(report: &Report, front: &Service) {
    for (version, member) in front.members() {
        let others = front.versions.iter().filter(|it| it.name != version.name);
        let mut taken = others.flat_map(Version::clusters);
        if let Some(cluster) = taken.find(|it| member.clusters.contains(it)) {
            report.at(version.cluster_place.clone()).error(format!(
                "`{}` has the cluster `{cluster}`, which serves another version of `{}` too: give each its own",
                member.name, front.name
            ));
        }
    }
}

impl Member {
    pub(super) fn named(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            ..Self::default()
        }
    }

    /// What the record of its version at the front means for it.
    pub(crate) fn failover(&self, record: &VersionRecord) -> MemberFailover {
        let candidate = self.candidate.as_ref();
        MemberFailover {
            is_down: record.episode().is_some_and(Episode::is_down),
            moves_candidate: candidate
                .is_some_and(|(_, build)| record.moves_candidate(build_tag(build.as_deref()))),
        }
    }

    fn of(service: &Service) -> Self {
        let stable = service.version(service.default);
        Self {
            name: service.name.clone(),
            clusters: service
                .versions
                .iter()
                .map(|it| it.cluster.clone())
                .collect(),
            rescues: service.rescue_pairs(),
            colors: service
                .colors
                .iter()
                .map(|(color, _)| color.clone())
                .collect(),
            excludes_units: service.excludes_units(),
            is_bound: !service.bind.is_empty(),
            stable: stable.map(|it| it.name.clone()).unwrap_or_default(),
            candidate: service
                .candidate()
                .map(|it| (it.name.clone(), it.build_id.clone())),
        }
    }
}

impl Service {
    /// Its versions that are members.
    pub(crate) fn members(&self) -> impl Iterator<Item = (&Version, &Member)> {
        let versions = self.versions.iter();
        versions.filter_map(|version| Some((version, version.member.as_ref()?)))
    }
}

impl Policy {
    /// The service that has the slots of this one's default version: its member, or else itself.
    #[must_use]
    pub fn default_slots_of<'p>(&'p self, service: &'p str) -> &'p str {
        let default = self.service(service).and_then(|it| it.version(it.default));
        let member = default.and_then(|it| it.member.as_ref());
        member.map_or(service, |it| &it.name)
    }

    /// The service of which this one is a member.
    pub fn front_of(&self, service: &str) -> Option<&str> {
        self.service(service)?.front.as_deref()
    }

    /// The failover of a member at its front, while there is one.
    pub fn front_failover(
        &self,
        service: &str,
        records: &HealthRecords,
    ) -> Option<(Episode, MemberFailover)> {
        let front = self.service(self.front_of(service)?)?;
        let (version, member) = front.members().find(|(_, it)| it.name == service)?;
        let record = front.record(version, records)?;
        Some((*record.episode()?, member.failover(record)))
    }

    /// Gives each front's version the stable slot of its member. Call it once the slots are assigned.
    pub(super) fn follow_members(&mut self) {
        let members = self.services.iter().filter(|it| it.front.is_some());
        let members = members.filter_map(|it| {
            Some((
                it.name.clone(),
                (Member::of(it), it.version(it.default)?.clone()),
            ))
        });
        let members: HashMap<_, _> = members.collect();
        for version in self.services.iter_mut().flat_map(|it| &mut it.versions) {
            let known = version.member.as_ref().and_then(|it| members.get(&it.name));
            if let Some((member, stable)) = known {
                version.member = Some(member.clone());
                version.cluster.clone_from(&stable.cluster);
                version.build_id.clone_from(&stable.build_id);
            }
        }
    }
}
