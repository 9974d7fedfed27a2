//! Gives hosts and paths to services, and finds the requests that this leaves to Envoy. Envoy takes the first route that
//! matches and a policy the most specific one, so both are asked about sample paths.

use std::collections::{BTreeMap, BTreeSet};
use std::ptr;

use ombre_language::explain::{Question, explain};
use ombre_plan::active::ActivePlan;

use super::document::Part;
use super::paths::{PathMatch, PolicyPath, policy_host, probe_host};
use super::routes::{Action, Route};
use super::services::{Service, Services};
use super::tables::{Routing, Table};

/// The most patterns that a policy has at one place of a path.
const MOST_PATTERNS: usize = 16;

/// A host, or `None` for any.
type Host = Option<String>;

/// An Envoy's routes, their services, and the hosts and paths that the policy gives each service.
pub(super) struct Coverage<'v> {
    pub(super) routing: Routing<'v>,
    pub(super) services: Services<'v>,
    pub(super) claims: Claims,
}

/// The routes of the policy.
#[derive(Default)]
pub(super) struct Claims {
    /// For the position of each service its paths in Envoy's order, each with its hosts.
    pub(super) routes: BTreeMap<usize, Vec<(String, BTreeSet<Host>)>>,
    taken: BTreeSet<(Host, String)>,
    patterns: BTreeMap<(Host, String), BTreeSet<String>>,
    probes: BTreeMap<Host, BTreeSet<String>>,
}

impl Claims {
    /// Services with a split choose first: only they need the policy for a rollback.
    fn of<'v>(routing: &Routing<'v>, services: &Services<'v>) -> Self {
        let mut wanted = Vec::new();
        for table in routing.tables() {
            let service = |probe: &str| services.of_route(owner(table, probe)?);
            for route in &table.routes {
                for path in route.path.in_policy() {
                    let folder = path
                        .folder
                        .as_deref()
                        .filter(|it| service(it) != service(&path.probe));
                    wanted.extend(
                        folder.and_then(|it| Some((service(it)?, table, PolicyPath::exact(it)))),
                    );
                    if owner(table, &path.probe).is_some_and(|it| ptr::eq(it, route)) {
                        wanted.extend(services.of_route(route).map(|it| (it, table, path)));
                    }
                }
            }
        }
        let is_split = |at: usize| services.all.get(at).is_some_and(Service::is_split);
        let (splits, others): (Vec<_>, Vec<_>) = wanted.into_iter().partition(|it| is_split(it.0));
        let own = |table: &Table<'_>| table.domains.iter().map(|it| policy_host(it)).collect();
        let mut claims = Self::default();
        for (service, table, path) in &splits {
            claims.add(*service, own(table), path);
        }
        for (service, table, path) in &splits {
            claims.add(
                *service,
                table.other_hosts.iter().cloned().map(Some).collect(),
                path,
            );
        }
        for (service, table, path) in &others {
            claims.add(*service, own(table), path);
        }
        claims
    }

    fn add(&mut self, service: usize, mut hosts: BTreeSet<Host>, path: &PolicyPath) {
        hosts.retain(|host| {
            if let Some((folder, pattern)) = path.pattern.clone() {
                let known = self.patterns.entry((host.clone(), folder)).or_default();
                if !known.contains(&pattern) && known.len() >= MOST_PATTERNS {
                    return false;
                }
                known.insert(pattern);
            }
            self.probes
                .entry(host.clone())
                .or_default()
                .extend(probes(path.clone()));
            self.taken.insert((host.clone(), path.template.clone()))
        });
        // A route of a policy has either names or any host.
        let (named, any) = hosts
            .into_iter()
            .partition::<BTreeSet<_>, _>(Option::is_some);
        for hosts in [named, any].into_iter().filter(|it| !it.is_empty()) {
            self.routes
                .entry(service)
                .or_default()
                .push((path.template.clone(), hosts));
        }
    }
}

impl<'v> Coverage<'v> {
    pub(super) fn of(root: &Part<'v>) -> Self {
        let routing = Routing::of(root);
        let services = Services::of(&routing);
        Self {
            claims: Claims::of(&routing, &services),
            routing,
            services,
        }
    }

