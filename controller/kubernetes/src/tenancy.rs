//! Keeps a Release within its namespace. All services of a policy share the filter and the controller, so whatever a
//! service could do to others, or make the controller do, needs a grant or is refused.

use ombre_language::Field;
use ombre_language::raw::{RawRoute, RawService, RawVerification, RawWrites};
use url::Url;

use crate::settings::{Grant, Settings};

/// A policy has room for 63 methods, which one namespace must not use up.
const METHODS: &str = "GET HEAD POST PUT DELETE CONNECT OPTIONS TRACE PATCH QUERY PROPFIND PROPPATCH MKCOL COPY MOVE LOCK UNLOCK";

/// A namespace under the administrator's settings.
pub(crate) struct Tenant<'s> {
    pub(crate) settings: &'s Settings,
    pub(crate) namespace: &'s str,
}

impl Tenant<'_> {
    /// Reports what the namespace may not do.
    pub(crate) fn check(&self, at: &Field<'_>, service: &RawService) {
        for (at, route) in at.key("routes").items(&service.routes) {
            // The routes of a bound Release only name parts of what goes to its own Services.
            if service.bind.is_none() {
                self.check_hosts(&at.key("hosts"), &route.hosts);
            }
            check_methods(&at, route);
        }
        if matches!(&service.verification, RawVerification::Token(it) if it.header.is_some()) {
            at.key("verification.header").error("would be removed from the requests of all namespaces: leave it out, and send `x-stage-token`");
        }
        let gates = service.rollout.as_ref().map(|it| it.gates.as_slice());
        for (at, gate) in at.key("rollout.gates").items(gates.unwrap_or_default()) {
            self.check_url(&at.key("url"), &gate.url);
            if gate.namespace.as_deref() != Some(self.namespace) {
                at.key("namespace")
                    .error("is not the namespace of the Release: leave it out");
            }
        }
        let Some(degrade) = &service.degrade else {
            return;
        };
        for (key, url) in degrade.sync_log.iter().flat_map(|it| it.urls()) {
            self.check_url(&at.key("degrade.sync_log").key(key), url);
        }
        if !degrade.guardrails.is_empty() && !self.grant().is_some_and(|it| it.guardrails) {
            let message = "can read the metrics of all namespaces";
            at.key("degrade.guardrails")
                .error(self.ungranted(message, "guardrails"));
        }
    }

    fn grant(&self) -> Option<&Grant> {
        self.settings.namespaces.get(self.namespace)
    }

    fn ungranted(&self, problem: &str, field: &str) -> String {
        let namespace = self.namespace;
        format!("{problem}: ask ombre's administrator for `namespaces.{namespace}.{field}`")
    }

    fn check_hosts(&self, at: &Field<'_>, hosts: &[String]) {
        if hosts.is_empty() && !self.owns("*") {
            at.error(
                "is missing, so the route would take the hosts of other namespaces: list its own",
            );
        }
        for (at, host) in at.items(hosts) {
            let lower = host.to_ascii_lowercase();
            if !self.owns(lower.trim_suffix('.')) {
                let problem = format!("`{host}` does not belong to this namespace");
                at.error(self.ungranted(&problem, "hosts"));
            }
        }
    }

    /// The most specific grant owns a host. A wildcard must not cover a host of another namespace, whose unmatched
    /// requests it would get.
    fn owns(&self, host: &str) -> bool {
        if let Some(namespace) = self.namespace_of(host) {
            return namespace == self.namespace;
        }
        let own = self.grant().into_iter().flat_map(|it| &it.hosts);
        let own = Vec::from_iter(own.filter(|grant| covers(grant, host)));
        let others = self.settings.namespaces.iter();
        let others = others.filter(|(namespace, _)| *namespace != self.namespace);
        let mut others = others.flat_map(|(_, grant)| &grant.hosts);
        !own.is_empty()
            && others.all(|other| match covers(other, host) {
                true => own.iter().any(|own| covers(other, own)),
                false => !covers(host, other),
            })
    }

    /// The namespace in the DNS name of a Service.
    fn namespace_of<'h>(&self, host: &'h str) -> Option<&'h str> {
        let short = host.strip_suffix(self.settings.cluster_domain.as_str());
        let short = short.and_then(|it| it.strip_suffix('.')).unwrap_or(host);
        short.strip_suffix(".svc")?.rsplit('.').next()
    }

    fn check_url(&self, at: &Field<'_>, url: &str) {
        let mut prefixes = self.grant().into_iter().flat_map(|it| &it.urls);
        if !prefixes.any(|prefix| is_below(url, prefix) == Some(true)) {
            // The address may contain a password.
            at.error(self.ungranted("is not an address that this namespace may call", "urls"));
        }
    }
}

