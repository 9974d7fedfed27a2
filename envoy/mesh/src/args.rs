//! The options of `ombre init --for`.

use std::path::PathBuf;

use anyhow::ensure;
use ombre_kubernetes::names::{CLUSTER_DOMAIN, Proxy};
use url::Url;

use crate::gateway;
use crate::manifest::{Kind, is_label, is_name};

/// A control plane that generates Envoy's configuration from Kubernetes resources.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Mesh {
    /// Reads a VirtualService.
    Istio,
    /// Reads an HTTPRoute.
    EnvoyGateway,
}

/// What `ombre init --for` needs beside the route.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Istio and Envoy Gateway")]
pub struct MeshArgs {
    /// Read a route manifest for this mesh, and write the plugin, the route with twin rules, and its Release.
    #[arg(long = "for", value_name = "MESH")]
    pub mesh: Option<Mesh>,
    /// The `oci://`, `https://` or `http://` URL from which the mesh downloads the filter, or for Istio a `file://`
    /// URL. Required for a new plugin.
    #[arg(long, value_name = "URL", value_parser = filter_url, requires = "mesh")]
    pub filter_url: Option<Url>,
    /// Reuse this plugin and its secret instead of writing a new one. Defaults to `ombre-plugin.yaml` in the output
    /// directory, if it exists.
    #[arg(long, value_name = "FILE", requires = "mesh", conflicts_with_all = ["filter_url", "delivery_ca"])]
    pub plugin: Option<PathBuf>,
    /// The output directory. Defaults to the directory of the route's manifest.
    #[arg(long, value_name = "DIRECTORY", requires = "mesh")]
    pub out: Option<PathBuf>,
    /// The route's namespace, if the manifest does not set one.
    #[arg(long, value_name = "NAME", value_parser = label, requires = "mesh")]
    pub namespace: Option<String>,
    /// A host for the Release, replacing the route's hosts. May be repeated.
    #[arg(long = "host", value_name = "HOST", requires = "mesh")]
    pub hosts: Vec<String>,
    /// Adopt only the rules that route to this Service. May be repeated.
    #[arg(long = "service", value_name = "NAME", value_parser = label, requires = "mesh")]
    pub services: Vec<String>,
    /// The namespace of the controller's `ombre` Service.
    #[arg(long, value_name = "NAME", default_value = "ombre", value_parser = label, requires = "mesh")]
    pub controller_namespace: String,
    /// Connect to the controller over TLS, trusting the CA certificates in this PEM file. Envoy Gateway only.
    #[arg(long, value_name = "FILE", requires = "mesh")]
    pub delivery_ca: Option<PathBuf>,
    /// The cluster's DNS domain.
    #[arg(long, value_name = "DOMAIN", default_value = CLUSTER_DOMAIN, value_parser = domain, requires = "mesh")]
    pub cluster_domain: String,
}

impl Mesh {
    pub(crate) const fn proxy(self) -> Proxy {
        match self {
            Self::Istio => Proxy::Istio,
            Self::EnvoyGateway => Proxy::EnvoyGateway,
        }
    }

    /// The value of `--for`, and of the controller's `proxy`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Istio => "istio",
            Self::EnvoyGateway => "envoy-gateway",
        }
    }

    /// The `kind` of its routes.
    pub const fn route_kind(self) -> &'static str {
        self.route().name
    }

    pub(crate) const fn route(self) -> Kind {
        match self {
            Self::Istio => Kind::new("networking.istio.io", "VirtualService"),
            Self::EnvoyGateway => Kind::new("gateway.networking.k8s.io", "HTTPRoute"),
        }
    }

    pub(crate) const fn plugin(self) -> Kind {
        match self {
            Self::Istio => Kind::new("extensions.istio.io", "WasmPlugin"),
            Self::EnvoyGateway => gateway::EXTENSION,
        }
    }
}

fn filter_url(text: &str) -> anyhow::Result<Url> {
    let url = Url::parse(text).ok();
    let url = url.filter(|url| match url.scheme() {
        "oci" | "https" | "http" => url.has_host(),
        scheme => scheme == "file",
    });
    url.ok_or_else(|| {
        anyhow::anyhow!(
            "write a URL that begins with `oci://`, `https://`, `http://` or, for Istio, `file://`"
        )
    })
}

fn label(text: &str) -> anyhow::Result<String> {
    ensure!(
        is_label(text),
        "write up to 63 lower-case letters, digits and `-`"
    );
    Ok(text.to_owned())
}

fn domain(text: &str) -> anyhow::Result<String> {
    ensure!(
        is_name(text),
        "write a DNS name, such as `{CLUSTER_DOMAIN}`"
    );
    Ok(text.to_owned())
}
