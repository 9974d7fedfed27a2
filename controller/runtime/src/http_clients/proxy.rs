//! Which requests go through the proxies of `HTTP_PROXY`, `HTTPS_PROXY` and `ALL_PROXY`.

use reqwest::{ClientBuilder, NoProxy, Proxy};

/// A proxy would take these for its own machine.
const LOOPBACK: &str = "localhost,127.0.0.0/8,::1";

/// Where a client's servers usually are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Destination {
    /// Outside the network. They are reached through the proxy.
    External,
    /// In the same network. They are reached through the proxy only with `OMBRE_PROXY_INTERNAL=1`.
    Internal,
}

/// The proxies of this process.
#[derive(Clone, Debug)]
pub(super) struct Proxies {
    proxies: Vec<Proxy>,
    includes_internal: bool,
}

impl Proxies {
    /// Reads the variables in the order of reqwest's own rules, and likewise ignores a value that is not a URL.
    pub(super) fn new(env: impl Fn(&str) -> Option<String>) -> Self {
        let variable = |name: &str| env(name).or_else(|| env(&name.to_lowercase()));
        let excluded = format!("{LOOPBACK},{}", variable("NO_PROXY").unwrap_or_default());
        let excluded = NoProxy::from_string(&excluded);
        let proxies = [
            variable("HTTP_PROXY").map(Proxy::http),
            variable("HTTPS_PROXY").map(Proxy::https),
            variable("ALL_PROXY").map(Proxy::all),
        ];
        let proxies = proxies.into_iter().flatten().flatten();
        Self {
            proxies: proxies.map(|it| it.no_proxy(excluded.clone())).collect(),
            includes_internal: env("OMBRE_PROXY_INTERNAL")
                .is_some_and(|it| it == "1" || it == "true"),
        }
    }

    pub(super) fn apply(&self, builder: ClientBuilder, destination: Destination) -> ClientBuilder {
        let applies = destination == Destination::External || self.includes_internal;
        let proxies = self.proxies.iter().filter(|_| applies).cloned();
        proxies.fold(builder.no_proxy(), ClientBuilder::proxy)
    }
}
