//! What separates an Envoy's configuration from a policy. `ombre init` applies these changes, and `ombre doctor` prints
//! them. No sentence has the secret.

mod filters;
mod rescues;
mod routes;
mod specifiers;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use ombre_language::policy::ServiceApis;
use ombre_plan::protection::RescuePair;
use ombre_plan::routing::ROUTE_HEADER;
use serde_json::json;

use crate::document::Part;
use crate::edits::Edit;
use crate::installation::{Installation, add_last_known};
use crate::marks::apis_of;
use crate::model::{Manager, Model, Setup, Table};
use crate::placement::edited_match;
use crate::routes::{Action, Route, Split};
use crate::target::{Target, owner, without_members};

const REFRESH: &str = "refresh_cluster_on_retry";

/// What `ombre init` would do, and what it cannot.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    /// In the order of the configuration.
    pub list: Vec<Change>,
    /// The routes that stay Envoy's own, each with its reason.
    pub left: Vec<String>,
    /// Where the filter stands, and what else the operator should know.
    pub notes: Vec<String>,
}

/// One difference.
#[derive(Debug)]
pub(crate) struct Change {
    /// What is wrong.
    pub kind: Kind,
    /// The listener, the route or the cluster.
    pub place: String,
    /// What is wrong there, and what follows from that.
    pub sentence: String,
    /// Empty if only the operator can resolve it.
    pub(crate) edits: Vec<Edit>,
}

/// The kinds of differences.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// A route to a service's cluster does not follow the filter.
    Route,
    /// A route that has to stay Envoy's own does not switch the filter off.
    Exemption,
    /// A version has no key in a specifier.
    MissingVersion,
    /// A version's cluster does not exist. There is no edit.
    MissingCluster,
    /// A key serves no version.
    StaleVersion,
    /// A fallback is not the stable cluster.
    Fallback,
    /// Upstreams get the secret.
    SecretForwarded,
    /// A filter chain lacks the filter.
    MissingFilter,
    /// Selecting the route again at the filter's position can change it.
    FilterTooLate,
    /// The wasm filter may read the route that a request had before a rewrite.
    MissingSelection,
    /// The filter could see more of the request. There is no edit, because users may change their version.
    FilterEarly,
    /// The filter's `secret`, `specifier` or `originals` do not fit the routes.
    FilterSettings,
    /// The controller's cluster is missing.
    MissingController,
    /// A starting Envoy cannot read the last policy while the controller is down.
    LastKnown,
    /// `degrade.rescue` lacks a cluster or a key.
    Rescue,
    /// A cluster or a key serves no rescue.
    StaleRescue,
}

/// The state of one comparison.
struct Comparison<'c, 'v> {
    model: &'c Model<'v>,
    targets: &'c [Target],
    /// Empty if the policy is not known.
    apis: &'c [ServiceApis],
    installation: &'c Installation,
    /// For each service without an adopted route: the weights that its policy takes over, if a route has any.
    new: BTreeMap<&'c str, Option<Split<'v>>>,
    /// The fallback clusters of all adopted routes.
    originals: BTreeSet<&'c str>,
    /// The rescues for which a specifier has a key, or gets one.
    rescues: BTreeSet<&'c RescuePair>,
    changes: Changes,
}

/// A route table, and the secret of its filter.
struct Scope<'c, 'v> {
    table: &'c Table<'v>,
    secret: &'c str,
}

impl Change {
    /// Whether `ombre init` can make it.
    pub(crate) const fn has_edit(&self) -> bool {
        !self.edits.is_empty()
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.place, self.sentence)
    }
}

impl Changes {
    /// Compares a configuration with the services of a policy and the marks of their routes. Listeners that come from the
    /// controller have no changes.
    pub(crate) fn of(model: &Model<'_>, targets: &[Target], apis: &[ServiceApis]) -> Self {
        Self::toward(
            model,
            (&without_members(targets.to_vec()), apis),
            &Installation::default().keeping(model),
        )
    }

