//! Whether a version's Service can serve requests.

use ombre_kubernetes::names::{ANY_PORT, ServiceRef};
use serde_json::Value;

use crate::catalog::{DESTINATION_RULE, ENDPOINT_SLICE, POD, SERVICE};
use crate::manifest::{has_labels, items, text};
use crate::setup::{Setup, is_external};

/// Why a Service of a namespace has no ready endpoint, and the fix. `None` also where that is not known.
pub(crate) fn lack(namespace: &str, service: &ServiceRef, setup: &Setup<'_>) -> Option<String> {
    let (ServiceRef { name, port, subset }, catalog) = (service, setup.catalog);
    let Some(object) = catalog.find(SERVICE, namespace, name) else {
        return Some(format!("the Service `{name}` does not exist: create it"));
    };
    if is_external(object) {
        return None;
    }
    if *port != ANY_PORT
        && !items(object, "/spec/ports")
            .iter()
            .any(|own| own.get("port").is_some_and(|own| own == port))
    {
        return Some(format!("the Service `{name}` has no port {port}: add it"));
    }
    let is_own = |slice: &&Value| {
        slice
            .pointer("/metadata/labels/kubernetes.io~1service-name")
            .is_some_and(|own| own == name)
    };
    let slices = catalog.within(ENDPOINT_SLICE, namespace);
    let mut ready = slices
        .into_iter()
        .filter(is_own)
        .flat_map(|slice| items(slice, "/ready"));
    let Some(subset) = subset else {
        return ready
            .next()
            .is_none()
            .then(|| format!("the Service `{name}` has no ready endpoint: start its pods"));
    };
    let Some(defined) = find_subset(namespace, name, subset, setup) else {
        return Some(format!(
            "no DestinationRule of `{name}` has the subset `{subset}`: add it"
        ));
    };
    // An endpoint without a pod has labels that are not known.
    let is_in_subset = |pod: &Value| {
        let pod = pod
            .as_str()
            .and_then(|pod| catalog.find(POD, namespace, pod));
        pod.is_none_or(|pod| has_labels(pod.pointer("/metadata/labels"), defined.get("labels")))
    };
    (!ready.any(is_in_subset))
        .then(|| format!("the subset `{subset}` of `{name}` has no ready pod: start one"))
}

/// A DestinationRule may stand in the namespace of a client, or in the mesh's.
fn find_subset<'a>(
    namespace: &str,
    name: &str,
    subset: &str,
    setup: &Setup<'a>,
) -> Option<&'a Value> {
    let full = format!("{name}.{namespace}.svc.{}", setup.domain);
    let applies = |rule: &&Value| match text(rule, "/spec/host").unwrap_or_default() {
        host if host == name => text(rule, "/metadata/namespace") == Some(namespace),
        host => host
            .strip_prefix('*')
            .map_or(host == full, |suffix| full.ends_with(suffix)),
    };
    let mut subsets = setup
        .catalog
        .all(DESTINATION_RULE)
        .filter(applies)
        .flat_map(|rule| items(rule, "/spec/subsets"));
    subsets.find(|own| text(own, "/name") == Some(subset))
}