fn check_methods(at: &Field<'_>, route: &RawRoute) {
    let writes = match &route.writes {
        Some(RawWrites::Methods(methods)) => methods.as_slice(),
        _ => &[],
    };
    for (field, methods) in [("methods", route.methods.as_slice()), ("writes", writes)] {
        for (at, method) in at.key(field).items(methods) {
            if METHODS.split(' ').all(|known| known != method) {
                at.error(format!(
                    "`{method}` is not a standard method: use one of {METHODS}"
                ));
            }
        }
    }
}

/// Whether `pattern` matches every host that `host` matches.
fn covers(pattern: &str, host: &str) -> bool {
    match pattern.strip_prefix('*') {
        Some(suffix) => host.ends_with(suffix),
        None => pattern == host,
    }
}

/// Compares parsed addresses: as texts, `http://a.test` would allow `http://a.test.example` and `http://a.test@other`.
fn is_below(url: &str, prefix: &str) -> Option<bool> {
    let (url, prefix) = (Url::parse(url).ok()?, Url::parse(prefix).ok()?);
    let rest = url
        .path()
        .strip_prefix(prefix.path().trim_end_matches('/'))?;
    // A server may resolve `..%2f` and `..;`, which the parser leaves alone.
    let is_inside = rest.is_empty() || rest.starts_with('/') && !rest.contains(['%', ';']);
    Some(url.origin() == prefix.origin() && is_inside)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::settings;

    #[test]
    fn most_specific_grant_owns_a_host() {
        let settings = settings(
            "proxy: istio
namespaces:
  shop: { hosts: [shop.example.com, '*.shop.example.com', shared.test] }
  web: { hosts: ['*.example.com', shared.test] }
  rest: { hosts: ['*'] }",
        );
        for (host, owners) in [
            ("shop.example.com", &["shop"][..]),
            ("a.b.shop.example.com", &["shop"]),
            ("*.shop.example.com", &["shop"]),
            ("myshop.example.com", &["web"]),
            ("*.blog.example.com", &["web"]),
            ("*.example.com", &[]),
            ("example.com", &["rest"]),
            ("shared.test", &["shop", "web"]),
            ("*", &[]),
            ("cart.new.svc", &["new"]),
            ("cart.shop.svc.cluster.local", &["shop"]),
            ("*.shop.svc.cluster.local", &["shop"]),
            ("*.svc.cluster.local", &[]),
            ("cart.shop.svc.example.org", &["rest"]),
        ] {
            let mut found = vec!["shop", "web", "rest", "new"];
            found.retain(|namespace| {
                let settings = &settings;
                Tenant {
                    settings,
                    namespace,
                }
                .owns(host)
            });
            assert_eq!(found, owners, "{host}");
        }
    }

    #[test]
    fn address_must_be_below_its_prefix() {
        for (url, expected) in [
            ("http://checks.test/shop", true),
            ("http://CHECKS.test:80/shop/smoke?to=%20", true),
            ("http://checks.test/shops", false),
            ("http://checks.test/shop/../admin", false),
            ("http://checks.test/shop/..%2fadmin", false),
            ("http://checks.test/shop/..;/admin", false),
            ("http://checks.test:81/shop", false),
            ("https://checks.test/shop", false),
            ("http://checks.test.example/shop", false),
            ("http://checks.test@other.test/shop", false),
            ("checks.test/shop", false),
        ] {
            let found = is_below(url, "http://checks.test/shop/") == Some(true);
            assert_eq!(found, expected, "{url}");
        }
    }
}
