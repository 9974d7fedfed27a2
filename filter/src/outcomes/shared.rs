//! The outcomes of one wasm VM. Every VM appends what it has counted to an outbox in shared memory, and the one that
//! holds a lease empties it and reports. That needs no poller, and so works over xDS too. Observations of experiments
//! need no sum, so each VM sends its own.

use std::time::Duration;

use ombre_plan::expiry::LeasedShare;
use ombre_plan::outcomes::{Batch, NamedUnits, Report};
use ombre_plan::probe::Probe;

use super::{Leases, Prober, Recorder, Reporter, ServedHosts, Uplink, Uploader};
use crate::documents::TurnRecord;
use crate::host::{Entropy, SharedMemory, Uploads};
use crate::lease::Lease;
use crate::shared_turns::write_lapse;

// The keys have the number of their format, because VMs of two releases overlap during an update.
const OUTBOX: &str = "ombre/outcomes/2";
const LEASE: &str = "ombre/reporter/2";
const TRAFFIC_OUTBOX: &str = "ombre/traffic/1";
const CHAINS_OUTBOX: &str = "ombre/chains/1";
const BODIES_OUTBOX: &str = "ombre/bodies/1";
const HOSTS: &str = "ombre/hosts/1";
const ZONE: &str = "ombre/zone/1";
const UPLINK: &str = "ombre/uplink/1";

/// What one VM counts, and its reporter.
#[derive(Debug)]
pub struct SharedOutcomes {
    /// Follows the requests of this VM.
    pub recorder: Recorder,
    /// Runs while this VM reports.
    prober: Prober,
    reporter: Reporter,
    uploader: Uploader,
    lease: Lease,
    leases: Leases,
    shares: Vec<LeasedShare>,
    /// Those of all VMs, as of this version of their key.
    hosts: (ServedHosts, Option<u32>),
    /// Read when this VM gets the lease.
    uplink: Option<Uplink>,
}

impl SharedOutcomes {
    /// Nothing counted yet.
    pub fn new(host: &impl Entropy) -> Self {
        Self {
            recorder: Recorder::default(),
            prober: Prober::default(),
            reporter: Reporter::new(host),
            uploader: Uploader::new(host),
            lease: Lease::new(host, LEASE),
            leases: Leases::default(),
            shares: Vec::new(),
            hosts: Default::default(),
            uplink: None,
        }
    }

    /// Tells all VMs where reports go. Call it while Envoy configures, because creating a key is not atomic.
    pub fn connect(memory: &impl SharedMemory, uplink: &Uplink) {
        memory.write(UPLINK, &postcard::to_vec(uplink).unwrap_or_default(), None);
        memory.create(OUTBOX);
        memory.create(TRAFFIC_OUTBOX);
        memory.create(CHAINS_OUTBOX);
        memory.create(BODIES_OUTBOX);
        memory.create(HOSTS);
        memory.create(LEASE);
    }

    /// Tells all VMs the Envoy's `node.locality.zone`.
    pub fn locate(memory: &impl SharedMemory, zone: &[u8]) {
        memory.write(ZONE, zone, None);
    }

    /// Envoy has replaced the configuration, which may have another uplink, and dropped its calls.
    pub fn on_configure(&mut self) {
        self.uplink = None;
        self.reporter.forget_call();
        self.uploader.forget_call();
    }

    /// Hands in what was counted, and reports if this VM holds the lease. `period` is the time between two reports;
    /// without one nothing is counted any more.
    pub fn on_tick(&mut self, host: &(impl SharedMemory + Uploads), period: Option<Duration>) {
        let now_us = host.now_us();
        self.recorder.heartbeat(period.and(Some(now_us)));
        let mut counted = self.recorder.take(now_us);
        self.recorder.note_open(&mut counted, now_us);
        if let Some(own) = self.recorder.hosts.take_news() {
            share_hosts(host, own);
        }
        let observer = &mut self.recorder.observer;
        if self.uploader.is_due(now_us / 1000, !observer.is_empty())
            && let Some(uplink) = read_uplink(host)
        {
            self.uploader
                .send(host, &uplink, |taken, room| observer.take(taken, room));
        }
        let Some(period) = period else {
            return;
        };
        if !self.lease.hold(host) {
            return self.hand_in(host, counted);
        }
        counted.merge_encoded(&drain(host, OUTBOX));
        self.follow_leases(host, &counted);
        let open = self.reporter.open();
        open.merge(&counted);
        if self.reporter.is_monitoring {
            let handed_in = drain(host, TRAFFIC_OUTBOX);
            self.reporter.open().traffic_mut().merge_encoded(&handed_in);
            self.reporter
                .open()
                .merge_encoded_chains(&drain(host, CHAINS_OUTBOX));
            self.reporter
                .open()
                .merge_encoded_bodies(&drain(host, BODIES_OUTBOX));
        }
        if self.uplink.is_none() {
            let zone = host.read(ZONE).0.unwrap_or_default();
            self.reporter.set_zone(&String::from_utf8_lossy(&zone));
            self.uplink = read_uplink(host);
        }
        if let Some(uplink) = &self.uplink {
            self.reporter.on_tick(host, uplink, period);
        }
    }

