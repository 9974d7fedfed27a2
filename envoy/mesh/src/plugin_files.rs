//! What serves all routes of a mesh: the plugin, and for Envoy Gateway the EnvoyProxy.

use anyhow::{Context, ensure};

use crate::args::{Mesh, MeshArgs};
use crate::manifest::{objects, to_yaml};
use crate::plugin::{Proxies, TOKEN_SECRET, TOKEN_VARIABLE, secret_of};
use crate::route::MeshRoute;

/// The name of the plugin's file.
pub const PLUGIN: &str = "ombre-plugin.yaml";
const PROXY: &str = "ombre-proxy.yaml";

/// A plugin that this run writes, or that an earlier one wrote.
pub struct Plugin {
    /// The secret of twins.
    pub secret: String,
    /// The names and texts of the files to write.
    pub files: Vec<(&'static str, String)>,
    /// What the operator has to do beside applying them.
    pub notes: Vec<String>,
}

/// The proxies that serve a route.
pub struct RouteProxies(Mesh, Proxies);

impl RouteProxies {
    /// Reads the gateways of a route.
    ///
    /// # Errors
    /// When it names none, and needs one.
    pub fn of(route: &MeshRoute) -> anyhow::Result<Self> {
        Ok(Self(route.mesh, Proxies::of(route)?))
    }

    /// The plugin in the file `name`.
    ///
    /// # Errors
    /// When the file has no plugin with a secret.
    pub fn existing_plugin(&self, name: &str, manifest: &[u8]) -> anyhow::Result<Plugin> {
        let Self(mesh, proxies) = self;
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

    /// A new plugin. `authority` reads the certificates of `--delivery-ca`.
    ///
    /// # Errors
    /// When the options do not fit the mesh.
    pub fn new_plugin(
        &self,
        secret: String,
        args: &MeshArgs,
        authority: impl FnOnce() -> anyhow::Result<Option<String>>,
    ) -> anyhow::Result<Plugin> {
        let Self(mesh, proxies) = self;
        let filter = args.filter_url.as_ref().context(
            "the mesh has to download the filter: publish the file of `ombre filter` and name it with --filter-url, or name an existing plugin with --plugin",
        )?;
        ensure!(
            *mesh != Mesh::Istio || args.delivery_ca.is_none(),
            "--delivery-ca is for Envoy Gateway: in Istio, give the controller a sidecar for mutual TLS, or a DestinationRule with `tls`"
        );
        let mut files = vec![(PLUGIN, to_yaml(&proxies.plugins(filter, &secret, args))?)];
        let envoy_proxies = proxies.envoy_proxies(authority()?.as_deref(), args)?;
        if !envoy_proxies.is_empty() {
            files.insert(0, (PROXY, to_yaml(&envoy_proxies)?));
        }
        let token = format!(
            "copy the Secret `{TOKEN_SECRET}` from `{}` to the namespace of the proxies' pods, which need its `token` in the variable {TOKEN_VARIABLE}",
            args.controller_namespace
        );
        let selection = match proxies {
            Proxies::Sidecars(namespace) => format!("the plugin selects all sidecars of `{namespace}`: copy it to the namespaces of other clients"),
            Proxies::IngressGateway => "the plugin selects the pods with `istio: ingressgateway` in `istio-system`: edit it for another gateway, and copy it for sidecars".to_owned(),
            Proxies::Gateways(_) => format!("name the EnvoyProxy `ombre` in each Gateway's `spec.infrastructure.parametersRef`, or merge `{PROXY}` into the one that it has"),
        };
        Ok(Plugin {
            secret,
            files,
            notes: vec![selection, token],
        })
    }
}
