//! The HTTP side of an Envoy: its connection managers, their filters and route tables, and its clusters.

use std::collections::BTreeMap;

use crate::CONTROLLER;
use crate::configuration::{Configuration, managers};
use crate::document::Part;
use crate::filters::{Chain, Delivery, Filter, Ombre, Poller};
use crate::routes::{Action, Reader, Route};
use crate::specifier::Specifier;

/// What a [`Configuration`] says about HTTP.
pub struct Model<'v> {
    /// The whole bootstrap.
    pub bootstrap: Part<'v>,
    /// Those of all listeners and filter chains.
    pub managers: Vec<Manager<'v>>,
    /// The route configurations. Several managers may share one.
    pub tables: Vec<Table<'v>>,
    /// The clusters by name.
    pub clusters: BTreeMap<&'v str, Part<'v>>,
    /// False if a control plane may send further clusters.
    pub has_all_clusters: bool,
    /// The module's bootstrap extension.
    pub poller: Option<Poller<'v>>,
    /// A sentence for each listener or route that the configuration names and does not have.
    pub unread: Vec<String>,
    /// A sentence for each listener that forwards connections instead of requests.
    pub other_chains: Vec<String>,
    /// The name under which routes switch ombre's filter off.
    pub filter_name: &'v str,
}

/// The HTTP connection manager of one filter chain.
pub struct Manager<'v> {
    /// Its configuration.
    pub part: Part<'v>,
    /// Such as ``listener `edge` `` or `port 8080`.
    pub place: String,
    /// Its `http_filters`, and then the filters of each of its `upgrade_configs` that has some.
    pub chains: Vec<Chain<'v>>,
    /// The position of its routes in [`Model::tables`].
    pub table: Option<usize>,
}

/// A route configuration.
pub struct Table<'v> {
    /// Its configuration.
    pub part: Part<'v>,
    /// That of the first manager that has it.
    pub place: String,
    /// Its virtual hosts.
    pub hosts: Vec<Host<'v>>,
    /// ombre's cluster specifiers.
    pub specifiers: Vec<Specifier<'v>>,
    /// Whether it comes with the filter from a control plane, so that all its routes follow the filter.
    is_served: bool,
}

/// A virtual host.
pub struct Host<'v> {
    /// Its configuration.
    pub part: Part<'v>,
    /// Its `domains`.
    pub domains: Vec<&'v str>,
    /// In the order in which Envoy tries them, or in which its `matcher` has them.
    pub routes: Vec<Route<'v>>,
}

/// How the routes of a listener follow the filter's choice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Setup {
    /// Each route names a cluster specifier.
    Specifier,
    /// The controller, or a mesh, sends the listener and the filter.
    Xds,
}

impl<'v> Model<'v> {
    /// Reads a configuration. What is malformed in it is left out.
    pub fn of(configuration: &'v Configuration) -> Self {
        let bootstrap = configuration.document(0);
        let is_unread = |path| {
            let source = bootstrap.get(path).filter(|_| !configuration.is_dump());
            source.is_some_and(|source| configuration.named_by(&source).is_none())
        };
        let clusters = configuration.clusters().into_iter();
        let mut model = Self {
            managers: Vec::new(),
            tables: Vec::new(),
            clusters: clusters
                .filter_map(|cluster| Some((cluster.text("name")?, cluster)))
                .collect(),
            has_all_clusters: !is_unread("dynamic_resources.cds_config"),
            poller: Poller::find(&bootstrap),
            unread: Vec::from_iter(is_unread("dynamic_resources.lds_config").then(|| {
                "the listeners of `lds_config`: `ombre init --envoy-admin` reads them".to_owned()
            })),
            other_chains: Vec::new(),
            filter_name: "ombre",
            bootstrap,
        };
        for listener in configuration.listeners() {
            let port = listener.number("address.socket_address.port_value");
            let name = match listener.text("name") {
                Some(name) => format!("listener `{name}`"),
                None => format!("port {}", port.unwrap_or_default()),
            };
            let parts = managers(&listener);
            if parts.len()
                < ["filter_chains", "default_filter_chain"]
                    .iter()
                    .map(|field| listener.items(field).len())
                    .sum()
            {
                model.other_chains.push(format!(
                    "the connections of {name} that no HTTP connection manager handles"
                ));
            }
            let is_alone = parts.len() == 1;
            for (number, part) in (1..).zip(parts) {
                let place = if is_alone {
                    name.clone()
                } else {
                    format!("filter chain {number} of {name}")
                };
                let manager = Manager::of(part, place, configuration);
                model.managers.push(manager);
            }
        }
        let own = model.own_filters().next().map(|filter| filter.name);
        model.filter_name = own.unwrap_or(model.filter_name);
        model.read_tables(configuration);
        model
    }

