//! Gives paths to services, and finds the requests that this leaves to the mesh. Envoy takes the first route that matches
//! and a policy the most specific one, so both are asked about sample paths.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context;
use ombre_envoy::paths::{PathMatch, PolicyPath};
use ombre_envoy::policy::activate;
use ombre_envoy::routes::Split;
use ombre_envoy::services::Service;
use ombre_language::explain::{Question, explain};
use ombre_language::load::load_text;
use serde_json::json;

/// The most patterns that a policy has at one place of a path.
const MOST_PATTERNS: usize = 16;

/// A match of a rule, as the Envoy route that it becomes.
pub(crate) struct Entry<'v> {
    pub(crate) path: PathMatch<'v>,
    pub(crate) is_conditional: bool,
    /// `None` if no service can take it over.
    pub(crate) split: Option<Split<'v>>,
}

/// Routes that split their requests alike are one service.
pub(crate) struct Coverage<'v> {
    /// In the order in which Envoy tries them, each with the position of its service.
    pub(crate) entries: Vec<(Entry<'v>, Option<usize>)>,
    pub(crate) services: Vec<Service<'v>>,
    /// For the position of each service its paths, in Envoy's order.
    pub(crate) claims: BTreeMap<usize, Vec<String>>,
}

impl<'v> Coverage<'v> {
    pub(crate) fn of(entries: Vec<Entry<'v>>) -> Self {
        let (mut services, mut positions, mut names) =
            (Vec::new(), BTreeMap::new(), BTreeSet::new());
        let mut position = |split: &Split<'v>| {
            *positions.entry(split.clone()).or_insert_with(|| {
                services.push(Service::of(split, &mut names)?);
                Some(services.len() - 1)
            })
        };
        let entries = Vec::from_iter(entries.into_iter().map(|entry| {
            let service = entry.split.as_ref().and_then(&mut position);
            (entry, service)
        }));
        let mut coverage = Self {
            entries,
            services,
            claims: BTreeMap::new(),
        };
        coverage.claim();
        coverage
    }

    /// Services with a split choose first: only they need the policy for a rollback.
    fn claim(&mut self) {
        let service = |probe: &str| self.entries.get(self.owner(probe)?)?.1;
        let mut wanted = Vec::new();
        for (at, (entry, own)) in self.entries.iter().enumerate() {
            for path in entry.path.in_policy() {
                let folder = path
                    .folder
                    .as_deref()
                    .filter(|folder| service(folder) != service(&path.probe));
                wanted.extend(
                    folder.and_then(|folder| Some((service(folder)?, PolicyPath::exact(folder)))),
                );
                if self.owner(&path.probe) == Some(at) {
                    wanted.extend(own.map(|own| (own, path)));
                }
            }
        }
        wanted.sort_by_key(|(at, _)| !self.services.get(*at).is_some_and(Service::is_split));
        let (mut taken, mut patterns) = (BTreeSet::new(), BTreeMap::<_, BTreeSet<_>>::new());
        for (service, path) in wanted {
            if let Some((folder, pattern)) = path.pattern {
                let known = patterns.entry(folder).or_default();
                if !known.contains(&pattern) && known.len() >= MOST_PATTERNS {
                    continue;
                }
                known.insert(pattern);
            }
            if taken.insert(path.template.clone()) {
                self.claims.entry(service).or_default().push(path.template);
            }
        }
    }

    /// The positions of the entries with a path that the policy gives to another service or to none.
    pub(crate) fn missed(&self) -> anyhow::Result<BTreeSet<usize>> {
        let service = |(at, paths): (&usize, &Vec<String>)| {
            let routes = paths
                .iter()
                .enumerate()
                .map(|(number, path)| json!({ "name": format!("s{at}.{number}"), "path": path }));
            json!({ "name": format!("s{at}"), "routes": Vec::from_iter(routes), "versions": [{ "name": "v1", "cluster": "any" }], "default": "v1" })
        };
        if self.claims.is_empty() {
            return Ok(BTreeSet::new());
        }
        let policy = json!({ "apiVersion": "ombre/v1", "services": Vec::from_iter(self.claims.iter().map(service)) });
        let loaded = load_text(&policy.to_string()).context(
            "these routes exceed what one policy can have: run `ombre init` on a part of them",
        )?;
        let (mut plan, mut missed) = (activate(&loaded.policy), BTreeSet::new());
        let paths = self
            .entries
            .iter()
            .flat_map(|(entry, _)| entry.path.in_policy());
        for probe in BTreeSet::from_iter(paths.flat_map(PolicyPath::probes)) {
            let reached = self.reached(&probe);
            let question = Question {
                method: "GET".to_owned(),
                scheme: "http".to_owned(),
                authority: "any-host".to_owned(),
                target: probe,
                headers: Vec::new(),
            };
            let decided = explain(&mut plan, &question).service;
            let service = |at: &usize| {
                self.entries
                    .get(*at)?
                    .1
                    .map(|service| format!("s{service}"))
            };
            missed.extend(reached.into_iter().filter(|at| service(at) != decided));
        }
        Ok(missed)
    }

    /// The entries that requests for a path may take: those that match it, up to the first without a condition.
    fn reached(&self, path: &str) -> Vec<usize> {
        let mut found = Vec::new();
        for (at, (entry, _)) in self
            .entries
            .iter()
            .enumerate()
            .filter(|(_, (entry, _))| entry.path.matches(path))
        {
            found.push(at);
            if !entry.is_conditional {
                break;
            }
        }
        found
    }

    /// The entry that takes the requests for a path. Where none takes all of them, the first one with a condition.
    fn owner(&self, path: &str) -> Option<usize> {
        let reached = self.reached(path);
        let last = reached.last().filter(|at| {
            self.entries
                .get(**at)
                .is_some_and(|(entry, _)| !entry.is_conditional)
        });
        last.or(reached.first()).copied()
    }
}