    /// As [`Reporter::set_monitoring`].
    pub const fn set_monitoring(&mut self, is_monitoring: bool) {
        self.reporter.set_monitoring(is_monitoring);
    }

    /// Names the shares that expire without a controller.
    pub fn set_leases(&mut self, shares: Vec<LeasedShare>) {
        self.shares = shares;
    }

    /// Runs the plan's probes, if this VM reports.
    pub fn probe(&mut self, host: &(impl SharedMemory + Uploads), probes: &[Probe]) {
        let own = if self.uplink.is_some() { probes } else { &[] };
        if !own.is_empty() {
            self.read_hosts(host);
        }
        let own = self.hosts.0.address(own.to_vec());
        self.prober.on_tick(host, &own, self.reporter.open());
    }

    /// As [`Reporter::on_response`].
    pub fn on_response(&mut self, host: &impl Uploads, token: u32, status: &[u8]) {
        self.reporter.on_response(host, token, status);
        self.uploader.on_response(host, token, status);
    }

    /// As [`Prober::on_response`], for all probes.
    pub fn on_probed(
        &mut self,
        host: &impl Uploads,
        token: u32,
        status: &[u8],
        body: &dyn Fn() -> Vec<u8>,
    ) {
        self.leases.prober.on_response(token, status, body);
        self.prober.on_response(token, status, body);
        self.prober.continue_runs(host);
    }

    /// This VM ends: another one reports what it has counted.
    pub fn on_end(&mut self, host: &(impl SharedMemory + Uploads)) {
        self.recorder.skip_backlog();
        let counted = self.recorder.take(host.now_us());
        self.hand_in(host, counted);
        self.lease.release(host);
    }

    fn follow_leases(&mut self, host: &(impl SharedMemory + Uploads), counted: &Batch) {
        let (before, is_renewed) = (host.lapse(), self.reporter.take_renewal());
        let state = (before.as_ref(), is_renewed);
        if !self.shares.is_empty() {
            self.read_hosts(host);
        }
        let seen = (counted, &self.hosts.0);
        let after = self.leases.on_tick(host, state, &self.shares, seen);
        if after != before {
            write_lapse(host, after.as_ref());
        }
    }

    fn read_hosts(&mut self, memory: &impl SharedMemory) {
        let (all, version) = memory.read(HOSTS);
        if version != self.hosts.1 {
            let all = postcard::from_bytes(&all.unwrap_or_default());
            self.hosts = (all.unwrap_or_default(), version);
        }
    }

    /// Appends what this VM has not reported to the outbox.
    fn hand_in(&mut self, memory: &impl SharedMemory, mut counted: Batch) {
        self.uplink = None;
        counted.merge(&self.reporter.resign());
        if let Some(traffic) = counted.traffic().filter(|it| !it.is_empty()) {
            append(memory, TRAFFIC_OUTBOX, &|bytes| traffic.encode_into(bytes));
        }
        if let Some(chains) = counted.take_encoded_chains() {
            append(memory, CHAINS_OUTBOX, &|bytes| bytes.extend(&chains));
        }
        if let Some(bodies) = counted.take_encoded_bodies() {
            append(memory, BODIES_OUTBOX, &|bytes| bytes.extend(&bodies));
        }
        if !counted.is_empty() {
            counted.trim(NamedUnits::OPEN);
            append(memory, OUTBOX, &|bytes| counted.encode_into(bytes));
        }
    }
}

fn share_hosts(memory: &impl SharedMemory, own: &ServedHosts) {
    memory.update(HOSTS, |before| {
        let mut all: ServedHosts = postcard::from_bytes(before).unwrap_or_default();
        all.merge(own);
        (postcard::to_vec(&all).unwrap_or_default(), ())
    });
}

fn append(memory: &impl SharedMemory, outbox: &str, encode: &dyn Fn(&mut Vec<u8>)) {
    memory.update(outbox, |before| {
        let mut after = before.to_vec();
        if after.len() < Report::LARGEST {
            encode(&mut after);
        }
        (after, ())
    });
}

fn drain(memory: &impl SharedMemory, outbox: &str) -> Vec<u8> {
    if memory.read(outbox).0.is_none_or(|all| all.is_empty()) {
        return Vec::new();
    }
    memory
        .update(outbox, |all| (Vec::new(), all.to_vec()))
        .unwrap_or_default()
}

fn read_uplink(memory: &impl SharedMemory) -> Option<Uplink> {
    postcard::from_bytes(&memory.read(UPLINK).0?).ok()
}