    pub(crate) fn toward(
        model: &Model<'_>,
        (targets, apis): (&[Target], &[ServiceApis]),
        installation: &Installation,
    ) -> Self {
        let mut comparison = Comparison {
            model,
            targets,
            apis,
            installation,
            new: BTreeMap::new(),
            originals: BTreeSet::new(),
            rescues: BTreeSet::new(),
            changes: Self {
                left: [&model.unread[..], &model.other_chains].concat(),
                ..Self::default()
            },
        };
        comparison.find_new();
        let scopes = Vec::from_iter(
            model
                .tables
                .iter()
                .filter_map(|table| comparison.scope(table)),
        );
        let adopted = Vec::from_iter(scopes.iter().filter(|scope| comparison.routes(scope)));
        for scope in &adopted {
            comparison.strip_secret(scope.table);
            comparison.keep_retries(scope.table);
        }
        comparison.filters(&scopes, &adopted);
        comparison.controller();
        comparison.rescue_clusters();
        comparison.changes
    }
}

impl<'c, 'v> Comparison<'c, 'v> {
    fn push(&mut self, kind: Kind, place: &str, sentence: String, edits: Vec<Edit>) {
        let place = place.to_owned();
        self.changes.list.push(Change {
            kind,
            place,
            sentence,
            edits,
        });
    }

    fn target(&self, name: &str) -> Option<&'c Target> {
        self.targets.iter().find(|target| target.name == name)
    }

    fn apis_of(&self, target: &Target) -> Option<&'c ServiceApis> {
        apis_of(self.apis, &target.name)
    }

    /// Whether a split has clusters of several API versions, whose routes have marks. No rollout can take it over.
    fn mixes_apis(&self, target: &Target, split: &Split<'_>) -> bool {
        let Some(apis) = self.apis_of(target).filter(|it| it.marks.is_some()) else {
            return false;
        };
        let has = |api: &&_| split.keys().any(|cluster| apis.is_of_api(cluster, api));
        apis.apis.iter().filter(has).count() > 1
    }

    fn find_new(&mut self) {
        let mut followed = BTreeSet::new();
        for table in &self.model.tables {
            let served = table
                .specifiers
                .iter()
                .flat_map(|specifier| self.served(specifier));
            followed.extend(served.map(|target| target.name.as_str()));
        }
        let splits = weighted_splits(self.model);
        for target in self.targets {
            let is_followed = followed.contains(target.name.as_str());
            let leading = splits
                .iter()
                .filter(|split| !self.mixes_apis(target, split))
                .find(|split| split.keys().all(|cluster| target.has(cluster)));
            self.new
                .extend((!is_followed).then(|| (target.name.as_str(), leading.cloned())));
        }
    }

    fn scope(&self, table: &'c Table<'v>) -> Option<Scope<'c, 'v>> {
        let manager = self
            .model
            .managers_of(table)
            .find(|manager| manager.ombre().is_some());
        if manager.and_then(Manager::setup) == Some(Setup::Xds) {
            return None;
        }
        let secret = manager.and_then(|manager| manager.ombre()?.secret());
        Some(Scope {
            table,
            secret: secret.unwrap_or(&self.installation.secret),
        })
    }

    fn strip_secret(&mut self, table: &Table<'v>) {
        let strips = |level: &Part<'_>| {
            level
                .texts("request_headers_to_remove")
                .contains(&ROUTE_HEADER)
        };
        let is_stripped = strips(&table.part)
            || table
                .routes()
                .all(|(host, route)| strips(&host.part) || strips(&route.part));
        if !is_stripped {
            let edit = Edit::append(
                &table.part,
                "request_headers_to_remove",
                json!(ROUTE_HEADER),
            );
            let sentence = format!(
                "upstreams get the filter's secret, because `request_headers_to_remove` lacks `{ROUTE_HEADER}`"
            );
            self.push(Kind::SecretForwarded, &table.place, sentence, vec![edit]);
        }
    }

    /// A retry that runs the specifier again finds the filter's header removed, and so takes the fallback.
    fn keep_retries(&mut self, table: &Table<'v>) {
        for (host, route) in table.routes() {
            let policy = route
                .part
                .get("route.retry_policy")
                .or(host.part.get("retry_policy"));
            let is_released = table.follows_filter(route)
                || route.obstacle.is_none()
                    && route
                        .action
                        .split()
                        .keys()
                        .any(|it| owner(self.targets, it).is_some());
            if is_released
                && let Some(policy) = policy
                && policy.flag(REFRESH) == Some(true)
            {
                let edit = Edit::set(
                    &route.part,
                    &["route", "retry_policy"],
                    policy.without(&[REFRESH]),
                );
                let sentence = format!(
                    "with `{REFRESH}`, retries go to the fallback cluster, which may be idle or have a failed build"
                );
                let place = table.place_of(host, route);
                self.changes
                    .notes
                    .push(format!("{place}: {sentence}, so that field is removed"));
                self.push(Kind::Route, &place, sentence, vec![edit]);
            }
        }
    }

    fn controller(&mut self) {
        let (model, name) = (self.model, self.model.controller_name());
        let place = format!("cluster `{name}`");
        let is_discovered = model.has_setup(Setup::Xds);
        match model.controller() {
            None if is_discovered => {}
            None => {
                let cluster = self.installation.controller(&name);
                let edit = Edit::append(&model.bootstrap, "static_resources.clusters", cluster);
                let sentence = "it is missing, so the filter gets no policy".to_owned();
                self.push(Kind::MissingController, &place, sentence, vec![edit]);
            }
            Some(cluster) => {
                if let Some(edit) = add_last_known(cluster).filter(|_| !self.originals.is_empty()) {
                    let sentence = "it lacks the upstream filter `ombre_last_known`, so Envoy has no policy when it starts while the controller is down";
                    self.push(Kind::LastKnown, &place, sentence.to_owned(), vec![edit]);
                }
            }
        }
    }
}