    fn read_tables(&mut self, configuration: &'v Configuration) {
        let reader = Reader::new(
            &self.bootstrap,
            &self.clusters,
            self.controller_name(),
            self.filter_name,
        );
        for manager in &mut self.managers {
            let place = manager.place.clone();
            let Some(part) = configuration.routes_of(&manager.part) else {
                let reason = if manager.part.has("scoped_routes") {
                    "`scoped_routes` are not supported"
                } else {
                    "they are not in the configuration"
                };
                self.unread.push(format!("the routes of {place}: {reason}"));
                continue;
            };
            let known = self
                .tables
                .iter()
                .position(|table| table.part.pointer == part.pointer);
            manager.table = Some(known.unwrap_or(self.tables.len()));
            if known.is_some() {
                continue;
            }
            if part.has("vhds") {
                self.unread.push(format!("the virtual hosts that {place} gets by `vhds`: they are not in the configuration"));
            }
            let host = |host: Part<'v>| Host {
                domains: host.texts("domains"),
                routes: reader.routes(&part, &host),
                part: host,
            };
            let hosts = Vec::from_iter(part.items("virtual_hosts").into_iter().map(host));
            let routes = hosts.iter().flat_map(|host| &host.routes);
            let inline =
                routes.filter_map(|route| route.part.get("route.inline_cluster_specifier_plugin"));
            let plugins = part
                .items("cluster_specifier_plugins")
                .into_iter()
                .map(|plugin| Specifier::of(plugin, false));
            let specifiers = plugins
                .chain(inline.map(|plugin| Specifier::of(plugin, true)))
                .flatten()
                .collect();
            self.tables.push(Table {
                part,
                place,
                hosts,
                specifiers,
                is_served: manager.setup() == Some(Setup::Xds),
            });
        }
    }

    /// ombre's filter in every chain that has it.
    pub fn own_filters(&self) -> impl Iterator<Item = &Filter<'v>> {
        let chains = self.managers.iter().flat_map(|manager| &manager.chains);
        chains
            .flat_map(|chain| &chain.filters)
            .filter(|filter| filter.ombre.is_some())
    }

    /// The cluster that the filter or the poller names, or else the usual name.
    pub fn controller_name(&self) -> String {
        let filters = self
            .own_filters()
            .filter_map(|filter| filter.ombre.as_ref());
        let mut all = filters.chain(self.poller.as_ref().map(|poller| &poller.ombre));
        all.find_map(Ombre::cluster)
            .unwrap_or(CONTROLLER)
            .to_owned()
    }

    /// The controller's cluster.
    pub fn controller(&self) -> Option<&Part<'v>> {
        self.clusters.get(self.controller_name().as_str())
    }

    /// Whether any chain has ombre's filter.
    pub fn has_filter(&self) -> bool {
        self.own_filters().next().is_some()
    }

    /// Whether it has ombre's filter or the controller's cluster.
    pub fn has_ombre(&self) -> bool {
        self.has_filter() || self.controller().is_some()
    }

    /// Whether it has the poller of the dynamic module.
    pub(crate) const fn has_module(&self) -> bool {
        self.poller.is_some()
    }

    /// The path of the wasm filter.
    pub fn filter_path(&self) -> Option<&'v str> {
        self.own_filters().find_map(|it| {
            it.config
                .as_ref()?
                .text("config.vm_config.code.local.filename")
        })
    }

    /// The name of a gRPC bridge that rewrites responses before ombre's filter sees them.
    pub fn later_bridge(&self) -> Option<&'v str> {
        let chains = self.managers.iter().flat_map(|manager| &manager.chains);
        let mut later =
            chains.flat_map(|chain| chain.filters.iter().skip_while(|it| it.ombre.is_none()));
        let bridges = ["grpc_web", "connect_grpc_bridge", "grpc_json_transcoder"];
        Some(later.find(|it| bridges.contains(&it.kind))?.name)
    }

    /// Whether a listener turns JSON requests into gRPC calls.
    pub(crate) fn has_transcoder(&self) -> bool {
        let chains = self.managers.iter().flat_map(|manager| &manager.chains);
        let mut filters = chains.flat_map(|chain| &chain.filters);
        filters.any(|it| it.kind == "grpc_json_transcoder")
    }

    /// The secrets and tokens of ombre's filters and poller.
    pub fn secrets(&self) -> impl Iterator<Item = &str> {
        let filters = self
            .own_filters()
            .filter_map(|filter| filter.ombre.as_ref());
        let all = filters.chain(self.poller.as_ref().map(|poller| &poller.ombre));
        let found = all
            .flat_map(|ombre| ["secret", "token"].map(|name| ombre.settings.get(name)?.as_str()));
        found.flatten().filter(|secret| !secret.is_empty())
    }

    /// Whether this may be what `ombre init` made of `original`: it has ombre, and one of its listeners.
    pub fn may_stem_from(&self, original: &Model<'_>) -> bool {
        let is_shared = |manager: &Manager<'_>| {
            original
                .managers
                .iter()
                .any(|other| other.place == manager.place)
        };
        self.has_ombre() && (self.managers.is_empty() || self.managers.iter().any(is_shared))
    }

    /// Whether Envoy has this cluster, or may get it from a control plane.
    pub fn may_have(&self, cluster: &str) -> bool {
        !self.has_all_clusters || self.clusters.contains_key(cluster)
    }

    /// Whether any listener has this set-up.
    pub(crate) fn has_setup(&self, setup: Setup) -> bool {
        self.managers
            .iter()
            .any(|manager| manager.setup() == Some(setup))
    }

    /// The routes of a manager.
    pub fn table_of(&self, manager: &Manager<'v>) -> Option<&Table<'v>> {
        self.tables.get(manager.table?)
    }

    /// The managers that have these routes.
    pub fn managers_of<'m>(
        &'m self,
        table: &'m Table<'v>,
    ) -> impl Iterator<Item = &'m Manager<'v>> {
        let has_it = move |manager: &&Manager<'v>| {
            self.table_of(manager)
                .is_some_and(|own| std::ptr::eq(own, table))
        };
        self.managers.iter().filter(has_it)
    }
}

