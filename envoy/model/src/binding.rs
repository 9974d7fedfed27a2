//! Finds the services that can gain `bind` without a request changing its service. Envoy takes the first route that matches
//! and a policy the most specific one, so both are asked about sample requests.

use std::collections::BTreeSet;

use ombre_language::explain::{Question, explain};
use ombre_plan::active::ActivePlan;

use crate::document::Part;
use crate::model::{Host, Model, Table};
use crate::paths::{ANYTHING, PathMatch, PolicyPath, probe_host, rank};
use crate::routes::{Action, Route};
use crate::target::{Target, owner};

/// No policy names the last one.
const METHODS: [&str; 3] = ["GET", "POST", "ANY-METHOD"];

/// Sample hosts and paths of all routes, in Envoy and in the policy.
pub(crate) struct Samples {
    hosts: BTreeSet<String>,
    paths: BTreeSet<String>,
    methods: BTreeSet<String>,
}

impl Samples {
    /// `services` are the items of the policy's files.
    pub(crate) fn of(model: &Model<'_>, services: &[Part<'_>]) -> Self {
        let routes = Vec::from_iter(services.iter().flat_map(|service| service.items("routes")));
        let domains = model
            .tables
            .iter()
            .flat_map(|table| &table.hosts)
            .flat_map(|host| host.domains.clone());
        let hosts = domains.chain(routes.iter().flat_map(|route| route.texts("hosts")));
        let own = model
            .tables
            .iter()
            .flat_map(Table::routes)
            .flat_map(|(_, route)| route.path.in_policy());
        let sample = |template: &str| {
            let segments = template.split('/').map(|segment| {
                if segment.contains(['{', '*']) {
                    ANYTHING
                } else {
                    segment
                }
            });
            Vec::from_iter(segments).join("/")
        };
        let named = routes
            .iter()
            .filter_map(|route| route.text("path"))
            .map(sample);
        let methods = routes
            .iter()
            .flat_map(|route| route.texts("methods"))
            .chain(METHODS);
        Self {
            hosts: hosts.map(probe_host).collect(),
            paths: own
                .flat_map(PolicyPath::probes)
                .chain(named)
                .chain([format!("/{ANYTHING}/{ANYTHING}")])
                .collect(),
            methods: methods.map(str::to_owned).collect(),
        }
    }

    /// Why a service cannot be bound.
    pub(crate) fn obstacle(
        &self,
        model: &Model<'_>,
        targets: &[Target],
        target: &Target,
        plan: &mut ActivePlan,
    ) -> Option<String> {
        let shares = |other: &&Target| {
            other.name != target.name && target.versions.iter().any(|cluster| other.has(cluster))
        };
        if let Some(other) = targets.iter().find(shares) {
            return Some(format!("it shares a cluster with {}", other.name));
        }
        let mut has_route = false;
        for table in &model.tables {
            for (host, route) in table
                .routes()
                .filter(|(_, route)| table.follows_filter(route))
            {
                let default = model
                    .managers_of(table)
                    .find_map(|manager| manager.default_cluster());
                let fallback = match route.action {
                    Action::ClusterHeader => {
                        default.or(targets.first().map(|first| first.stable.as_str()))
                    }
                    _ => table
                        .specifier_of(route)
                        .map_or(route.action.split().into_keys().next(), |specifier| {
                            specifier.fallback
                        }),
                };
                let service = route
                    .twinned_service()
                    .or(fallback.and_then(|cluster| Some(owner(targets, cluster)?.name.as_str())));
                let is_own = service == Some(&target.name);
                has_route |= is_own;
                // Only these routes follow the decisions for a service that is not their own.
                let is_shared = route.twinned_service().is_none();
                for question in self
                    .requests(table, host, route)
                    .filter(|_| is_own || is_shared)
                {
                    let is_taken = explain(plan, &question).service.as_ref() == Some(&target.name);
                    let (place, path) = (table.place_of(host, route), &question.target);
                    if is_own && !is_taken {
                        return Some(format!(
                            "{place} also has requests that are not the service's, such as `{path}`"
                        ));
                    } else if is_taken && !is_own {
                        return Some(format!(
                            "{place} has some of its requests, such as `{path}`, and falls back to another cluster"
                        ));
                    }
                }
            }
        }
        (!has_route).then(|| "no route of this Envoy falls back to it".to_owned())
    }

    /// The samples that may take a route.
    fn requests<'s>(
        &'s self,
        table: &'s Table<'_>,
        host: &'s Host<'_>,
        route: &'s Route<'_>,
    ) -> impl Iterator<Item = Question> + 's {
        let best = |host: &Host<'_>, name: &str| {
            host.domains
                .iter()
                .filter_map(|domain| rank(domain, name))
                .max()
        };
        let is_chosen = move |name: &&String| {
            best(host, name).is_some()
                && table
                    .hosts
                    .iter()
                    .all(|other| best(other, name) <= best(host, name))
        };
        let is_reached = move |path: &&String| {
            let mut earlier = host
                .routes
                .iter()
                .take_while(|other| other.number < route.number);
            let may_match = route.path.matches(path) || matches!(route.path, PathMatch::Other(_));
            may_match && !earlier.any(|other| !other.is_conditional && other.path.matches(path))
        };
        let places = self.hosts.iter().filter(is_chosen).flat_map(move |name| {
            self.paths
                .iter()
                .filter(is_reached)
                .map(move |path| (name, path))
        });
        places.flat_map(move |(name, path)| {
            self.methods.iter().map(move |method| Question {
                method: method.clone(),
                scheme: "http".to_owned(),
                authority: name.clone(),
                target: path.clone(),
                headers: Vec::new(),
            })
        })
    }
}
