//! Adds what the flags of `ombre init` ask for to a bootstrap, as an operator would before adopting it: canaries, API
//! versions, a node, a remote controller, the statistics sink and the module's poller.

use std::collections::BTreeSet;

use ombre_plan::filter_kind::FilterKind;
use serde_json::{Value, json};

use crate::adjustments;
use crate::api_version::ApiVersion;
use crate::bootstrap::{self, Bootstrap, ControllerAddress, Tls};
use crate::canary;
use crate::configuration::Configuration;
use crate::document::{Part, parse};
use crate::edits::{Edit, applied_within};
use crate::flags::{FlagError, Flags, address};
use crate::installation::{module_poller, socket_of};
use crate::model::Model;

pub(crate) const LOCAL_NODE: &str = "local-envoy";
const CLUSTERS: &str = "static_resources.clusters";
const NAMES: &str = "transport_socket.typed_config.common_tls_context.validation_context.match_typed_subject_alt_names";

/// Flags, and what they refer to.
pub struct Additions<'a> {
    flags: &'a Flags,
    socket: &'a str,
    token: Option<&'a str>,
    statistics: &'a str,
}

impl<'a> Additions<'a> {
    /// `token` is the content of `--token-file`, and `statistics` the regex of those that Envoy pushes.
    pub const fn new(
        flags: &'a Flags,
        socket: &'a str,
        token: Option<&'a str>,
        statistics: &'a str,
    ) -> Self {
        Self {
            flags,
            socket,
            token,
            statistics,
        }
    }

    /// The configuration with them. `notes` get what the operator should know.
    ///
    /// # Errors
    /// When a flag does not fit the configuration, or needs another one.
    pub fn apply(
        &self,
        configuration: &Configuration,
        notes: &mut Vec<String>,
    ) -> Result<Configuration, FlagError> {
        let model = Model::of(configuration);
        let root = &model.bootstrap;
        let new_node = self.new_node(&model);
        let node = new_node.or(root.text("node.id")).unwrap_or_default();
        self.check(&model, node)?;
        let mut edits = Vec::from_iter(new_node.map(|id| Edit::set(root, &["node", "id"], id)));
        for home in BTreeSet::from_iter(self.flags.homes()) {
            let cluster = canary::cluster(self.flags, home)?;
            edits.push(put(&model, cluster.derive(&model, notes)?));
        }
        for version in ApiVersion::all(self.flags)? {
            version.check(&model)?;
            for cluster in version.clusters(self.flags)? {
                edits.push(put(&model, cluster.derive(&model, notes)?));
            }
        }
        let bootstraps = self.bootstraps(&model, node)?;
        edits.extend(controller(&bootstraps).map(|cluster| put(&model, cluster)));
        edits.extend(model.controller().and_then(adjustments::keep_record));
        if let Some(first) = bootstraps.first()
            && self.flags.statistics
        {
            edits.extend(statistics(&model, &Part::root(first)));
        }
        if self.flags.filter == Some(FilterKind::Module) {
            let zone = root.text("node.locality.zone").unwrap_or_default();
            let poller = module_poller(
                &json!({ "cluster": model.controller_name(), "node": node, "zone": zone }),
            );
            edits.push(match &model.poller {
                Some(old) => Edit::replace(&old.part, poller),
                None => Edit::append(root, "bootstrap_extensions", poller),
            });
        }
        Ok(configuration.edited(&edits))
    }

