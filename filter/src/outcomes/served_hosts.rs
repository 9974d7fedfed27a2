//! A `Host` that each service has served, for probes without a URL. Applications such as Django report a request for any
//! other as an error. These names never leave Envoy.

use std::collections::BTreeMap;

use ombre_plan::probe::Probe;
use serde::{Deserialize, Serialize};

/// A DNS name and a port.
const LONGEST_HOST: usize = 260;

/// The first host of each service. A later one would restart its probe.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ServedHosts {
    by_service: BTreeMap<String, String>,
    #[serde(skip)]
    has_news: bool,
}

impl ServedHosts {
    /// A request for this host has succeeded.
    pub(super) fn note(&mut self, service: &str, host: &[u8]) {
        if !self.by_service.contains_key(service)
            && let Ok(host) = str::from_utf8(host)
            && (1..=LONGEST_HOST).contains(&host.len())
        {
            self.by_service.insert(service.into(), host.into());
            self.has_news = true;
        }
    }

    /// All of them, if one is new since the last call.
    pub fn take_news(&mut self) -> Option<&Self> {
        std::mem::take(&mut self.has_news).then_some(self)
    }

    /// Adds the services that another thread has seen.
    pub fn merge(&mut self, other: &Self) {
        for (service, host) in &other.by_service {
            if !self.by_service.contains_key(service) {
                self.by_service.insert(service.clone(), host.clone());
            }
        }
    }

    /// Gives each probe without a URL the host of its service.
    pub fn address(&self, mut probes: Vec<Probe>) -> Vec<Probe> {
        for probe in &mut probes {
            if let Some(host) = self.by_service.get(&probe.service) {
                probe.request.default_to(host);
            }
        }
        probes
    }
}
