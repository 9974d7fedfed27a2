//! The pods behind Services, for the Envoys that get their clusters from ombre. Pods change too often to be part of the
//! policy, which is stored and has a history. So the policy names each Service's own address, and every controller adds the
//! pods from its own watch.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use serde::Deserialize;
use serde_json::Value;

use crate::json::{list, text};
use crate::names::{DOCUMENTS, Key};
use crate::objects::Listing;
use crate::service::Service;

/// The Services and EndpointSlices of all namespaces.
#[derive(Clone, Debug, Default)]
pub struct Directory {
    pub(crate) services: Listing<Service>,
    pub(crate) slices: Listing<Slice>,
}

/// The clusters that Releases use, each with its Service and port.
#[derive(Debug, Default)]
pub struct ServiceClusters(Vec<(String, Key, u16)>);

/// What ombre keeps of an EndpointSlice.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Slice {
    service: String,
    /// By the name of the Service's port, which may be empty.
    ports: BTreeMap<String, u16>,
    ready: Vec<IpAddr>,
    /// The names of the pods that are shutting down.
    terminating: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Endpoint {
    addresses: Vec<String>,
    conditions: Conditions,
    target_ref: Target,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Conditions {
    ready: Option<bool>,
    terminating: Option<bool>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Target {
    name: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Port {
    name: String,
    port: Option<u16>,
}

impl Directory {
    /// Whether the API server has listed both kinds, or a request for them has failed.
    pub fn is_answered(&self) -> bool {
        self.services.items.is_some() && self.slices.items.is_some() || self.failure().is_some()
    }

    /// Why the pods may be outdated.
    pub fn failure(&self) -> Option<&str> {
        self.services
            .failure
            .as_deref()
            .or(self.slices.failure.as_deref())
    }

    /// The addresses of the ready pods, by cluster. A cluster that is left out keeps the hosts that the policy gives it.
    /// While the API server is away, these are the last known pods.
    pub fn pods(&self, clusters: &ServiceClusters) -> BTreeMap<String, Vec<SocketAddr>> {
        let Some(all) = &self.slices.items else {
            return BTreeMap::new();
        };
        let mut slices = BTreeMap::<_, Vec<&Slice>>::new();
        for (key, slice) in all {
            let service = (key.namespace.as_str(), slice.service.as_str());
            slices.entry(service).or_default().push(slice);
        }
        let found = clusters.0.iter().filter_map(|(cluster, key, port)| {
            let service = self.services.get(key)?;
            let port = service.pod_port(*port)?;
            let own = slices.get(&(key.namespace.as_str(), key.name.as_str()));
            let own = || own.into_iter().flatten().filter(|it| !it.ready.is_empty());
            // Hand-written slices may name no port, and still give a headless Service its DNS records.
            if own().next().is_some() && own().all(|it| !it.ports.contains_key(port)) {
                return None;
            }
            let addresses = own()
                .flat_map(|slice| slice.addresses(port))
                .filter(|address| service.has_family_of(address.ip()));
            // A pod can be in two slices while it moves between them.
            let addresses = BTreeSet::from_iter(addresses);
            Some((cluster.clone(), Vec::from_iter(addresses)))
        });
        found.collect()
    }

    /// The pods of a namespace that are shutting down, as the name of a Service and the name of the pod.
    pub fn terminating(&self, namespace: &str) -> BTreeSet<(String, String)> {
        let all = self.slices.items.iter().flatten();
        let own = all.filter(|(key, _)| key.namespace == namespace);
        own.flat_map(|(_, slice)| {
            let pods = slice.terminating.iter();
            pods.map(|pod| (slice.service.clone(), pod.clone()))
        })
        .collect()
    }
}

impl ServiceClusters {
    /// Reads the documents of a policy, by name and text. The clusters of policy files never count.
    pub fn of<'d>(mut documents: impl Iterator<Item = (&'d str, &'d str)>) -> Self {
        let shared = documents.find(|(name, _)| *name == DOCUMENTS);
        let shared: Value = shared
            .and_then(|(_, text)| serde_json::from_str(text).ok())
            .unwrap_or_default();
        let clusters = list(&shared, "/clusters").filter_map(|cluster| {
            let name = text(cluster, "/name");
            let (host, port) = name.rsplit_once(".svc:")?;
            let (service, namespace) = host.split_once('.')?;
            Some((
                name.to_owned(),
                Key::new(namespace, service),
                port.parse().ok()?,
            ))
        });
        Self(clusters.collect())
    }
}

impl Slice {
    /// Reads the fields `ports` and `endpoints`, which are JSON.
    #[cfg_attr(
        not(any(feature = "client", test)),
        expect(dead_code, reason = "only the client reads objects")
    )]
    pub(crate) fn new(service: &str, ports: &str, endpoints: &str) -> Self {
        let ports: Vec<Port> = serde_json::from_str(ports).unwrap_or_default();
        let endpoints: Vec<Endpoint> = serde_json::from_str(endpoints).unwrap_or_default();
        let ports = ports.into_iter().filter_map(|it| Some((it.name, it.port?)));
        let mut slice = Self {
            service: service.to_owned(),
            ports: ports.collect(),
            ..Self::default()
        };
        for endpoint in endpoints {
            // With `publishNotReadyAddresses`, a terminating pod is ready too.
            if endpoint.conditions.terminating == Some(true) {
                slice.terminating.push(endpoint.target_ref.name);
            } else if endpoint.conditions.ready != Some(false) {
                // Kubernetes defines no meaning for further addresses.
                let address = endpoint.addresses.first();
                slice
                    .ready
                    .extend(address.and_then(|it| it.parse::<IpAddr>().ok()));
            }
        }
        slice
    }

    fn addresses(&self, port: &str) -> impl Iterator<Item = SocketAddr> {
        let number = self.ports.get(port).copied();
        let ready = self.ready.iter();
        ready.filter_map(move |ip| Some(SocketAddr::new(*ip, number?)))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::json;

    use super::*;

    const CLUSTER: &str = "cart.shop.svc:80";

    fn pod(ip: &str, conditions: Value) -> Value {
        json!({ "addresses": [ip], "conditions": conditions, "targetRef": { "name": ip } })
    }

    /// The Service `shop/cart` with these further fields, among pods that it must not get.
    fn directory(mut service: Value) -> Directory {
        service["ports"] = json!([
            { "name": "quic", "port": 80, "protocol": "UDP" },
            { "name": "http", "port": 80, "targetPort": "web" },
        ]);
        let ready = |ip| pod(ip, json!({ "ready": true }));
        let slices = [
            (
                "shop",
                "cart",
                8080,
                json!([ready("10.1.0.2"), pod("10.1.0.1", json!({}))]),
            ),
            ("shop", "cart", 9090, json!([ready("10.1.0.3")])),
            (
                "shop",
                "cart",
                8080,
                json!([ready("10.1.0.2"), ready("fd00::2"), ready("a.test")]),
            ),
            (
                "shop",
                "cart",
                8080,
                json!([pod("10.1.0.4", json!({ "ready": false }))]),
            ),
            (
                "shop",
                "cart",
                8080,
                json!([pod(
                    "10.1.0.5",
                    json!({ "ready": true, "terminating": true })
                )]),
            ),
            ("shop", "cart", 8080, Value::Null),
            ("shop", "search", 8080, json!([ready("10.1.0.6")])),
            ("other", "cart", 8080, json!([ready("10.1.0.7")])),
        ];
        let slices = slices
            .iter()
            .enumerate()
            .map(|(index, (namespace, service, port, pods))| {
                let ports =
                    json!([{ "name": "metrics", "port": 1 }, { "name": "http", "port": port }]);
                let slice = Slice::new(service, &ports.to_string(), &pods.to_string());
                (Key::new(namespace, &index.to_string()), Arc::new(slice))
            });
        let service = Arc::new(Service::deserialize(service).unwrap());
        let mut directory = Directory::default();
        directory.services.items = Some([(Key::new("shop", "cart"), service)].into());
        directory.slices.items = Some(slices.collect());
        directory
    }

    fn pods(directory: &Directory) -> Option<String> {
        let shared = json!({ "clusters": [{ "name": CLUSTER }, { "name": "gone.shop.svc:80" }] });
        let file = json!({ "clusters": [{ "name": "cart.shop.svc:080" }] });
        let (shared, file) = (shared.to_string(), file.to_string());
        let documents = [("gateway.yaml", &*file), (DOCUMENTS, &*shared)];
        let mut pods = directory.pods(&ServiceClusters::of(documents.into_iter()));
        let own = pods.remove(CLUSTER);
        assert_eq!(pods, BTreeMap::new());
        own.map(|own| Vec::from_iter(own.iter().map(ToString::to_string)).join(" "))
    }

    #[test]
    fn cluster_gets_the_ready_pods_of_its_service() {
        let all = Some("10.1.0.1:8080 10.1.0.2:8080 10.1.0.3:9090");
        for (service, expected) in [
            (json!({ "clusterIP": "10.0.0.1" }), all),
            (
                json!({ "clusterIP": "None", "sessionAffinity": "ClientIP" }),
                all,
            ),
            (
                json!({ "clusterIP": "fd00::1", "ipFamilies": ["IPv6", "IPv4"] }),
                Some("[fd00::2]:8080"),
            ),
            (
                json!({ "clusterIP": "10.0.0.1", "sessionAffinity": "ClientIP" }),
                None,
            ),
            (
                json!({ "clusterIP": "10.0.0.1", "internalTrafficPolicy": "Local" }),
                None,
            ),
            (
                json!({ "clusterIP": "10.0.0.1", "trafficDistribution": "PreferClose" }),
                None,
            ),
            (json!({ "type": "ExternalName" }), None),
        ] {
            assert_eq!(
                pods(&directory(service.clone())).as_deref(),
                expected,
                "{service}"
            );
        }
    }

    #[test]
    fn slices_without_the_port_leave_the_dns_name() {
        let mut directory = directory(json!({ "clusterIP": "None" }));
        let ready = json!([pod("10.1.0.1", json!({}))]).to_string();
        for (ports, endpoints, expected) in [
            ("null", &*ready, None),
            (r#"[{ "port": 8080 }]"#, &ready, None),
            (r#"[{ "name": "http" }]"#, &ready, None),
            ("null", "null", Some("")),
        ] {
            let slice = Arc::new(Slice::new("cart", ports, endpoints));
            directory.slices.items = Some([(Key::new("shop", "own"), slice)].into());
            assert_eq!(pods(&directory).as_deref(), expected, "{ports}");
        }
    }

    #[test]
    fn failed_watch_leaves_the_last_pods_or_the_policy() {
        let mut directory = directory(json!({ "clusterIP": "10.0.0.1" }));
        let before = pods(&directory);
        directory.slices.failure = Some("refused".to_owned());
        assert_eq!(pods(&directory), before);
        directory.slices.items = None;
        assert!(directory.is_answered());
        assert_eq!(pods(&directory), None);
    }

    #[test]
    fn terminating_pods_are_those_of_one_namespace() {
        let directory = directory(json!({ "clusterIP": "None" }));
        let expected = ("cart".to_owned(), "10.1.0.5".to_owned());
        assert_eq!(directory.terminating("shop"), [expected].into());
        assert_eq!(directory.terminating("other"), [].into());
    }
}