    /// Without a name, the controller cannot tell a restart from an Envoy that is cut off, and deployments wait for it.
    /// Remote Envoys often share a file, so they get no default.
    fn new_node(&self, model: &Model<'_>) -> Option<&'a str> {
        let flags = self.flags;
        let is_local = flags.controller.is_empty()
            && model.controller().is_none_or(|it| socket_of(it).is_some());
        let lacks_name = !flags.canary.is_empty() && !model.bootstrap.has("node.id");
        flags
            .node
            .as_deref()
            .or((is_local && lacks_name).then_some(LOCAL_NODE))
    }

    fn check(&self, model: &Model<'_>, node: &str) -> Result<(), FlagError> {
        let flags = self.flags;
        let set = flags.fields();
        for (flag, needed) in [
            ("ca", "controller"),
            ("token-file", "controller"),
            ("san", "ca"),
            ("cert", "ca"),
            ("cert", "key"),
            ("key", "cert"),
        ] {
            if set.contains_key(flag) && !set.contains_key(needed) {
                return Err(FlagError::new(
                    format!("--{flag}"),
                    format!("it also needs --{needed}"),
                ));
            }
        }
        let needs_node =
            flags.cert.is_some() || flags.statistics || flags.filter == Some(FilterKind::Module);
        let mut own = model
            .own_filters()
            .filter_map(|filter| filter.ombre.as_ref());
        let (flag, problem) = if needs_node && node.is_empty() {
            (
                "--node",
                "client certificates, statistics and the module need a `node.id`: pass a unique one",
            )
        } else if flags
            .filter
            .is_some_and(|kind| own.any(|ombre| ombre.kind != kind))
        {
            (
                "--filter",
                "the configuration has the other filter already: start from the file without ombre",
            )
        } else if flags.statistics
            && !flags.controller.is_empty()
            && flags.cert.is_none()
            && self.token.is_none()
        {
            (
                "--statistics",
                "a remote controller needs --cert or --token-file to accept them",
            )
        } else {
            return Ok(());
        };
        Err(FlagError::new(flag, problem))
    }

    /// What `ombre bootstrap` writes for each controller. A local one needs that only for the sink and its HTTP/2.
    fn bootstraps(&self, model: &Model<'_>, node: &str) -> Result<Vec<Value>, FlagError> {
        let flags = self.flags;
        let mut controllers = Vec::new();
        for text in &flags.controller {
            let (host, port) =
                address(text).map_err(|error| FlagError::new("--controller", error))?;
            controllers.push(ControllerAddress::Network(host, port));
        }
        if controllers.is_empty() && flags.statistics {
            controllers.push(ControllerAddress::Socket(self.socket.to_owned()));
        }
        let write = |controller| {
            let settings = Bootstrap {
                id: node,
                cluster: node,
                metadata: &[],
                controller,
                token: self.token,
                tls: flags.ca.as_deref().map(|ca| Tls {
                    ca,
                    san: flags.san.as_deref(),
                    cert: flags.cert.as_deref(),
                    key: flags.key.as_deref(),
                }),
                filter: FilterKind::Wasm,
                delta: false,
                admin: ([127, 0, 0, 1], 0).into(),
                max_connections: 1,
                statistics: self.statistics,
            };
            parse(&bootstrap::write_named(&settings, &model.controller_name()))
                .map_err(|error| FlagError::new("--controller", error))
        };
        controllers.iter().map(write).collect()
    }
}

/// Adds a cluster to the bootstrap, so that a file of clusters needs no copy, or replaces that of an earlier run.
fn put(model: &Model<'_>, cluster: Value) -> Edit {
    let name = Part::root(&cluster).text("name");
    match model
        .bootstrap
        .items(CLUSTERS)
        .iter()
        .find(|old| old.text("name") == name)
    {
        Some(old) => Edit::replace(old, cluster),
        None => Edit::append(&model.bootstrap, CLUSTERS, cluster),
    }
}

/// One cluster for all controllers. Of several, Envoy prefers those that are up to date.
fn controller(bootstraps: &[Value]) -> Option<Value> {
    let clusters = Vec::from_iter(
        bootstraps
            .iter()
            .flat_map(|it| Part::root(it).items(CLUSTERS)),
    );
    let (first, others) = clusters.split_first()?;
    if others.is_empty() {
        return Some(first.value.clone());
    }
    let check = json!({
        "timeout": "1s", "interval": "1s", "no_traffic_interval": "1s", "initial_jitter": "0.001s",
        "unhealthy_threshold": 1, "healthy_threshold": 1,
        "http_health_check": { "path": "/healthz", "codec_client_type": "HTTP2" },
    });
    // A failed health check does not end a pending poll.
    let keepalive = first
        .descendants()
        .iter()
        .find_map(|it| it.get("connection_keepalive"))?;
    let mut edits = vec![
        Edit::set(first, &["type"], "STRICT_DNS"),
        Edit::append(first, "health_checks", check),
        Edit::set(
            first,
            &["common_lb_config", "healthy_panic_threshold", "value"],
            1,
        ),
        Edit::replace(&keepalive, json!({ "interval": "1s", "timeout": "2s" })),
    ];
    for list in ["load_assignment.endpoints", NAMES] {
        let items = others.iter().flat_map(|other| other.items(list));
        edits.extend(items.map(|item| Edit::append(first, list, item.value.clone())));
    }
    Some(applied_within(first, &edits))
}

fn statistics(model: &Model<'_>, source: &Part<'_>) -> Vec<Edit> {
    let root = &model.bootstrap;
    let mut edits = vec![Edit::set(root, &["stats_flush_interval"], "1s")];
    edits.extend(root.get("stats_flush_on_admin").as_ref().map(Edit::remove));
    for list in ["stats_sinks", "stats_config.histogram_bucket_settings"] {
        let present = root.items(list);
        let missing = source
            .items(list)
            .into_iter()
            .filter(|new| present.iter().all(|old| old.value != new.value));
        edits.extend(missing.map(|item| Edit::append(root, list, item.value.clone())));
    }
    edits
}
