//! `degrade_to`: the version that another one fails over to.

use ombre_plan::version::RequestedVersion;

use super::version::DegradeTo;
use super::{Service, Version};
use crate::raw::RawService;
use crate::report::Field;

const STABLE: &str = "stable";

/// Gives each version the target that it names. `at` is the list of versions.
pub(super) fn validate(at: &Field<'_>, raw: &RawService, service: &mut Service) {
    for (number, (at, written)) in (0..=u8::MAX).zip(at.items(&raw.versions)) {
        let named = written.degrade_to.as_deref().filter(|it| *it != STABLE);
        let target = named.and_then(|it| at.key("degrade_to").take(find(it, number, raw, service)));
        if let Some((version, target)) = service.versions.get_mut(usize::from(number)).zip(target) {
            version.degrade_to = Some(target);
        }
    }
    check(at, raw, service);
}

/// The target with this name or API number, for the version with the number `own`.
fn find(name: &str, own: u8, raw: &RawService, service: &Service) -> Result<DegradeTo, String> {
    let mut slots = raw.rollout.iter().flat_map(|it| &it.slots).flatten();
    if slots.any(|slot| slot == name) {
        return Err(format!(
            "names a slot, whose role changes with every release: write `{STABLE}`"
        ));
    }
    let candidate = service.rollout.as_ref().map(|rollout| rollout.candidate);
    let numbered = || (0..=u8::MAX).zip(&service.versions);
    let asked = RequestedVersion::parse_short(name.as_bytes());
    let with_api = numbered().filter(|(_, it)| asked.is_some_and(|asked| it.has_number(asked)));
    let found = numbered().find(|(_, it)| it.name == name);
    let found = found.or_else(|| with_api.min_by_key(|(number, _)| *number != service.default));
    let Some((number, target)) = found else {
        let others = numbered()
            .filter(|(it, _)| ![own, service.default].contains(it) && Some(*it) != candidate);
        let others = String::from_iter(others.map(|(_, it)| format!(" or `{}`", it.name)));
        return Err(format!(
            "`{name}` is not a version of this service: write `{STABLE}`{others}"
        ));
    };
    let problem = if number == service.default {
        return Ok(DegradeTo::Stable);
    } else if number == own {
        "is this version itself"
    } else if Some(number) == candidate {
        "is the rollout's candidate, which may be rolled back"
    } else if Some(own) == candidate {
        "cannot take over from the rollout's candidate, which is rolled back instead"
    } else if service
        .version(own)
        .is_some_and(|it| it.cluster == target.cluster)
    {
        "has the same cluster as this version"
    } else {
        return Ok(DegradeTo::Version(number));
    };
    Err(format!(
        "`{name}` {problem}: write `{STABLE}`, or name another version"
    ))
}

/// Checks that another version can take over from each one with `degrade_to`.
fn check(at: &Field<'_>, raw: &RawService, service: &Service) {
    let has_slots = raw.rollout.as_ref().is_some_and(|it| it.slots.is_some());
    let candidate = service.rollout.as_ref().map(|rollout| rollout.candidate);
    let fallback = service.degrade.as_ref().and_then(|it| it.fallback);
    let has_sync_log = raw.degrade.as_ref().is_some_and(|it| it.sync_log.is_some());
    // During validation, the two slots are the default version and the candidate.
    let stable = [
        Some(service.default),
        fallback,
        candidate.filter(|_| has_slots),
    ];
    let stable_clusters = stable.map(|number| Some(&service.version(number?)?.cluster));
    for (number, (at, version)) in (0..=u8::MAX).zip(at.items(&service.versions)) {
        if version.degrade_to.is_none() {
            continue;
        }
        let at = at.key("degrade_to");
        let Version { name, cluster, .. } = version;
        if has_slots && stable.contains(&Some(number)) {
            at.error("cannot be used in a slot, whose failing builds are rolled back: remove it");
        } else if number == service.default {
            at.error(
                "cannot be used on the default version, which has no version to fail over to: remove it",
            );
        } else if Some(number) == fallback {
            at.error("cannot be used on `degrade.fallback`, which has no version to fail over to: remove it");
        } else if service.degrade.is_none() {
            at.error(format!("needs `degrade`, without which nothing judges `{name}`: add `degrade: {{}}` to the service"));
        } else if stable_clusters.contains(&Some(cluster)) {
            at.error(format!("needs another cluster than `{cluster}`, which the stable version or a slot has too: give `{name}` its own cluster, or remove this field"));
        } else if has_sync_log && Some(number) != candidate {
            at.error(format!("with `degrade.sync_log`, it is allowed only on the rollout's `candidate`, whose rollback applies the log: write `rollout: {{ candidate: {name}, weight: 0 }}`, or remove this field"));
        }
    }
}
