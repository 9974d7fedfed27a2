//! The versions of a service.

use std::collections::BTreeMap;

use ombre_plan::version::{RequestedVersion, VersionNumber};

use super::members::Member;
use super::names::{Unique, check_cluster, check_header_text, check_name};
use super::rewrite::{PathPart, rewrite};
use super::route::Route;
use crate::raw::{OnNoHosts, RawService, RawVersion};
use crate::report::{Field, Place};

/// The limit for a version's metadata, without the names of the headers: they are part of every request.
pub(crate) const MAX_METADATA_BYTES: usize = 512;
/// Versions are numbered by one byte.
const MAX_VERSIONS: usize = 64;

/// A validated version.
#[derive(Clone, Debug)]
pub(crate) struct Version {
    pub(crate) name: String,
    /// The number by which requests ask for it.
    pub(crate) api: Option<VersionNumber>,
    /// What upstreams get as the version: its name, or the number in full if the name is one.
    pub(crate) label: String,
    pub(crate) on_no_hosts: OnNoHosts,
    /// Which version takes over while this one fails. Never set on a slot, the default version or the fallback.
    pub(crate) degrade_to: Option<DegradeTo>,
    pub(crate) member: Option<Member>,
    /// For a member, that of its stable slot.
    pub(crate) cluster: String,
    pub(crate) cluster_place: Place,
    pub(crate) stage: Option<String>,
    pub(crate) build_id: Option<String>,
    pub(crate) rewrite: Option<Vec<PathPart>>,
}

/// The version that a failing one fails over to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DegradeTo {
    /// The default version, in whichever slot is stable.
    Stable,
    /// The number of another one.
    Version(u8),
}

impl Version {
    pub(crate) fn has_number(&self, number: RequestedVersion) -> bool {
        self.api.is_some_and(|own| number.accepts(own))
    }

    /// The clusters that may serve it.
    pub(crate) fn clusters(&self) -> &[String] {
        let own = std::slice::from_ref(&self.cluster);
        self.member.as_ref().map_or(own, |it| &it.clusters)
    }
}

pub(crate) fn versions(at: &Field<'_>, raw: &[RawVersion], routes: &[Route]) -> Vec<Version> {
    if raw.is_empty() {
        at.error("is empty: a service has at least one version");
    } else if raw.len() > MAX_VERSIONS {
        at.error(format!(
            "has {} versions: at most {MAX_VERSIONS}",
            raw.len()
        ));
    }
    let (mut names, mut spellings) = (Unique::default(), BTreeMap::new());
    let versions = at.items(raw).map(|(at, raw)| {
        let name_at = at.key("name");
        let (api, label) = match (raw.api.as_deref(), VersionNumber::parse(&raw.name)) {
            (None, Ok(number)) => (Some(number), number.to_string()),
            (None | Some("none"), _) => (None, raw.name.clone()),
            (Some(api), _) => (
                at.key("api").take(VersionNumber::parse(api)),
                raw.name.clone(),
            ),
        };
        check_name(&name_at, &raw.name);
        // By the label first, because `v2` and `v2.0` are the same version.
        if !names.0.contains_key(&label) {
            check_spelling(&name_at, &raw.name, &mut spellings);
        }
        names.check(&name_at, &label);
        let cluster_at = at.key(if raw.member.is_some() {
            "member"
        } else {
            "cluster"
        });
        match (&raw.cluster, &raw.member) {
            (None, None) => at.error("needs a `cluster`, or a `member` that has its builds"),
            (Some(cluster), None) => check_cluster(&cluster_at, cluster),
            // The member checks its own.
            (_, Some(_)) => {}
        }
        let mut size = label.len();
        for (key, text) in [("stage", &raw.stage), ("build_id", &raw.build_id)] {
            if let Some(text) = text {
                check_header_text(&at.key(key), text);
                size += text.len();
            }
        }
        if size > MAX_METADATA_BYTES {
            at.warning(format!(
                "the metadata takes {size} bytes: only {MAX_METADATA_BYTES} are sent"
            ));
        }
        let paths = routes.iter();
        let paths = paths.map(|route| (&route.template, route.name.as_str()));
        Version {
            name: raw.name.clone(),
            api,
            label,
            on_no_hosts: raw.on_no_hosts,
            degrade_to: raw.degrade_to.as_ref().map(|_| DegradeTo::Stable),
            member: raw.member.as_deref().map(Member::named),
            cluster: raw.cluster.clone().unwrap_or_default(),
            cluster_place: cluster_at.place,
            stage: raw.stage.clone(),
            build_id: raw.build_id.clone(),
            rewrite: rewrite(&at.key("rewrite"), raw.rewrite.as_deref(), paths),
        }
    });
    versions.collect()
}

/// Checks that no other version has this name in Envoy's statistics, where a dot is `_`.
fn check_spelling(at: &Field<'_>, name: &str, known: &mut BTreeMap<String, String>) {
    if let Some(other) = known.insert(name.replace('.', "_"), name.to_owned()) {
        at.error(format!(
            "`{name}` is already the name of a version (`{other}`; in Envoy's statistics `.` is `_`): rename one"
        ));
    }
}

/// Checks that the versions with `on_no_hosts: default` may fall back.
pub(crate) fn check_lanes(at: &Field<'_>, service: &RawService) {
    let judged = service.degrade.as_ref().and(service.rollout.as_ref());
    let is_default_kept = service
        .rules
        .iter()
        .any(|it| it.never.as_ref() == Some(&service.default));
    let lanes = at
        .items(&service.versions)
        .filter(|(_, it)| it.on_no_hosts == OnNoHosts::Default);
    for (at, RawVersion { name, .. }) in lanes {
        let at = at.key("on_no_hosts");
        if *name == service.default {
            at.error("has no effect on the default version: remove it");
        } else if judged.is_some_and(|rollout| rollout.candidate == *name) {
            at.error("would move the candidate's users without a rollback: remove it, and let `degrade` decide");
        } else if is_default_kept {
            at.error("could send an audience to the default version, which a rule keeps it from: remove one of the two");
        }
    }
}

/// The number of the version with this name.
pub(crate) fn find_version(at: &Field<'_>, versions: &[RawVersion], name: &str) -> Option<u8> {
    let mut names = versions.iter().map(|version| &version.name);
    let Some(number) = names.position(|known| known == name) else {
        unknown_version(at, name, versions.iter().map(|version| &version.name));
        return None;
    };
    u8::try_from(number).ok()
}

/// Reports that a service has only the versions `known`.
pub(crate) fn unknown_version<'v>(
    at: &Field<'_>,
    name: &str,
    known: impl Iterator<Item = &'v String>,
) {
    let known: Vec<_> = known.map(|name| format!("`{name}`")).collect();
    let known = known.join(", ");
    at.error(format!(
        "`{name}` is not a version of this service: it has {known}"
    ));
}
