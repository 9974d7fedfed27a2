//! What serves all routes of a mesh: the plugin, and for Envoy Gateway the EnvoyProxy and the ClientTrafficPolicy.

use anyhow::{Context, ensure};
use serde_json::Value;
use url::Url;

use crate::args::{Mesh, MeshArgs};
use crate::gateway::{self, Delivery, Gateways, NAME, Platform, TOKEN_SECRET, TOKEN_VARIABLE};
use crate::manifest::{objects, to_yaml};
use crate::plugin::{DELIVERY_PORT, Proxies, secret_of};
use crate::route::MeshRoute;

/// The name of the plugin's file.
pub const PLUGIN: &str = "ombre-plugin.yaml";
const PROXY: &str = "ombre-proxy.yaml";
/// The name of the ClientTrafficPolicy's file.
pub const CLIENT_TRAFFIC: &str = "ombre-client-traffic.yaml";

/// A plugin that this run writes, or that an earlier one wrote.
pub struct Plugin {
    /// The secret of twins.
    pub secret: String,
    /// The names and texts of the files to write.
    pub files: Vec<(&'static str, String)>,
    /// What the operator has to do beside applying them.
    pub notes: Vec<String>,
}

/// What the operator gives to `init`.
pub struct Input {
    mesh: Mesh,
    /// Missing if only the objects of Gateways that run the filter are brought up to date.
    pub route: Option<MeshRoute>,
    proxies: Proxies,
    objects: Vec<Value>,
}

impl Input {
    /// Reads a route, and the platform's objects beside it.
    ///
    /// # Errors
    /// When the manifest has neither one route with its gateways nor ombre's plugin for a Gateway.
    pub fn read(mesh: Mesh, manifest: &[u8], args: &MeshArgs) -> anyhow::Result<Self> {
        let objects = objects(manifest)?;
        let served = gateway::served(&objects);
        let has_route = objects.iter().any(|object| mesh.route().is_of(object));
        let (route, proxies) = if mesh == Mesh::EnvoyGateway && !has_route && !served.is_empty() {
            (None, Proxies::Gateways(served))
        } else {
            let route = MeshRoute::find(mesh, &objects, args)?;
            let proxies = Proxies::of(&route)?;
            (Some(route), proxies)
        };
        Ok(Self {
            mesh,
            route,
            proxies,
            objects,
        })
    }

    /// Whether it has ombre's plugin for a Gateway.
    fn has_plugin(&self) -> bool {
        self.mesh == Mesh::EnvoyGateway
            && self
                .objects
                .iter()
                .any(|object| gateway::entry_of(object).is_some())
    }

    /// The plugin in the file `name`.
    ///
    /// # Errors
    /// When the file has no plugin with a secret.
    pub fn existing_plugin(&self, name: &str, manifest: &[u8]) -> anyhow::Result<Plugin> {
        let Self { mesh, proxies, .. } = self;
        let mut plugins = objects(manifest)?;
        plugins.retain(|object| mesh.plugin().is_of(object));
        ensure!(!plugins.is_empty(), mesh.plugin().missing());
        let unchanged = format!("the twins have the secret of `{name}`, which is unchanged");
        Ok(Plugin {
            secret: secret_of(&plugins)?,
            files: Vec::new(),
            notes: [vec![unchanged], proxies.uncovered(&plugins)].concat(),
        })
    }

    /// A new plugin with this secret, or the one of the input with what it lacks. `authority` has the certificates of
    /// `--delivery-ca`.
    ///
    /// # Errors
    /// When the options do not fit the mesh, or one of the platform's objects cannot take ombre's entries.
    pub fn plugin(
        &self,
        secret: String,
        args: &MeshArgs,
        authority: Option<&str>,
    ) -> anyhow::Result<Plugin> {
        let mut plugin = match &self.proxies {
            Proxies::Gateways(gateways) => {
                self.gateway_plugin(gateways, secret, args, authority)?
            }
            proxies => istio_plugin(proxies, secret, args)?,
        };
        if !self.has_plugin() {
            plugin.notes.push(format!(
                "copy the Secret `{TOKEN_SECRET}` from `{}` to the namespace of the proxies' pods, which need its `token` in the variable {TOKEN_VARIABLE}",
                args.controller_namespace
            ));
        }
        Ok(plugin)
    }

    fn gateway_plugin(
        &self,
        gateways: &Gateways,
        secret: String,
        args: &MeshArgs,
        authority: Option<&str>,
    ) -> anyhow::Result<Plugin> {
        let platform = Platform {
            objects: &self.objects,
            gateways,
        };
        ensure!(
            args.filter_url
                .as_ref()
                .is_none_or(|url| url.scheme() != "file"),
            "Envoy Gateway cannot load a `file://` URL: publish the filter, and name it with `oci://`, `https://` or `http://`"
        );
        let known = self.objects.iter().find_map(gateway::entry_of);
        let secret = known.map_or(Ok(secret), |_| secret_of(&self.objects))?;
        let entry = || match known {
            Some(entry) => Ok(entry.clone()),
            None => Ok(gateway::plugin_entry(filter_url(args)?, &secret)),
        };
        let service = format!("{NAME}.{}.svc", args.controller_namespace);
        let delivery = Delivery {
            host: format!("{service}.{}", args.cluster_domain),
            service,
            port: DELIVERY_PORT,
            authority,
        };
        // In this order, no request meets the filter before its safeguards.
        let changes = [
            (PROXY, platform.proxies(&delivery)?),
            (CLIENT_TRAFFIC, platform.client_traffic()?),
            (PLUGIN, platform.plugins(entry)?),
        ];
        let (mut files, mut notes) = (Vec::new(), Vec::new());
        for (name, changes) in changes {
            notes.extend(changes.notes);
            if !changes.objects.is_empty() {
                files.push((name, to_yaml(&changes.objects)?));
            }
        }
        Ok(Plugin {
            secret,
            files,
            notes,
        })
    }
}

fn istio_plugin(proxies: &Proxies, secret: String, args: &MeshArgs) -> anyhow::Result<Plugin> {
    let plugin = proxies.wasm_plugin(filter_url(args)?, &secret, args);
    ensure!(
        args.delivery_ca.is_none(),
        "--delivery-ca is for Envoy Gateway: in Istio, give the controller a sidecar for mutual TLS, or a DestinationRule with `tls`"
    );
    let selection = match proxies {
        Proxies::Sidecars(namespace) => format!("the plugin selects all sidecars of `{namespace}`: copy it to the namespaces of other clients"),
        _ => "the plugin selects the pods with `istio: ingressgateway` in `istio-system`: edit it for another gateway, and copy it for sidecars".to_owned(),
    };
    Ok(Plugin {
        secret,
        files: vec![(PLUGIN, to_yaml(&[plugin])?)],
        notes: vec![selection],
    })
}

fn filter_url(args: &MeshArgs) -> anyhow::Result<&Url> {
    args.filter_url.as_ref().context(
        "the mesh has to download the filter: publish the file of `ombre filter` and name it with --filter-url, or name an existing plugin with --plugin",
    )
}
