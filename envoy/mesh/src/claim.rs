//! Which rules belong to a Release, and where each version serves their requests.

use ombre_kubernetes::binding::Binding;
use ombre_kubernetes::names::{ANY_PORT, ServiceRef};

use crate::route::Route;
use crate::setup::{Port, Setup, services_of};
use crate::target::{Backend, Target};

/// A rule that leads to a Service that a Release is bound to.
pub(crate) struct Claim<'r> {
    pub(crate) release: &'r Binding,
    pub(crate) index: usize,
    pub(crate) backends: Vec<Backend>,
    /// The position of the backend that serves the requests that the filter does not decide.
    pub(crate) stable: usize,
}

/// The requests of a rule on one port.
pub(crate) struct Leg {
    /// The port on which they arrive, if the backend's port depends on that.
    pub(crate) listener: Option<u16>,
    /// Where the rule leads.
    pub(crate) fallback: ServiceRef,
    /// The same Service as the Release names it, which may be on another port.
    pub(crate) mark: ServiceRef,
    /// For each version, its Service as the Release names it, and where it serves these requests.
    pub(crate) versions: Vec<[ServiceRef; 2]>,
}

impl<'r> Claim<'r> {
    /// The claims of all Releases on a route with these targets.
    pub(crate) fn all(route: &Route, targets: &[Target], setup: &'r Setup<'_>) -> Vec<Self> {
        let claim = |(index, target): (usize, &Target)| {
            let claim = Self::of(
                index,
                target.backends(),
                setup.releases_in(&route.namespace),
            )?;
            (!claim.is_excepted(route)).then_some(claim)
        };
        targets.iter().enumerate().filter_map(claim).collect()
    }

    /// A Release takes all ports of its Service, except one that another Release or one of its own versions names.
    pub(crate) fn of(
        index: usize,
        backends: &[Backend],
        releases: impl Iterator<Item = &'r Binding> + Clone,
    ) -> Option<Self> {
        let serving = || {
            backends
                .iter()
                .enumerate()
                .filter(|(_, backend)| backend.weight > 0)
        };
        let is_named = |backend: &Backend| {
            releases
                .clone()
                .flat_map(services_of)
                .any(|service| backend.is_exactly(service))
        };
        let is = |backend: &Backend, service: &ServiceRef| {
            backend.is_exactly(service) || backend.is(service) && !is_named(backend)
        };
        releases.clone().find_map(|release| {
            let is_own = |backend| services_of(release).any(|service| is(backend, service));
            let mut bound = release
                .default
                .iter()
                .filter(|_| !release.bound.is_empty())
                .chain(&release.bound);
            let (stable, _) =
                bound.find_map(|service| serving().find(|(_, backend)| is(backend, service)))?;
            serving().all(|(_, backend)| is_own(backend)).then(|| Self {
                release,
                index,
                backends: backends.to_vec(),
                stable,
            })
        })
    }

    pub(crate) fn is_excepted(&self, route: &Route) -> bool {
        let rule = route.rule_name(self.index).unwrap_or_default();
        let original = rule
            .strip_suffix(&format!(".{}", route.id()))
            .unwrap_or(rule);
        self.release
            .except_rules
            .iter()
            .any(|item| match item.split_once('/') {
                Some((own, name)) => own == route.name && [rule, original].contains(&name),
                None => *item == route.name,
            })
    }

    /// Whether the rule sends requests to two backends by itself.
    pub(crate) fn is_split(&self) -> bool {
        self.backends
            .iter()
            .filter(|backend| backend.weight > 0)
            .count()
            > 1
    }

    pub(crate) fn legs(&self) -> Vec<Leg> {
        let Some(stable) = self.backends.get(self.stable) else {
            return Vec::new();
        };
        let leg = |&port: &u16| {
            let fallback = ServiceRef {
                port,
                ..stable.service()
            };
            let own = || services_of(self.release).filter(|service| stable.is(service));
            let mut versions = self.release.versions.iter().map(|(_, service)| service);
            let mark = versions
                .find(|service| **service == fallback)
                .or_else(|| own().next());
            let mark = mark.unwrap_or(&fallback).clone();
            let is_main_port = [port, ANY_PORT].contains(&mark.port);
            let served = |(_, version): &(String, ServiceRef)| {
                let port = if is_main_port && version.port != ANY_PORT {
                    version.port
                } else {
                    self.other_port(version, port)
                };
                [
                    version.clone(),
                    ServiceRef {
                        port,
                        ..version.clone()
                    },
                ]
            };
            Leg {
                listener: matches!(stable.port, Port::OfRequest(_)).then_some(port),
                versions: self.release.versions.iter().map(served).collect(),
                mark,
                fallback,
            }
        };
        stable.port.numbers().iter().map(leg).collect()
    }

    /// On a further port of the Service, a version has the same number, unless the rule names another.
    fn other_port(&self, version: &ServiceRef, port: u16) -> u16 {
        match self.backends.iter().find(|backend| backend.is(version)) {
            Some(Backend {
                port: Port::Fixed(own),
                ..
            }) => *own,
            _ => port,
        }
    }
}
