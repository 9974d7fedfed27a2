//! The options of `ombre init --for`.

use std::num::NonZeroU16;
use std::path::PathBuf;

use anyhow::{Context, ensure};
use ombre_kubernetes::names::{CLUSTER_DOMAIN, Proxy};
use url::Url;

use crate::manifest::{is_label, is_name};

/// A control plane that generates Envoy's configuration from Kubernetes resources.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Mesh {
    /// Reads VirtualServices, HTTPRoutes, GRPCRoutes and Services.
    Istio,
    /// Reads HTTPRoutes and GRPCRoutes.
    EnvoyGateway,
}

/// What `ombre init --for` needs beside the route.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Istio and Envoy Gateway")]
pub struct MeshArgs {
    /// Read manifests for this mesh, and write the plugin, the Releases and what lets their rules follow the filter.
    #[arg(long = "for", value_name = "MESH")]
    pub mesh: Option<Mesh>,
    /// The `oci://`, `https://` or `http://` URL from which the mesh downloads the filter, or for Istio a `file://`
    /// URL. Required for a new plugin, and replaces that of an existing one.
    #[arg(long, value_name = "URL", value_parser = filter_url, requires = "mesh")]
    pub filter_url: Option<Url>,
    /// Reuse this plugin and its secret instead of writing a new one. Defaults to `ombre-plugin.yaml` in the output
    /// directory, if it exists.
    #[arg(long, value_name = "FILE", requires = "mesh", conflicts_with_all = ["filter_url", "delivery_ca"])]
    pub plugin: Option<PathBuf>,
    /// The output directory. Defaults to the directory of the manifests.
    #[arg(long, value_name = "DIRECTORY", requires = "mesh")]
    pub out: Option<PathBuf>,
    /// Adopt only the routes of this namespace. It is also that of routes and Services that do not set one.
    #[arg(long, value_name = "NAME", value_parser = label, requires = "mesh")]
    pub namespace: Option<String>,
    /// Has no effect: a Release that is bound to its Service needs no hosts.
    #[arg(long = "host", value_name = "HOST", requires = "mesh")]
    pub hosts: Vec<String>,
    /// Adopt only the rules that route to this Service. May be repeated. `NAME:PORT` also gives the port of Istio
    /// destinations that have none, if the input lacks the Service. Without `--for`, adopt only this service or cluster.
    #[arg(long = "service", value_name = "NAME")]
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
        match self {
            Self::Istio => "VirtualService",
            Self::EnvoyGateway => "HTTPRoute",
        }
    }
}

impl MeshArgs {
    /// Checks that each `--service` can name a Kubernetes Service.
    ///
    /// # Errors
    /// When one cannot.
    pub fn check_services(&self) -> anyhow::Result<()> {
        for name in &self.services {
            service(name)
                .with_context(|| format!("invalid value '{name}' for '--service <NAME>'"))?;
        }
        Ok(())
    }

    /// The given options that only `--for` uses. clap lets them pass beside an option that conflicts with `--for`.
    pub fn ignored_without_mesh(&self) -> impl Iterator<Item = &'static str> {
        let options = [
            ("--out", self.out.is_some()),
            ("--namespace", self.namespace.is_some()),
            ("--plugin", self.plugin.is_some()),
            ("--filter-url", self.filter_url.is_some()),
            ("--delivery-ca", self.delivery_ca.is_some()),
        ];
        options
            .into_iter()
            .filter_map(|(name, is_given)| is_given.then_some(name))
    }

    pub(crate) fn includes(&self, namespace: &str) -> bool {
        self.namespace
            .as_ref()
            .is_none_or(|chosen| chosen == namespace)
    }

    pub(crate) fn chooses(&self, service: &str) -> bool {
        self.services.is_empty() || self.chosen_services().any(|(name, _)| name == service)
    }

    /// The names of `--service`, each with its port.
    pub(crate) fn chosen_services(&self) -> impl Iterator<Item = (&str, Option<u16>)> {
        self.services
            .iter()
            .map(|service| match service.split_once(':') {
                Some((name, port)) => (name, port.parse().ok()),
                None => (service.as_str(), None),
            })
    }

    pub(crate) fn required_filter_url(&self) -> anyhow::Result<&Url> {
        self.filter_url.as_ref().context(
            "the mesh has to download the filter: publish the file of `ombre filter` and name it with --filter-url, or name an existing plugin with --plugin",
        )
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

fn service(text: &str) -> anyhow::Result<String> {
    let (name, port) = text.split_once(':').unwrap_or((text, "1"));
    ensure!(
        port.parse::<NonZeroU16>().is_ok(),
        "write a port from 1 to 65535 after the `:`"
    );
    label(name).map(|_| text.to_owned())
}

fn domain(text: &str) -> anyhow::Result<String> {
    ensure!(
        is_name(text),
        "write a DNS name, such as `{CLUSTER_DOMAIN}`"
    );
    Ok(text.to_owned())
}
