//! Translates a policy to Envoy's resources. A pure function: the same policy gives the same bytes, because
//! versions are hashes of them.

mod access_log;
mod cluster;
mod drain;
mod endpoint;
mod extension;
mod health_check;
mod listener;
mod pods;
mod proto;
mod rescue;
mod route;
#[cfg(test)]
mod tests;
mod tls;

use std::collections::BTreeMap;
use std::net::SocketAddr;

use envoy_types::pb::envoy::config::route::v3::RouteConfiguration;
use ombre_language::policy::{Hosts, Policy};
use prost::Message;

use crate::node::{Node, NodeFilter};
use crate::snapshot::{Resource, Revisions, Snapshot, Type};
pub use pods::POD_LIFETIME;

/// Where an Envoy gets ombre.wasm.
#[derive(Clone, Debug)]
pub enum FilterCode {
    /// From this path on its machine.
    File(String),
    /// In every version of the resource.
    Inline(&'static [u8]),
}

impl From<String> for FilterCode {
    fn from(path: String) -> Self {
        Self::File(path)
    }
}

/// The filter.
#[derive(Clone, Debug)]
pub struct Extension<Code = String> {
    /// The path of ombre.wasm on Envoy's machine, or any [`FilterCode`].
    pub wasm: Code,
    /// The policy and the decisions, in the format of the filter's configuration.
    pub configuration: Vec<u8>,
    /// Their revisions.
    pub revisions: Revisions,
}

/// Envoys with the same listeners and kind of filter, and therefore the same resources.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeGroup {
    /// Their names, in the order of the policy.
    pub listeners: Vec<String>,
    /// Their filter.
    pub filter: NodeFilter,
}

impl NodeGroup {
    /// The group of an Envoy.
    pub fn of(policy: &Policy, node: &Node) -> Self {
        let text = |key: &str| node.metadata().get(key).map(String::as_str);
        let listeners = policy.listeners().iter();
        let listeners = listeners.filter(|listener| listener.nodes.cover(node.cluster(), text));
        Self {
            listeners: listeners.map(|listener| listener.name.clone()).collect(),
            filter: node.filter().clone(),
        }
    }
}

/// All resources of a group: the clusters, the filter, its listeners and their routes.
pub fn of(
    policy: &Policy,
    extension: &Extension<impl Clone + Into<FilterCode>>,
    group: &NodeGroup,
) -> Snapshot {
    let mut snapshot = filter(extension, &group.filter);
    for cluster in policy.clusters() {
        let message = cluster::message(cluster);
        insert(&mut snapshot, Type::Cluster, &cluster.name, &message);
        if let Some(twin) = cluster::for_upgrades(cluster) {
            insert(&mut snapshot, Type::Cluster, &twin.name, &twin);
        }
        if let Hosts::Endpoints(endpoints) = &cluster.hosts {
            let message = endpoint::message(&cluster.name, endpoints);
            insert(&mut snapshot, Type::Endpoint, &cluster.name, &message);
        }
    }
    for pair in policy.needs().flat_map(|needs| needs.rescues) {
        for message in rescue::clusters(&pair).filter(|_| !policy.clusters().is_empty()) {
            insert(&mut snapshot, Type::Cluster, &message.name, &message);
        }
    }
    let services = route::Services::of(policy);
    let listeners = policy.listeners().iter();
    for listener in listeners.filter(|one| group.listeners.contains(&one.name)) {
        let message = listener::message(listener, group.filter.kind);
        insert(&mut snapshot, Type::Listener, &listener.name, &message);
        let message = route::message(listener, &services);
        insert(&mut snapshot, Type::Route, &listener.name, &message);
    }
    snapshot
}

/// A snapshot of this policy in which some clusters balance over pods, which are given by cluster. Envoy forgets them
/// after [`POD_LIFETIME`], unless the number of `renewals` has risen by one.
pub fn with_pods(
    snapshot: &Snapshot,
    policy: &Policy,
    pods: &BTreeMap<String, Vec<SocketAddr>>,
    renewals: u64,
) -> Snapshot {
    let routes = snapshot.of(Type::Route).values();
    let mut snapshot = snapshot.clone();
    for mut routes in routes.flat_map(|resource| RouteConfiguration::decode(resource.body())) {
        pods::keep_bodies(&mut routes);
        insert(&mut snapshot, Type::Route, &routes.name, &routes);
    }
    for cluster in policy.clusters() {
        if let Some(own) = pods.get(&cluster.name) {
            for message in pods::clusters(cluster) {
                insert(&mut snapshot, Type::Cluster, &message.name, &message);
            }
            let list = pods::endpoints(cluster, own, renewals);
            insert(&mut snapshot, Type::Endpoint, &list.cluster_name, &list);
        }
    }
    for pair in policy.needs().flat_map(|needs| needs.rescues) {
        // A ClusterIP would give one pod all first attempts of an HTTP/2 connection.
        let members = policy.clusters().iter().filter(|it| {
            pods.contains_key(&it.name)
                && (it.name == pair.stable || it.name == pair.candidate && !it.http2)
        });
        let stand_ins =
            members.filter_map(|it| Some((it.name.as_str(), pods::through_service(it)?)));
        let stand_ins = BTreeMap::from_iter(stand_ins);
        for message in rescue::composites_with(&pair, |it| stand_ins.get(it).cloned()) {
            insert(&mut snapshot, Type::Cluster, &message.name, &message);
        }
    }
    snapshot
}

/// A snapshot for an Envoy that is about to stop. It keeps serving, and asks its clients to reconnect.
pub fn draining(snapshot: &Snapshot) -> Snapshot {
    let (mut snapshot, cluster) = (snapshot.clone(), drain::cluster());
    insert(&mut snapshot, Type::Cluster, &cluster.name, &cluster);
    snapshot
}

/// Only the filter, for Envoys that cannot have the rest yet.
pub fn filter(extension: &Extension<impl Clone + Into<FilterCode>>, own: &NodeFilter) -> Snapshot {
    let mut snapshot = Snapshot::new(extension.revisions);
    let code = own.wasm.clone().map(FilterCode::File);
    let code = code.unwrap_or_else(|| extension.wasm.clone().into());
    let message = extension::message(code, &extension.configuration, own.kind);
    insert(&mut snapshot, Type::Extension, extension::NAME, &message);
    snapshot
}

fn insert(snapshot: &mut Snapshot, kind: Type, name: &str, message: &impl Message) {
    snapshot.insert(kind, Resource::new(name, message.encode_to_vec()));
}
