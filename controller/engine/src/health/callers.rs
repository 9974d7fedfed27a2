//! The services that have begun to fail since a release behind them got users. Wrong data often shows only there.

use std::collections::BTreeMap;

use ombre_evidence::chains::ChainMonitor;
use ombre_release::duration::{Millis, Moment};
use ombre_release::fleet::{Attempt, Fleet};
use ombre_release::health::{Monitor, ServiceHealth};

/// A fault that began just before the release shows only in the first of these spans, and a rare one in the second.
const BEFORE: [Millis; 2] = [Millis::from_secs(10), Millis::from_secs(60)];
/// A caller has begun to fail if its error ratio has grown by this factor.
const GROWTH: f64 = 4.0;

/// The callers of all releases that have users.
#[derive(Debug, Default)]
pub(crate) struct Callers {
    watches: BTreeMap<String, Watch>,
    /// The callers that have recently held a release: when, and their error ratio before it. Their failures since then
    /// must not excuse its retry.
    recent: BTreeMap<String, (Moment, f64)>,
}

#[derive(Debug)]
struct Watch {
    attempt: Attempt,
    /// The error ratio of each caller that had requests before the release.
    before: BTreeMap<String, f64>,
    failing: Vec<String>,
}

impl Callers {
    /// Call it once the health of a tick is known.
    pub(super) fn observe(
        &mut self,
        fleet: &Fleet,
        services: &BTreeMap<&str, &ServiceHealth>,
        chains: &ChainMonitor,
        now: Moment,
    ) {
        let mut known = std::mem::take(&mut self.watches);
        self.recent.retain(|_, (at, _)| now.since(*at) < BEFORE[1]);
        let releases = fleet.members().filter(|(_, it)| it.release.has_users());
        for (service, member) in releases {
            let watch = known.remove(service);
            let watch = watch.filter(|it| it.attempt == member.attempt);
            let mut watch = watch.unwrap_or_else(|| {
                let mut before = error_ratios(service, services, chains, now);
                for (caller, ratio) in &mut before {
                    *ratio = self
                        .recent
                        .get(caller)
                        .map_or(*ratio, |(_, earlier)| *earlier);
                }
                Watch {
                    attempt: member.attempt.clone(),
                    before,
                    failing: Vec::new(),
                }
            });
            let failing = watch.before.iter().filter(|(caller, before)| {
                let health = services.get(caller.as_str()).copied();
                let mut versions = health.into_iter().flat_map(released_versions);
                // A service that fails by itself explains more than a correlation.
                chains.failing_callee(caller).is_none()
                    && versions.any(|it| {
                        let errors = it.health().failing();
                        errors.is_some_and(|errors| errors.ratio() > GROWTH * **before)
                    })
            });
            watch.failing.clear();
            for (caller, before) in failing {
                watch.failing.push(caller.clone());
                self.recent.insert(caller.clone(), (now, *before));
            }
            self.watches.insert(service.to_owned(), watch);
        }
    }

    /// A failing caller of this service.
    pub(crate) fn failing(&self, service: &str) -> Option<&str> {
        self.watches
            .get(service)?
            .failing
            .first()
            .map(String::as_str)
    }

    /// The services behind this one whose release has preceded its failures, each with its build.
    pub(super) fn suspects(&self, caller: &str) -> impl Iterator<Item = (&str, &Attempt)> {
        let watches = self.watches.iter();
        let suspects = watches.filter(move |(_, it)| it.failing.iter().any(|it| it == caller));
        suspects.map(|(service, it)| (service.as_str(), &it.attempt))
    }
}

/// Of the services that call this one or its front, directly or not.
fn error_ratios(
    service: &str,
    services: &BTreeMap<&str, &ServiceHealth>,
    chains: &ChainMonitor,
    now: Moment,
) -> BTreeMap<String, f64> {
    let fronts = services.iter().filter(|(_, it)| {
        let mut versions = it.spec().versions.iter();
        versions.any(|it| it.member.as_ref().is_some_and(|it| it.service == service))
    });
    let names = Vec::from_iter(fronts.map(|(name, _)| *name).chain([service]));
    let callers = services.iter().filter(|(caller, _)| {
        !names.contains(caller) && names.iter().any(|it| chains.calls(caller, it))
    });
    let ratios = callers.filter_map(|(caller, health)| {
        let versions = released_versions(health);
        let errors = versions.flat_map(|it| BEFORE.map(|span| it.figures(now.before(span), now)));
        let ratios = errors
            .filter(|it| it.errors.trials > 0)
            .map(|it| it.errors.ratio());
        Some(((*caller).to_owned(), ratios.reduce(f64::max)?))
    });
    ratios.collect()
}

/// Its stable version and its other API versions. A candidate or a lane fails for reasons of its own.
fn released_versions(health: &ServiceHealth) -> impl Iterator<Item = &Monitor> {
    let spec = health.spec();
    let stable = spec.versions.iter().find(|it| it.name == spec.stable);
    let released = spec.versions.iter().filter(move |version| {
        let has_other_api = stable.is_some_and(|it| it.api.is_some() && it.api != version.api);
        version.name == spec.stable || version.api.is_some() && has_other_api
    });
    released.filter_map(|it| health.monitor(&it.name))
}
