//! The administrator's settings: the kind of proxy, and what each namespace may use.

use std::collections::BTreeMap;

use ombre_language::Field;
use ombre_language::load::{SourceFile, load_other};
use ombre_language::problem::Problems;
use serde::Deserialize;
use url::Url;

use crate::names::{CLUSTER_DOMAIN, Proxy, is_label};

/// The file of `ombre serve --kubernetes`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    proxy: Proxy,
    #[serde(default = "cluster_domain")]
    pub(crate) cluster_domain: String,
    #[serde(default)]
    pub(crate) namespaces: BTreeMap<String, Grant>,
    #[serde(default)]
    pub(crate) hold: Hold,
    #[serde(default)]
    pub(crate) balance: Balance,
    /// Its policies cover the pods of all namespaces.
    #[serde(default = "istio_namespace")]
    pub(crate) istio_namespace: String,
}

/// What holds a new template of a workload back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Hold {
    /// The chart's admission policy pauses the Deployment when its template changes.
    Admission,
    /// ombre keeps the Deployment paused.
    #[default]
    Pause,
}

/// What the gateway connects to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Balance {
    /// The ready pods of a Service's EndpointSlices.
    #[default]
    Pods,
    /// A Service's ClusterIP, or the DNS name of a headless one.
    Services,
}

/// What the Releases of a namespace may use beyond its own Services.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Grant {
    /// Names, `*.` before a domain, or `*`.
    pub(crate) hosts: Vec<String>,
    /// Prefixes of the addresses that the controller may call for them.
    pub(crate) urls: Vec<String>,
    /// Whether they may query the store of guardrails, which has the metrics of all namespaces.
    pub(crate) guardrails: bool,
    /// Whether ombre may run candidates of its Deployments.
    pub(crate) workloads: bool,
}

fn cluster_domain() -> String {
    CLUSTER_DOMAIN.to_owned()
}

fn istio_namespace() -> String {
    "istio-system".to_owned()
}

impl Settings {
    /// Whether any namespace lets ombre run candidates.
    pub fn has_workloads(&self) -> bool {
        self.namespaces.values().any(|grant| grant.workloads)
    }

    /// Whether the gateway connects to pods instead of their Services.
    pub fn balances_over_pods(&self) -> bool {
        self.balance == Balance::Pods
    }

    pub(crate) fn manages(&self, namespace: &str) -> bool {
        self.namespaces
            .get(namespace)
            .is_some_and(|grant| grant.workloads)
    }

    /// Reads the file.
    ///
    /// # Errors
    /// Every problem in it.
    pub fn load(file: SourceFile) -> Result<Self, Problems> {
        load_other(file, |at, settings: Self| {
            if !is_domain(&settings.cluster_domain) {
                at.key("cluster_domain")
                    .error("is not a DNS domain: write it like `cluster.local`");
            }
            for (namespace, grant) in &settings.namespaces {
                let at = at.key("namespaces").key(namespace);
                if !is_label(namespace) {
                    at.error("is not a namespace: use lower-case letters, digits and `-`");
                }
                grant.check(&at);
            }
            settings
        })
    }

    /// The cluster's DNS domain.
    pub fn cluster_domain(&self) -> &str {
        &self.cluster_domain
    }

    /// What configures the Envoys.
    pub const fn proxy(&self) -> Proxy {
        self.proxy
    }
}

impl Grant {
    fn check(&self, at: &Field<'_>) {
        for (at, host) in at.key("hosts").items(&self.hosts) {
            if host != "*" && !is_domain(host.trim_prefix("*.")) {
                at.error(format!("`{host}` is not a host: write `shop.example.com`, `*.example.com` or `*`, in lower case and without a port"));
            }
        }
        for (at, url) in at.key("urls").items(&self.urls) {
            let is_http = |url: Url| matches!(url.scheme(), "http" | "https");
            if !Url::parse(url).is_ok_and(is_http) {
                at.error("is not an address: write it like `https://checks.example.com/shop/`");
            }
        }
    }
}

fn is_domain(name: &str) -> bool {
    name.split('.').all(is_label)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mistakes_are_named_with_their_place() {
        let grant = |text: &str| format!("proxy: istio\nnamespaces: {{ shop: {{ {text} }} }}");
        for (text, expected) in [
            ("{}".to_owned(), "proxy"),
            ("proxy: linkerd".to_owned(), "envoy-gateway"),
            (grant("host: [a]"), "hosts"),
            (grant("hosts: [a:80]"), "namespaces.shop.hosts[0]"),
            (grant("hosts: ['a.*']"), "namespaces.shop.hosts[0]"),
            (grant("urls: [a.test]"), "namespaces.shop.urls[0]"),
            (grant("").replace("shop", "'*'"), "is not a namespace"),
        ] {
            let name = "kubernetes.yaml".to_owned();
            let problems = Settings::load(SourceFile { name, text }).unwrap_err();
            assert!(problems.to_string().contains(expected), "{problems}");
        }
    }
}