/// Why no route of a table can be adopted: the filter would take a header from clients that routes match on.
pub(crate) fn table_obstacle(model: &Model<'_>, table: &Table<'_>) -> Option<String> {
    let has_ombre = model
        .managers_of(table)
        .any(|manager| manager.ombre().is_some());
    let header = edited_match(table, false).filter(|_| !has_ombre)?;
    Some(format!(
        "routes beside it match on `{header}`, which the filter would overwrite"
    ))
}

/// The routes that lead to clusters by name, and that can be adopted.
pub(crate) fn adoptable<'m, 'v>(model: &'m Model<'v>) -> impl Iterator<Item = &'m Route<'v>> {
    let tables = model
        .tables
        .iter()
        .filter(|table| table_obstacle(model, table).is_none());
    let routes = tables.flat_map(|table| table.routes().map(|(_, route)| route));
    routes.filter(|route| {
        matches!(route.action, Action::Forward(_)) && !route.is_exempt && route.obstacle.is_none()
    })
}

/// The splits over several clusters. Those that routes without conditions have come first, and then the most common.
pub(crate) fn weighted_splits<'v>(model: &Model<'v>) -> Vec<Split<'v>> {
    let mut counts = BTreeMap::<Split<'v>, [isize; 3]>::new();
    for (at, route) in (0..).zip(adoptable(model)) {
        let [plain, all, _] = counts.entry(route.action.split()).or_insert([0, 0, at]);
        *plain -= isize::from(!route.is_conditional);
        *all -= 1;
    }
    let mut splits = Vec::from_iter(counts.into_iter().filter(|(split, _)| split.len() > 1));
    splits.sort_by_key(|(_, rank)| *rank);
    splits.into_iter().map(|(split, _)| split).collect()
}
