//! Which rules belong to a Release, and where each version serves their requests.

use ombre_kubernetes::binding::Binding;
use ombre_kubernetes::names::{ANY_PORT, ServiceRef};

use crate::route::Route;
use crate::setup::{Port, services_of};
use crate::target::Backend;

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
    /// The Service that the rule leads to, as the Release names it. That may be on another port.
    pub(crate) mark: ServiceRef,
    /// The default version among `versions`. It must get the requests that the filter does not decide.
    pub(crate) fallback: [ServiceRef; 2],
    /// For each version, its Service as the Release names it, and where it serves these requests.
    pub(crate) versions: Vec<[ServiceRef; 2]>,
}

impl<'r> Claim<'r> {
    /// A Release takes all ports of its Service, except one that another Release or one of its own versions names.
    pub(crate) fn of(
        index: usize,
        backends: &[Backend],
        releases: impl Iterator<Item = &'r Binding> + Clone,
    ) -> Option<Self> {
        Self::find(index, backends, releases, |release| {
            release.bound.iter().collect()
        })
    }

    /// The same for an adopted rule, which may lead to a version that was the default one then.
    pub(crate) fn of_any_version(
        index: usize,
        backends: &[Backend],
        releases: impl Iterator<Item = &'r Binding> + Clone,
    ) -> Option<Self> {
        Self::find(index, backends, releases, |release| {
            services_of(release).collect()
        })
    }

    fn find(
        index: usize,
        backends: &[Backend],
        releases: impl Iterator<Item = &'r Binding> + Clone,
        taken: fn(&Binding) -> Vec<&ServiceRef>,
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
        let mut bound = releases.clone().filter(|release| !release.bound.is_empty());
        bound.find_map(|release| {
            let is_own = |backend| services_of(release).any(|service| is(backend, service));
            let mut taken = release.default.iter().chain(taken(release));
            let (stable, _) =
                taken.find_map(|service| serving().find(|(_, backend)| is(backend, service)))?;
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
            let target = ServiceRef {
                port,
                ..stable.service()
            };
            let own = || services_of(self.release).filter(|service| stable.is(service));
            let mut versions = self.release.versions.iter().map(|(_, service)| service);
            let mark = versions
                .find(|service| **service == target)
                .or_else(|| own().next());
            let mark = mark.unwrap_or(&target).clone();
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
            let versions = Vec::from_iter(self.release.versions.iter().map(served));
            let default = versions
                .iter()
                .find(|[named, _]| Some(named) == self.release.default.as_ref());
            Leg {
                listener: matches!(stable.port, Port::OfRequest(_)).then_some(port),
                fallback: default.cloned().unwrap_or([mark.clone(), target]),
                versions,
                mark,
            }
        };
        stable.port.numbers().iter().map(leg).collect()
    }

    /// Lets the rule itself lead to the default version.
    pub(crate) fn lead_to_default(&self, route: &mut Route) {
        if let Some(Leg {
            mark,
            fallback: [named, served],
            ..
        }) = self.legs().pop()
            && named != mark
        {
            match self.backends.iter().position(|backend| backend.is(&served)) {
                // It may have filters and a port of its own.
                Some(listed) => route.settle(self.index, listed),
                None => drop(route.redirect(self.index, self.stable, &served)),
            }
        }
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
