//! Released names that ombre no longer uses.

use super::is_name;

/// A domain of a virtual host in a policy, which has no ports, no `shop.*` and no IPv6 addresses. `None` is any host.
#[deprecated = "a service with `bind` needs no hosts"]
pub fn policy_host(domain: &str) -> Option<String> {
    let host = domain.split(':').next()?.trim_end_matches('.');
    let mut labels = host.trim_prefix("*.").split('.');
    (host.len() <= 253 && labels.all(is_name)).then(|| host.to_ascii_lowercase())
}