impl<'v> Manager<'v> {
    fn of(part: Part<'v>, place: String, configuration: &'v Configuration) -> Self {
        let chain = |place, filters: Vec<Part<'v>>| Chain {
            place,
            filters: filters
                .into_iter()
                .map(|filter| Filter::of(filter, configuration))
                .collect(),
        };
        let mut chains = vec![chain(place.clone(), part.items("http_filters"))];
        for upgrade in part
            .items("upgrade_configs")
            .iter()
            .filter(|upgrade| upgrade.has("filters"))
        {
            let kind = upgrade.text("upgrade_type").unwrap_or_default();
            chains.push(chain(
                format!("the `{kind}` upgrades of {place}"),
                upgrade.items("filters"),
            ));
        }
        Self {
            part,
            place,
            chains,
            table: None,
        }
    }

    /// ombre's filter.
    pub fn ombre(&self) -> Option<&Ombre> {
        self.chains.iter().find_map(|chain| Some(chain.ombre()?.1))
    }

    /// `None` without ombre's filter.
    pub fn setup(&self) -> Option<Setup> {
        let ombre = self.ombre()?;
        match ombre.delivery == Delivery::Discovery || ombre.is_of_gateway() {
            true => Some(Setup::Xds),
            false => Some(Setup::Specifier),
        }
    }

    /// The mutations of its `early_header_mutation_extensions`.
    pub fn early_mutations(&self) -> Vec<Part<'v>> {
        let extensions = self
            .part
            .items("early_header_mutation_extensions")
            .into_iter();
        let configs = extensions.filter_map(|extension| extension.config(".HeaderMutation"));
        configs
            .flat_map(|config| config.items("mutations"))
            .collect()
    }

    /// Whether it removes a client's `x-traffic-tag`.
    pub(crate) fn removes_tag(&self) -> bool {
        let mut mutations = self.early_mutations().into_iter();
        mutations.any(|mutation| mutation.text("remove") == Some("x-traffic-tag"))
    }
}

impl<'v> Table<'v> {
    /// The routes of all hosts.
    pub fn routes(&self) -> impl Iterator<Item = (&Host<'v>, &Route<'v>)> {
        self.hosts
            .iter()
            .flat_map(|host| host.routes.iter().map(move |route| (host, route)))
    }

    /// ombre's specifier, if the route names one.
    pub fn specifier_of(&self, route: &Route<'v>) -> Option<&Specifier<'v>> {
        let Action::Specifier(name) = route.action else {
            return None;
        };
        self.specifiers
            .iter()
            .find(|specifier| specifier.name == name)
    }

    /// Whether the route follows the filter's choice.
    pub fn follows_filter(&self, route: &Route<'v>) -> bool {
        self.is_served || self.specifier_of(route).is_some()
    }

    /// Names a route in a sentence.
    pub fn place_of(&self, host: &Host<'v>, route: &Route<'v>) -> String {
        let (number, path, hosts) = (route.number, route.path, host.domains.join(", "));
        format!("route {number} `{path}` of {} (hosts {hosts})", self.place)
    }
}
