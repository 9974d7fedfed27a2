//! Which part of a service's users each version gets, and what decides that. Users who ask for a version, have a color
//! or meet a rule are left out, and everybody counts as a member of the audiences that limit a rollout or an experiment.

use ombre_plan::share::Share;
use ombre_plan::switches::ROUTE_VERSION;
use ombre_plan::version::RequestedVersion;

use super::{Decisions, ServiceDecisions};
use crate::policy::{HealthRecords, Policy, Service};

/// The part of the users that one version gets.
#[derive(Clone, Debug, PartialEq)]
pub struct VersionTraffic {
    /// The version.
    pub version: String,
    /// The part of the users.
    pub share: Share,
    /// What gives it to the version: `default`, `rollout`, `override` or an experiment.
    pub by: Vec<String>,
}

/// A part of the users, as a fraction.
struct Part<'s> {
    version: &'s str,
    fraction: f64,
    by: String,
}

impl Policy {
    /// The traffic of each service under these decisions: every version that gets some, and the candidate.
    pub fn traffic<'p>(
        &'p self,
        decisions: &'p Decisions,
        health: &'p HealthRecords,
    ) -> impl Iterator<Item = (&'p str, Vec<VersionTraffic>)> {
        self.switched_traffic(decisions, health, None)
    }

    /// Whether a value of `ROUTE_VERSION` names a version of any service.
    pub fn has_route_version(&self, value: &str) -> bool {
        self.services.iter().any(|it| switched(it, value).is_some())
    }

    /// [`Self::traffic`] at an Envoy with this value of `ROUTE_VERSION`.
    pub fn switched_traffic<'p>(
        &'p self,
        decisions: &'p Decisions,
        health: &'p HealthRecords,
        route_version: Option<&'p str>,
    ) -> impl Iterator<Item = (&'p str, Vec<VersionTraffic>)> {
        self.services.iter().map(move |service| {
            let decisions = decisions.services.get(&service.name);
            let traffic = of_service(
                service,
                &decisions.cloned().unwrap_or_default(),
                health,
                route_version,
            );
            (service.name.as_str(), traffic)
        })
    }
}

/// The version that the filter selects by `ROUTE_VERSION`. That is never the idle slot.
fn switched<'s>(service: &'s Service, value: &str) -> Option<&'s str> {
    let named = service.versions.iter().find(|it| it.name == value);
    let version = named.or_else(|| {
        let requested = RequestedVersion::parse(value.as_bytes())?;
        let versions = service.versions.iter();
        let accepted = versions.filter(|it| it.api.is_some_and(|api| requested.accepts(api)));
        accepted.max_by_key(|it| it.api)
    })?;
    if service.spare().is_some_and(|it| it.name == version.name) {
        return Some(&service.version(service.default)?.name);
    }
    Some(&version.name)
}

fn of_service(
    service: &Service,
    decisions: &ServiceDecisions,
    health: &HealthRecords,
    route_version: Option<&str>,
) -> Vec<VersionTraffic> {
    let mut parts = parts(service, decisions);
    if let Some(version) = route_version.and_then(|value| switched(service, value))
        && let Some(default) = parts.last_mut()
    {
        default.version = version;
        default.by = ROUTE_VERSION.to_owned();
    }
    for part in &mut parts {
        if let Some((version, to)) = decisions.degraded.get_key_value(part.version)
            && part.fraction > 0.0
        {
            part.by = format!("override of {version}");
            part.version = to;
        } else if let Some(stable) = taken_over(service, part.version, health) {
            part.by = format!("takeover of {}", part.version);
            part.version = stable;
        }
    }
    let candidate = service.candidate().map(|version| &version.name);
    let default = service.version(service.default);
    let default = default.map(|it| decisions.degraded.get(&it.name).unwrap_or(&it.name));
    let versions = service.versions.iter().filter_map(|version| {
        let name = &version.name;
        let own = parts.iter().filter(|part| part.version == name);
        let fraction: f64 = own.clone().map(|part| part.fraction).sum();
        let slots = (fraction * f64::from(Share::FULL.slots())).round() as usize;
        let share = Share::ratio(slots, Share::FULL.slots() as usize).unwrap_or_default();
        let mut by: Vec<String> = Vec::new();
        for part in own.filter(|part| part.fraction > 0.0) {
            if !by.contains(&part.by) {
                by.push(part.by.clone());
            }
        }
        let serves_others = service.is_limited() && Some(name) == default;
        by.extend(serves_others.then(|| "serving everybody outside that audience".to_owned()));
        let is_shown = share > Share::ZERO || Some(name) == candidate || serves_others;
        is_shown.then(|| VersionTraffic {
            version: name.clone(),
            share,
            by,
        })
    });
    versions.collect()
}

/// The version that has taken over all the users of this one, apart from a try.
fn taken_over<'s>(service: &'s Service, version: &str, health: &HealthRecords) -> Option<&'s str> {
    let name = |number| service.version(number).map(|it| it.name.as_str());
    let mut takeovers = service.takeovers(health);
    let takeover = takeovers.find(|it| name(it.from) == Some(version))?;
    let is_whole = takeover.kept.clients == Share::ZERO || takeover.kept.quota.is_some();
    name(takeover.to).filter(|_| is_whole)
}

/// Groups with a version of their own come first, then the rollout, then the default version.
fn parts<'s>(service: &'s Service, decisions: &ServiceDecisions) -> Vec<Part<'s>> {
    let name = |number| service.version(number).map_or("", |it| it.name.as_str());
    let mut parts = Vec::new();
    let mut left = 1.0;
    for layer in &service.layers {
        let before = left;
        for experiment in &layer.experiments {
            for (weight, group) in experiment.served_groups() {
                let Some(version) = service.version_of(experiment, group) else {
                    continue;
                };
                let fraction = before * experiment.share.fraction() * weight.fraction();
                left -= fraction;
                parts.push(Part {
                    version: name(version),
                    fraction,
                    by: format!("experiment {}", experiment.name),
                });
            }
        }
    }
    let share = decisions.share.unwrap_or_default().fraction();
    if let Some(candidate) = service.candidate() {
        parts.push(Part {
            version: &candidate.name,
            fraction: left * share,
            by: if service.is_limited() {
                "rollout, as a share of its audience"
            } else {
                "rollout"
            }
            .to_owned(),
        });
    }
    parts.push(Part {
        version: name(service.default),
        fraction: left * (1.0 - share),
        by: "default".to_owned(),
    });
    parts
}
