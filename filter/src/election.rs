//! Polls without a bootstrap extension: every VM of a filter entry is a candidate, and the holder of a lease runs the
//! poller.

use std::time::Duration;

use ombre_plan::switches::Switches;

use crate::config::{EntryConfig, PollerConfig};
use crate::crashes::VmCount;
use crate::host::EnvoyHost;
use crate::lease::Lease;
use crate::poller::Poller;
use crate::shared_workers::{EntryVms, WorkerSet};

const LEASE: &str = "ombre/poller/1";
/// The longest time between two ticks: a quarter of the lease.
const TICK: Duration = Duration::from_millis(250);
/// A longer list of clusters is reported as unknown.
const LONGEST_ORIGINALS: usize = 4096;

/// One candidate, which polls while it is elected.
#[derive(Debug)]
pub struct Candidate<H> {
    host: H,
    config: EntryConfig,
    node: String,
    switches: Switches,
    lease: Lease,
    poller: Option<Poller<H, WorkerSet>>,
}

impl<H: EnvoyHost> Candidate<H> {
    /// A candidate of the Envoy with this name. Call it while Envoy configures.
    pub fn new(host: H, config: EntryConfig, node: String, switches: Switches) -> Self {
        host.create(LEASE);
        Self {
            lease: Lease::new(&host, LEASE),
            host,
            config,
            node,
            switches,
            poller: None,
        }
    }

    /// The longest time until its next tick.
    pub fn period(&self) -> Duration {
        self.poller.as_ref().map_or(TICK, Poller::period).min(TICK)
    }

    /// Renews the lease or takes it, and then polls.
    pub fn on_tick(&mut self) {
        if !self.lease.hold(&self.host) {
            self.poller = None;
            return;
        }
        let poller = self.poller.take().unwrap_or_else(|| self.new_poller());
        self.poller.insert(poller).on_tick();
    }

    /// As [`Poller::on_response`]. Only the holder of the lease may write documents.
    pub fn on_response(&mut self, token: u32, status: &[u8], body: impl FnOnce() -> Vec<u8>) {
        self.poller.take_if(|_| !self.lease.hold(&self.host));
        if let Some(poller) = &mut self.poller {
            poller.on_response(token, status, body);
        }
    }

    /// Lets another candidate take over at its next tick.
    pub fn resign(&mut self) {
        self.poller = None;
        self.lease.release(&self.host);
    }

    fn new_poller(&self) -> Poller<H, WorkerSet> {
        let originals = self.config.originals.as_ref().map(|all| all.join(" "));
        let is_header = |text: &String| {
            text.len() <= LONGEST_ORIGINALS && text.bytes().all(|it| matches!(it, b' '..=b'~'))
        };
        let entry = EntryVms {
            vms: VmCount::default(),
            originals: originals
                .filter(is_header)
                .unwrap_or_else(|| "*".to_owned()),
        };
        let config = PollerConfig {
            cluster: self.config.cluster.clone(),
            token: self.config.token.clone(),
        };
        let (host, workers) = (self.host.clone(), WorkerSet::of_entry(&self.host, entry));
        Poller::new(host, workers, config, &self.node, &self.switches).with_last_known()
    }
}

#[cfg(test)]
mod tests;
