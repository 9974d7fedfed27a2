//! With `PILOT_FILTER_GATEWAY_CLUSTER_CONFIG`, a gateway gets only the clusters that its routes name, which are neither the
//! candidate's nor the controller's. An annotation of the EnvoyFilter names them. From 1.30, istiod's incremental pushes
//! ignore that annotation and remove the clusters, so a VirtualService that matches no connection names them too.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::catalog::{Catalog, VIRTUAL_SERVICE};
use crate::manifest::{field, items, new_object, remove};
use crate::outcome::{File, Outcome};
use crate::route::{PLACEHOLDER_HOST, Route, RouteKind};

const ANNOTATION: &str = "envoyfilter.istio.io/referenced-services";
const GATEWAYS: &str = "/spec/gateways";

/// The host and the port of a cluster.
fn destination(cluster: &str) -> Option<(&str, u16)> {
    let mut parts = cluster.split('|');
    Some((parts.next_back()?, parts.nth(1)?.parse().ok()?))
}

pub(super) fn annotate(filter: &mut Value, clusters: &BTreeSet<String>) {
    let hosts = clusters.iter().filter_map(|cluster| {
        let (host, _) = destination(cluster)?;
        Some(format!("{}/{host}", host.split('.').nth(1)?))
    });
    let hosts = Vec::from_iter(BTreeSet::from_iter(hosts));
    if hosts.is_empty() {
        remove(filter, "/metadata/annotations", ANNOTATION);
    } else if let Some(annotation) = field(filter, &["metadata", "annotations", ANNOTATION]) {
        *annotation = json!(hosts.join(","));
    }
}

/// Writes the VirtualService `name`, which keeps these clusters on the gateways of a route.
pub(super) fn write_placeholder(
    name: &str,
    route: &Route,
    clusters: &BTreeSet<String>,
    catalog: &Catalog<'_>,
    outcome: &mut Outcome,
) {
    if route.kind != RouteKind::VirtualService {
        if outcome.has(&File::Patch(route.stem())) {
            outcome.note("if istiod has PILOT_FILTER_GATEWAY_CLUSTER_CONFIG, give the Gateway's proxies ISTIO_DELTA_XDS=false, or they lose the clusters of the candidate and the controller".to_owned());
        }
        return;
    }
    let destinations =
        BTreeSet::from_iter(clusters.iter().filter_map(|cluster| destination(cluster)));
    let weighted = |(host, port)| json!({ "destination": { "host": host, "port": { "number": port } }, "weight": 1 });
    let gateways = items(&route.object, GATEWAYS).iter();
    let original = catalog.find(VIRTUAL_SERVICE, &route.namespace, name);
    let mut object = original
        .cloned()
        .unwrap_or_else(|| new_object(VIRTUAL_SERVICE, &route.namespace, name));
    if let Some(spec) = field(&mut object, &["spec"]) {
        *spec = json!({
            "hosts": [PLACEHOLDER_HOST],
            "gateways": Vec::from_iter(gateways.filter(|gateway| *gateway != "mesh")),
            "tcp": [{ "match": [{ "port": 1 }], "route": Vec::from_iter(destinations.into_iter().map(weighted)) }],
        });
    }
    outcome.write(File::Patch(route.stem()), original, object);
}