    /// The service of a route, if the policy has it.
    pub(super) fn claimed(&self, route: &Route<'v>) -> Option<&Service<'v>> {
        let at = self.services.of_route(route)?;
        self.services
            .all
            .get(at)
            .filter(|_| self.claims.routes.contains_key(&at))
    }

    /// A sentence for each route that keeps requests which the policy does not decide.
    pub(super) fn left(&self, plan: &mut ActivePlan) -> Vec<String> {
        let mut left = self.routing.unread.clone();
        let managers = self.routing.managers.iter();
        let tables = managers.flat_map(|it| it.tables.iter().map(|table| (&it.listener, table)));
        for (listener, table) in tables {
            let missed = self.missed(table, plan);
            for (at, route) in table.routes.iter().enumerate() {
                let reason = match (&route.action, route.path, missed.get(&at)) {
                    (Action::Answer, ..) => continue,
                    (Action::Left(reason), ..) => (*reason).to_owned(),
                    (_, PathMatch::Other(_), _) => {
                        "a policy cannot express its match of paths".to_owned()
                    }
                    (.., None) => continue,
                    _ if route.is_conditional => {
                        "a policy cannot express its conditions".to_owned()
                    }
                    (.., Some(path)) => format!(
                        "the policy does not decide requests such as `{path}`, because another listener or host has the same paths, or too many prefixes end without a `/`"
                    ),
                };
                let (path, hosts) = (route.path, table.domains.join(", "));
                left.push(format!(
                    "route {} `{path}` of {listener} (hosts {hosts}): {reason}",
                    route.number()
                ));
            }
        }
        left
    }

    /// The positions of the routes with a path that the policy gives to another service or to none, each with one such.
    pub(super) fn missed(
        &self,
        table: &Table<'v>,
        plan: &mut ActivePlan,
    ) -> BTreeMap<usize, String> {
        let Self {
            services, claims, ..
        } = self;
        let own = table.routes.iter().flat_map(|route| route.path.in_policy());
        let own = BTreeSet::from_iter(own.flat_map(probes));
        let mut missed = BTreeMap::new();
        let other_hosts = table.other_hosts.iter().map(String::as_str);
        for domain in table.domains.iter().copied().chain(other_hosts) {
            let host = probe_host(domain);
            let is_asked = |other: &Host| {
                other
                    .as_ref()
                    .is_none_or(|it| host.ends_with(it.trim_start_matches('*')))
            };
            let others = claims.probes.iter().filter(|(other, _)| is_asked(other));
            for probe in BTreeSet::from_iter(others.flat_map(|(_, probes)| probes).chain(&own)) {
                let question = Question {
                    method: "GET".to_owned(),
                    scheme: "http".to_owned(),
                    authority: host.clone(),
                    target: probe.clone(),
                    headers: Vec::new(),
                };
                let decided = explain(plan, &question).service;
                for (at, route) in reached(table, probe) {
                    let service = services.of_route(route).and_then(|at| services.all.get(at));
                    if service.map(|it| &it.name) != decided.as_ref() {
                        missed.entry(at).or_insert_with(|| format!("{host}{probe}"));
                    }
                }
            }
        }
        missed
    }
}

/// The routes that requests for a path may take: those that match it, up to the first without a condition.
fn reached<'t, 'v>(table: &'t Table<'v>, path: &str) -> Vec<(usize, &'t Route<'v>)> {
    let mut found = Vec::new();
    for (at, route) in table
        .routes
        .iter()
        .enumerate()
        .filter(|(_, it)| it.path.matches(path))
    {
        found.push((at, route));
        if !route.is_conditional {
            break;
        }
    }
    found
}

/// The route that takes the requests for a path. Where none takes all of them, the first one with a condition.
fn owner<'t, 'v>(table: &'t Table<'v>, path: &str) -> Option<&'t Route<'v>> {
    let reached = reached(table, path);
    let last = reached.last().filter(|(_, route)| !route.is_conditional);
    last.or(reached.first()).map(|(_, route)| *route)
}

fn probes(path: PolicyPath) -> impl Iterator<Item = String> {
    path.folder.into_iter().chain([path.probe])
}
