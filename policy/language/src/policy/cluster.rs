//! A cluster that Envoys get by xDS.

mod health_check;
mod limits;
mod tls;

use std::collections::HashSet;
use std::net::SocketAddr;

use ombre_release::duration::Millis;

use super::names::{Unique, check_cluster, check_span, host_and_port, socket_address};
pub use crate::raw::Health;
use crate::raw::{RawCluster, RawEndpoint, RawHealthCheck, RawOutlierDetection};
use crate::report::Field;
pub use health_check::{HealthCheck, Probe};
pub use limits::{CircuitBreakers, OutlierDetection};
pub use tls::{SIGNATURE_ALGORITHMS, SubjectName, UpstreamTls};

/// The cluster of the controller itself. `ombre bootstrap` writes it.
pub const OWN_CLUSTER: &str = "ombre_xds";

/// Envoy sums weights in 32 bits.
const MAX_WEIGHT: u32 = 1000;
const MAX_ENDPOINTS: usize = 10_000;
const CONNECT_TIMEOUT: Millis = Millis::from_secs(1);

/// A validated cluster.
#[derive(Clone, Debug, PartialEq)]
pub struct Cluster {
    /// Its name in versions and listeners.
    pub name: String,
    /// Its hosts.
    pub hosts: Hosts,
    /// The longest time to connect: 1 ms to a day.
    pub connect_timeout: Millis,
    /// TLS to the hosts.
    pub tls: Option<UpstreamTls>,
    /// Whether the hosts speak HTTP/2.
    pub http2: bool,
    /// The limits of one Envoy's traffic to it.
    pub circuit_breakers: CircuitBreakers,
    /// When to eject a host; `None` for never.
    pub outlier_detection: Option<OutlierDetection>,
    /// How its hosts are probed; `None` for not at all.
    pub health_check: Option<HealthCheck>,
}

/// The hosts of a cluster.
#[derive(Clone, Debug, PartialEq)]
pub enum Hosts {
    /// A list of addresses: at least one, all different.
    Endpoints(Vec<Endpoint>),
    /// All addresses of a DNS name.
    Dns {
        /// The name. It is not an IP address.
        host: String,
        /// The port, not 0.
        port: u16,
    },
}

/// A host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The address. Its port is not 0.
    pub address: SocketAddr,
    /// Its weight relative to the other hosts, 1 to 1000.
    pub weight: u32,
    /// Whether it gets requests.
    pub health: Health,
}

impl Cluster {
    pub(crate) fn validate(at: &Field<'_>, raw: &RawCluster, known: &mut Unique) -> Option<Self> {
        let name_at = at.key("name");
        check_cluster(&name_at, &raw.name);
        known.check(&name_at, &raw.name);
        if raw.name == OWN_CLUSTER {
            name_at.error(format!(
                "`{OWN_CLUSTER}` is reserved for ombre: choose another name"
            ));
        }
        let connect_timeout = raw.connect_timeout.unwrap_or(CONNECT_TIMEOUT);
        check_span(&at.key("connect_timeout"), connect_timeout);
        let hosts = hosts(at, raw);
        let dns = match &hosts {
            Some(Hosts::Dns { host, .. }) => Some(host.as_str()),
            Some(Hosts::Endpoints(_)) | None => None,
        };
        let tls = raw.tls.as_ref();
        let tls = tls.map(|raw| UpstreamTls::validate(&at.key("tls"), raw, dns));
        let sni = tls.as_ref().and_then(|tls| tls.sni.as_deref());
        let health_check = match &raw.health_check {
            RawHealthCheck::Off => None,
            RawHealthCheck::On(raw) => {
                let at = at.key("health_check");
                Some(HealthCheck::validate(&at, raw, sni.or(dns)))
            }
        };
        let breakers_at = at.key("circuit_breakers");
        let circuit_breakers = CircuitBreakers::validate(&breakers_at, &raw.circuit_breakers);
        let outlier_at = at.key("outlier_detection");
        let outlier_detection = match &raw.outlier_detection {
            RawOutlierDetection::Off => None,
            RawOutlierDetection::On(raw) => Some(OutlierDetection::validate(&outlier_at, raw)),
        };
        Some(Self {
            name: raw.name.clone(),
            hosts: hosts?,
            connect_timeout,
            tls,
            http2: raw.http2,
            circuit_breakers,
            outlier_detection,
            health_check,
        })
    }
}

fn hosts(at: &Field<'_>, raw: &RawCluster) -> Option<Hosts> {
    match (&raw.endpoints, &raw.dns) {
        (Some(list), None) => Some(Hosts::Endpoints(endpoints(&at.key("endpoints"), list))),
        (None, Some(dns)) => {
            let (host, port) = at.key("dns").take(host_and_port(dns))?;
            Some(Hosts::Dns { host, port })
        }
        (Some(_), Some(_)) | (None, None) => {
            at.error("give either `endpoints`, like `[10.0.0.1:8080]`, or `dns`, like `checkout.internal:8080`");
            None
        }
    }
}

fn endpoints(at: &Field<'_>, list: &[RawEndpoint]) -> Vec<Endpoint> {
    if list.is_empty() {
        at.error("is empty: a cluster has at least one host");
    } else if list.len() > MAX_ENDPOINTS {
        at.error(format!("has {} hosts: at most {MAX_ENDPOINTS}", list.len()));
    }
    let mut seen = HashSet::new();
    let endpoints = at.items(list).filter_map(|(at, raw)| {
        let (at, text, weight, health) = match raw {
            RawEndpoint::Address(text) => (at, text, 1, Health::Healthy),
            RawEndpoint::Full(raw) => {
                let weight = raw.weight.unwrap_or(1);
                if !(1..=MAX_WEIGHT).contains(&weight) {
                    let at = at.key("weight");
                    at.error(format!("`{weight}` is not between 1 and {MAX_WEIGHT}"));
                }
                (at.key("address"), &raw.address, weight, raw.health)
            }
        };
        let address = at.take(socket_address(text))?;
        if !seen.insert(address) {
            at.error(format!("`{address}` is listed twice"));
        }
        Some(Endpoint {
            address,
            weight,
            health,
        })
    });
    endpoints.collect()
}
