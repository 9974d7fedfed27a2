//! Finds an Envoy's route tables, and the hosts that each serves.

use std::collections::BTreeSet;

use super::document::Part;
use super::dump::DYNAMIC;
use super::paths::{policy_host, probe_host, rank};
use super::routes::{Reader, Route};
use crate::envoys::config_dump::{any, is_of_type, is_ombre};

/// The HTTP side of an Envoy.
#[derive(Default)]
pub(super) struct Routing<'v> {
    pub(super) managers: Vec<Manager<'v>>,
    /// The names of all clusters.
    pub(super) clusters: BTreeSet<&'v str>,
    /// What cannot be read as a table, with the reason.
    pub(super) unread: Vec<String>,
}

/// The HTTP connection manager of one filter chain.
pub(super) struct Manager<'v> {
    pub(super) part: Part<'v>,
    pub(super) listener: String,
    pub(super) route_config: Part<'v>,
    pub(super) has_ombre: bool,
    /// Empty if an earlier manager has the same `route_config`.
    pub(super) tables: Vec<Table<'v>>,
}

/// A virtual host.
pub(super) struct Table<'v> {
    pub(super) domains: Vec<&'v str>,
    /// The hosts that only other tables name, and whose requests this listener routes here.
    pub(super) other_hosts: Vec<String>,
    /// In the order in which Envoy tries them.
    pub(super) routes: Vec<Route<'v>>,
}

impl<'v> Routing<'v> {
    pub(super) fn of(root: &Part<'v>) -> Self {
        let all = |list: &str| {
            ["static_resources", DYNAMIC]
                .map(|at| root.items(&format!("{at}.{list}")))
                .concat()
        };
        let clusters = all("clusters");
        let reader = Reader::new(root, &clusters);
        let mut routing = Self {
            clusters: clusters.iter().filter_map(|it| it.text("name")).collect(),
            ..Self::default()
        };
        if root.get("dynamic_resources.lds_config").is_some() && root.get(DYNAMIC).is_none() {
            routing.unread.push(
                "the listeners of `lds_config`: `ombre init --envoy-admin` reads them".to_owned(),
            );
        }
        let discovered = all("route_configs");
        for listener in all("listeners") {
            let port = listener
                .number("address.socket_address.port_value")
                .unwrap_or_default();
            let name = listener
                .text("name")
                .map_or_else(|| format!("port {port}"), |it| format!("listener `{it}`"));
            let chains = [
                listener.items("filter_chains"),
                listener.items("default_filter_chain"),
            ];
            for chain in chains.iter().flatten() {
                let configs = chain
                    .items("filters")
                    .into_iter()
                    .filter_map(|it| it.get("typed_config"));
                for manager in configs.filter(|it| is_of_type(it.value, "HttpConnectionManager")) {
                    routing.add(manager, &name, chain, &discovered, &reader);
                }
            }
        }
        routing.find_other_hosts();
        routing
    }

    /// The tables of all managers.
    pub(super) fn tables(&self) -> impl Iterator<Item = &Table<'v>> {
        self.managers.iter().flat_map(|it| &it.tables)
    }

    /// A policy knows neither listeners nor ports, so a host that it names also counts where Envoy has only a wildcard.
    fn find_other_hosts(&mut self) {
        let domains = self.tables().flat_map(|table| &table.domains);
        let hosts = BTreeSet::from_iter(domains.filter_map(|it| policy_host(it)));
        for Manager { tables, .. } in &mut self.managers {
            for host in &hosts {
                let rank = |table: &Table<'_>| {
                    table
                        .domains
                        .iter()
                        .filter_map(|it| rank(it, &probe_host(host)))
                        .max()
                };
                let chosen = tables
                    .iter_mut()
                    .filter(|it| rank(it).is_some())
                    .max_by_key(|it| rank(it));
                if let Some(table) = chosen.filter(|it| !it.domains.contains(&host.as_str())) {
                    table.other_hosts.push(host.clone());
                }
            }
        }
    }

    fn add(
        &mut self,
        part: Part<'v>,
        listener: &str,
        chain: &Part<'v>,
        discovered: &[Part<'v>],
        reader: &Reader<'v>,
    ) {
        let wanted = part.text("rds.route_config_name");
        let named = discovered
            .iter()
            .find(|it| wanted.is_some() && it.text("name") == wanted);
        let Some(route_config) = part.get("route_config").or_else(|| named.cloned()) else {
            return self.unread.push(format!(
                "the routes of {listener}: they are not in the configuration"
            ));
        };
        let is_known = self
            .managers
            .iter()
            .any(|it| it.route_config.pointer == route_config.pointer);
        let mut tables = Vec::new();
        let hosts = route_config.items("virtual_hosts");
        for host in hosts.iter().filter(|_| !is_known) {
            let domains = host.texts("domains");
            if host.get("matcher").is_some() {
                let domains = domains.join(", ");
                self.unread.push(format!(
                    "the hosts {domains} of {listener}: they have a `matcher`"
                ));
            }
            tables.push(Table {
                domains,
                other_hosts: Vec::new(),
                routes: reader.routes(host),
            });
        }
        // Clients of a filter chain that is chosen by SNI send that name as their host.
        if let [only] = tables.as_mut_slice()
            && only.domains == ["*"]
        {
            only.domains
                .extend(chain.texts("filter_chain_match.server_names"));
        }
        let has_ombre = any(part.get("http_filters").map(|it| it.value), &is_ombre);
        let listener = listener.to_owned();
        self.managers.push(Manager {
            part,
            listener,
            route_config,
            has_ombre,
            tables,
        });
    }
}
