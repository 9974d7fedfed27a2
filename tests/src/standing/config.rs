//! The files of a gateway: a plain Envoy configuration, what `ombre init --canary` writes for it, and a v2 for each service.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use anyhow::{Context, Result};
use json_patch::merge;
use serde_json::{Value, json};

use super::{GatewaySettings, Service, ServiceSettings};
use crate::controller::Controller;
use crate::envoy::Listeners;
use crate::feed::{self, Feed};
use crate::init;

/// The controller watches the policy's folder, so the logs stay out of it.
pub(super) const POLICY: &str = "policy/policy.yaml";
const TYPES: &str = "type.googleapis.com/envoy.extensions.filters";

pub(super) struct Files<'a> {
    pub(super) settings: &'a GatewaySettings,
    /// In the order of their settings.
    pub(super) services: &'a [Service],
    pub(super) listeners: &'a Listeners,
    pub(super) dir: &'a Path,
}

impl Files<'_> {
    pub(super) fn write_policy(&self) -> Result<()> {
        let draft = tempfile::tempdir()?;
        self.init(draft.path(), self.services.iter().map(canary).collect())?;
        let written = fs::read_to_string(draft.path().join("policy.yaml"))?;
        let mut policy: Value = serde_saphyr::from_str(&written)?;
        let services = policy.get_mut("services").and_then(Value::as_array_mut);
        let services = services.context("`init` wrote no services")?;
        for settings in &self.settings.services {
            let is_own = |it: &&mut Value| it.get("name").is_some_and(|it| *it == *settings.name);
            let service = services.iter_mut().find(is_own);
            let service = service.with_context(|| format!("`init` left out {}", settings.name))?;
            add_v2(service, settings, self.settings.feed);
            for fields in &settings.fields {
                merge(service, &serde_saphyr::from_str(fields)?);
            }
        }
        if self.settings.feed != Feed::File {
            merge(&mut policy, &self.xds_resources());
        }
        fs::create_dir(self.dir.join("policy"))?;
        Ok(fs::write(self.dir.join(POLICY), format!("{policy:#}"))?)
    }

    /// Envoy's configuration for the written policy.
    pub(super) fn envoy(&self, controller: &Controller) -> Result<String> {
        let GatewaySettings { feed, filter, .. } = *self.settings;
        if feed != Feed::File {
            let (socket, admin) = (controller.xds_socket(), self.listeners.admin.address());
            let options = ["--filter", filter.name()];
            return feed::bootstrap(feed, "envoy-1", &socket, admin, &options);
        }
        let services = self.services.iter().zip(&self.settings.services);
        let with_slots = services.filter(|(_, settings)| settings.has_slots);
        let mut options = Vec::from_iter(with_slots.map(|(service, _)| canary(service)));
        options.push(format!("--policy={POLICY}"));
        self.init(self.dir, options)
    }

    fn init(&self, dir: &Path, options: Vec<String>) -> Result<String> {
        let options = Vec::from_iter(options.iter().map(String::as_str));
        let plain = format!("{:#}", self.plain_envoy());
        init::adopt(self.settings.filter, &plain, dir, &options)
    }

    fn plain_envoy(&self) -> Value {
        let hosts = self.services.iter().map(|Service { name, .. }| {
            let route = json!({ "match": { "prefix": "/" }, "route": { "cluster": name } });
            json!({ "name": name, "domains": [name], "routes": [route] })
        });
        let router = json!({ "@type": format!("{TYPES}.http.router.v3.Router") });
        let manager = json!({
            "@type": format!("{TYPES}.network.http_connection_manager.v3.HttpConnectionManager"),
            "stat_prefix": "traffic",
            "http_filters": [{ "name": "router", "typed_config": router }],
            "route_config": { "virtual_hosts": Vec::from_iter(hosts) },
        });
        let listener = json!({
            "name": "traffic",
            "address": address(self.listeners.traffic.address()),
            "filter_chains": [{ "filters": [{ "name": "http", "typed_config": manager }] }],
        });
        let clusters = self.services.iter().flat_map(|service| {
            let [stable, _canary, v2] = clusters(service);
            [stable, v2].map(|(name, host)| {
                let endpoints = json!([{ "lb_endpoints": [{ "endpoint": { "address": address(host) } }] }]);
                json!({ "name": name, "load_assignment": { "cluster_name": name, "endpoints": endpoints } })
            })
        });
        json!({
            "node": { "id": "envoy-1", "cluster": "edge" },
            "admin": { "address": address(self.listeners.admin.address()) },
            "static_resources": { "listeners": [listener], "clusters": Vec::from_iter(clusters) },
        })
    }

    fn xds_resources(&self) -> Value {
        let clusters = self.services.iter().flat_map(clusters);
        let clusters = clusters.map(|(name, host)| json!({ "name": name, "endpoints": [host] }));
        let listener = json!({
            "name": "traffic",
            "address": self.listeners.traffic.address(),
            "default_cluster": self.services.first().map(|it| &it.name),
        });
        json!({ "clusters": Vec::from_iter(clusters), "listeners": [listener] })
    }
}

/// Follows the recipe for a second API version.
fn add_v2(service: &mut Value, settings: &ServiceSettings, feed: Feed) {
    let name = &settings.name;
    let mut v2 = json!({ "name": "v2", "cluster": format!("{name}_v2") });
    if settings.has_degrade_to {
        merge(&mut v2, &json!({ "degrade_to": "stable" }));
    }
    let route =
        |kind, path| json!({ "name": format!("{name}-{kind}"), "hosts": [name], "path": path });
    let mut routes = vec![route("api", "/api/{version}/{*rest}")];
    if feed != Feed::File {
        // Over xDS, only the policy's routes tell the services apart.
        routes.push(route("pages", "/{*rest}"));
        merge(service, &json!({ "bind": null }));
    }
    merge(
        service,
        &json!({ "detect": ["accept", "path"], "routes": routes }),
    );
    let fields = match settings.has_slots {
        true => json!({
            "versions": [
                { "name": "home", "cluster": name, "api": "v1" },
                { "name": "canary", "cluster": format!("{name}_canary"), "api": "v1" },
                v2,
            ],
        }),
        false => json!({
            "versions": [{ "name": "v1", "cluster": name }, v2],
            "default": "v1",
            "rollout": null,
            "degrade": { "rescue": null },
            "local_breaker": null,
        }),
    };
    merge(service, &fields);
}

fn canary(service: &Service) -> String {
    format!("--canary={}={}", service.name, service.canary.address())
}

fn clusters(service: &Service) -> [(String, SocketAddr); 3] {
    let name = &service.name;
    [
        (name.clone(), service.stable.address()),
        (format!("{name}_canary"), service.canary.address()),
        (format!("{name}_v2"), service.v2.address()),
    ]
}

fn address(at: SocketAddr) -> Value {
    json!({ "socket_address": { "address": at.ip(), "port_value": at.port() } })
}
