//! The HTTP filters of a listener, and ombre's among them.

use ombre_plan::filter_kind::FilterKind;
use serde_json::{Value, json};

use crate::configuration::Configuration;
use crate::document::Part;

/// The name of the RBAC filter without rules that makes Envoy select the route.
pub(crate) const SELECT_ROUTE: &str = "select_route";
/// The name of the filter that `init` adds to count the statuses of gRPC calls.
pub(crate) const GRPC_STATS: &str = "ombre_grpc_stats";

/// The `http_filters` of a connection manager, or the `filters` of one of its `upgrade_configs`.
pub struct Chain<'v> {
    /// Such as ``listener `edge` ``.
    pub place: String,
    /// In the order in which requests pass them.
    pub filters: Vec<Filter<'v>>,
}

/// An HTTP filter.
pub struct Filter<'v> {
    /// Its item of the list.
    pub part: Part<'v>,
    /// Its name in the list.
    pub name: &'v str,
    /// The name of the extension, such as `jwt_authn`. Empty if it is unknown.
    pub kind: &'v str,
    /// The fields of its `typed_config`, also if that came by ECDS.
    pub config: Option<Part<'v>>,
    /// Set if this is ombre's filter.
    pub ombre: Option<Ombre>,
}

/// ombre's filter, or the module's poller.
#[derive(Clone, Debug)]
pub struct Ombre {
    /// How Envoy runs it.
    pub kind: FilterKind,
    /// How it gets policies.
    pub delivery: Delivery,
    /// Its JSON configuration. Empty if it has none.
    pub settings: Value,
}

/// How a filter gets policies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// The filter entry polls the controller itself.
    Entry,
    /// A bootstrap extension polls the controller.
    Poller,
    /// The controller sends the filter's configuration by ECDS.
    Discovery,
}

/// The module's bootstrap extension, which polls the controller.
pub struct Poller<'v> {
    /// Its item of `bootstrap_extensions`.
    pub part: Part<'v>,
    /// Its kind and settings.
    pub ombre: Ombre,
}

impl<'v> Chain<'v> {
    /// The position of ombre's filter, and its settings.
    pub fn ombre(&self) -> Option<(usize, &Ombre)> {
        let mut filters = self.filters.iter().enumerate();
        filters.find_map(|(at, filter)| Some((at, filter.ombre.as_ref()?)))
    }

    /// ombre's filter, and the route selection that `init` puts after it.
    pub(crate) fn own_filters(&self) -> impl Iterator<Item = &Filter<'v>> {
        let is_own = |filter: &&Filter<'_>| {
            let has_rules = |config: &Part<'_>| config.has("rules") || config.has("matcher");
            filter.ombre.is_some()
                || filter.name == SELECT_ROUTE && !filter.config.as_ref().is_some_and(has_rules)
        };
        self.filters
            .iter()
            .filter(is_own)
            .filter(|_| self.ombre().is_some())
    }
}

impl<'v> Filter<'v> {
    pub(crate) fn of(part: Part<'v>, configuration: &'v Configuration) -> Self {
        let name = part.text("name").unwrap_or_default();
        let is_discovered = part.has("config_discovery");
        let discovered = || configuration.discovered_filter(name)?.get("typed_config");
        let typed = part
            .get("typed_config")
            .or_else(discovered)
            .map(|any| any.typed());
        let kind = kind_of(typed.as_ref().map_or(name, |(url, _)| url));
        let config = typed.map(|(_, fields)| fields);
        let mut ombre = config.as_ref().and_then(|config| Ombre::of(name, config));
        if is_discovered && (ombre.is_some() || name.starts_with("ombre")) {
            let found = ombre.get_or_insert_with(|| Ombre::new(FilterKind::Wasm, None));
            found.delivery = Delivery::Discovery;
        }
        Self {
            part,
            name,
            kind,
            config,
            ombre,
        }
    }

    /// The `StringValue` with the settings of ombre's filter.
    pub(crate) fn settings_part(&self) -> Option<(&Part<'v>, &'static [&'static str])> {
        let path: &[&str] = match self.ombre.as_ref()?.kind {
            FilterKind::Wasm => &["config", "configuration"],
            FilterKind::Module => &["filter_config"],
        };
        Some((self.config.as_ref()?, path))
    }
}

/// `cors` of the type `envoy.extensions.filters.http.cors.v3.Cors`, or of the name `envoy.filters.http.cors`.
pub(crate) fn kind_of(name: &str) -> &str {
    let rest = name
        .split_once("filters.http.")
        .map_or("", |(_, rest)| rest);
    rest.split('.').next().unwrap_or_default()
}

impl Ombre {
    fn new(kind: FilterKind, settings: Option<&str>) -> Self {
        let settings = settings.and_then(|text| serde_json::from_str(text).ok());
        Self {
            kind,
            delivery: Delivery::Poller,
            settings: settings
                .filter(Value::is_object)
                .unwrap_or_else(|| json!({})),
        }
    }

    fn of(name: &str, config: &Part<'_>) -> Option<Self> {
        if config.text("filter_name") == Some("ombre_worker") {
            return Some(Self::new(
                FilterKind::Module,
                config.text("filter_config.value"),
            ));
        }
        let plugin = config.get("config")?;
        let vm = plugin.text("vm_config.vm_id");
        let mut found = Self::new(FilterKind::Wasm, plugin.text("configuration.value"));
        let is_named = name == "ombre" || vm == Some("ombre");
        let has_code = plugin
            .get("vm_config.code")
            .is_some_and(|code| code.value.to_string().contains("/ombre.wasm"));
        if let Some(cluster) = found.cluster() {
            let is_entry = is_named || has_code || cluster.contains("ombre");
            found.delivery = Delivery::Entry;
            return is_entry.then_some(found);
        }
        (is_named || has_code).then_some(found)
    }

    /// The controller's cluster.
    pub fn cluster(&self) -> Option<&str> {
        self.settings.get("cluster")?.as_str()
    }

    /// The first part of the value of `x-ombre-route`.
    pub fn secret(&self) -> Option<&str> {
        self.settings.get("secret")?.as_str()
    }

    /// Whether Envoy Gateway has configured it, for the twins of its rules.
    pub(crate) fn is_of_gateway(&self) -> bool {
        self.settings.get("backend_header").is_some() && !self.has_specifier()
    }

    /// Whether it writes the keys of cluster specifiers.
    pub fn has_specifier(&self) -> bool {
        self.settings.get("specifier").and_then(Value::as_bool) == Some(true)
    }
}

impl<'v> Poller<'v> {
    pub(crate) fn find(bootstrap: &Part<'v>) -> Option<Self> {
        bootstrap
            .items("bootstrap_extensions")
            .into_iter()
            .find_map(|part| {
                let (_, config) = part.get("typed_config")?.typed();
                let is_own = config.text("extension_name") == Some("ombre_poller");
                let ombre = Ombre::new(FilterKind::Module, config.text("extension_config.value"));
                is_own.then_some(Self { part, ombre })
            })
    }
}
