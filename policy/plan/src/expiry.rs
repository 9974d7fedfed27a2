//! The share of an unpromoted build is a lease, which a controller renews by acknowledging reports. Without one, nothing
//! would roll a faulty build back, so the Envoy sends its users to the stable build.
//!
//! An absent controller cannot revert that move either. A share therefore stays expired only while its stable build answers.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::decisions::{Lapse, ShareLease};
use crate::outcomes::{Batch, CountedService, CountedVersion, Signal};
use crate::probe::{Probe, ProbeOptions, ProbeRequest};
use crate::snapshot::PlanSnapshot;

/// Outlasts a restart of the controller, and a change of leader.
const LEASE_MS: u64 = 45_000;
/// The stable build is probed from this long before the expiry on.
const LEAD_MS: u64 = 6000;
/// A longer gap between two ticks is a jump of the clock, or a stall of Envoy.
const LONGEST_TICK_MS: u64 = 1000;
/// A stable build that has neither served a request nor answered a probe for this long hangs, or is gone.
const SILENCE_MS: u64 = 3000;
/// After the stable build has failed, the candidate keeps its users for this long. The time doubles with each failure.
const BACKOFF_MS: u64 = 30_000;
const MOST_DOUBLINGS: u32 = 5;
/// The counts of a build fade over about this many requests.
const REMEMBERED: f64 = 100.0;
/// The stable build fails from this many failures on, if its ratio exceeds the candidate's by the margin.
const FEWEST_FAILURES: f64 = 2.5;
const MARGIN: f64 = 0.02;
/// Each service has one probe, whose signals stay in Envoy.
const PROBE_ID: u32 = 0;

/// A lease with its service.
#[derive(Clone, Debug)]
pub struct LeasedShare {
    service: Arc<CountedService>,
    lease: ShareLease,
}

/// Counts the leases of one Envoy down, and watches their stable builds.
#[derive(Debug, Default)]
pub struct Expiry {
    /// A monotonic clock, and the wall clock at its last tick.
    now_ms: u64,
    ticked_ms: Option<u64>,
    unrenewed_ms: u64,
    builds: BTreeMap<String, Builds>,
}

/// What is known of the two builds of one service.
#[derive(Debug, Default)]
struct Builds {
    candidate: Failures,
    stable: Failures,
    /// When the stable build last answered. A lapse at start-up presumes that it does.
    answered_ms: Option<u64>,
    kept_until_ms: u64,
    setbacks: u32,
}

#[derive(Clone, Copy, Debug, Default)]
struct Failures {
    failed: f64,
    all: f64,
}

impl PlanSnapshot {
    /// The shares that expire without a controller.
    pub fn leased_shares(&self) -> Vec<LeasedShare> {
        let leases = self.decisions.leases();
        let shares = leases.filter_map(|(number, lease)| {
            let service = Arc::clone(self.plan.as_ref()?.counting.service(number)?);
            Some(LeasedShare { service, lease })
        });
        shares.collect()
    }
}

impl LeasedShare {
    fn version(&self, number: u8) -> Option<&CountedVersion> {
        self.service.versions.get(usize::from(number))
    }

    /// The ended requests of one version.
    fn failures(&self, number: u8, counted: &Batch) -> Failures {
        let name = self.version(number).map(|it| it.name.as_str());
        let tallies = counted.service(&self.service.name);
        let own = tallies.filter(|(version, ..)| Some(*version) == name);
        let mut sum = Failures::default();
        for (outcome, count) in own.flat_map(|(.., tally)| tally.outcomes()) {
            let is_lost = outcome.ending.is_failure() || outcome.ending.is_unfinished();
            sum.all += count as f64;
            sum.failed += if is_lost { count as f64 } else { 0.0 };
        }
        sum
    }
}

impl Expiry {
    /// A controller that can decide has acknowledged a report.
    pub fn renew(&mut self) {
        self.unrenewed_ms = 0;
        for builds in self.builds.values_mut() {
            (builds.answered_ms, builds.kept_until_ms, builds.setbacks) = (None, 0, 0);
        }
    }

    /// The leases have run out already, as those of the last-known documents have.
    pub fn run_out(&mut self) {
        self.unrenewed_ms = self.unrenewed_ms.max(LEASE_MS);
    }

    /// The probes that show whether a stable build without requests answers.
    pub fn probes(&self, shares: &[LeasedShare]) -> Vec<Probe> {
        let probes = shares.iter().filter(|_| self.is_due()).filter_map(|share| {
            Some(Probe {
                service: share.service.name.clone(),
                cluster: share.version(share.lease.stable)?.cluster.clone(),
                id: PROBE_ID,
                request: ProbeRequest::default(),
                options: ProbeOptions::default(),
                evidence: None,
                reference: None,
            })
        });
        probes.collect()
    }

    /// Takes the requests of one tick, and the signals of its probes. Returns `None` while the leases hold.
    pub fn advance(
        &mut self,
        shares: &[LeasedShare],
        seen: [&Batch; 2],
        wall_ms: u64,
    ) -> Option<Lapse> {
        let before = self.ticked_ms.replace(wall_ms).unwrap_or(wall_ms);
        let elapsed = wall_ms.saturating_sub(before).min(LONGEST_TICK_MS);
        self.now_ms += elapsed;
        self.unrenewed_ms += elapsed;
        self.builds
            .retain(|name, _| shares.iter().any(|it| it.service.name == *name));
        let (is_due, mut kept) = (self.is_due(), Vec::new());
        for share in shares {
            let builds = self.builds.entry(share.service.name.clone()).or_default();
            builds.observe(share, seen, self.now_ms);
            if is_due && builds.keeps_share(self.now_ms) {
                kept.push(share.lease.group);
            }
        }
        (self.unrenewed_ms >= LEASE_MS).then_some(Lapse { kept })
    }

    const fn is_due(&self) -> bool {
        self.unrenewed_ms + LEAD_MS >= LEASE_MS
    }
}

impl Builds {
    fn observe(&mut self, share: &LeasedShare, [counted, probed]: [&Batch; 2], now_ms: u64) {
        let stable = share.failures(share.lease.stable, counted);
        self.stable.add(stable);
        self.candidate
            .add(share.failures(share.lease.candidate, counted));
        let mut signals = probed.signals(&share.service.name);
        if stable.all > stable.failed || signals.any(|it| it == Signal::Ready(PROBE_ID)) {
            self.answered_ms = Some(now_ms);
        }
    }

    /// Whether the candidate keeps its users, because the stable build does not answer, or does worse.
    fn keeps_share(&mut self, now_ms: u64) -> bool {
        let is_worse = self.stable.failed >= FEWEST_FAILURES
            && self.stable.ratio() > self.candidate.ratio() + MARGIN;
        let is_silent = now_ms - *self.answered_ms.get_or_insert(now_ms) >= SILENCE_MS;
        if is_worse {
            self.back_off(now_ms);
        }
        is_silent || now_ms < self.kept_until_ms
    }

    /// At a share of 100%, only another attempt can show that the stable build has recovered.
    fn back_off(&mut self, now_ms: u64) {
        let is_new = now_ms >= self.kept_until_ms;
        self.setbacks = (self.setbacks + u32::from(is_new)).clamp(1, MOST_DOUBLINGS);
        self.kept_until_ms = now_ms + (BACKOFF_MS << (self.setbacks - 1));
        self.stable = Failures::default();
    }
}

impl Failures {
    fn add(&mut self, more: Self) {
        let left = (1.0 - more.all / REMEMBERED).max(0.0);
        self.failed = self.failed * left + more.failed;
        self.all = self.all * left + more.all;
    }

    fn ratio(self) -> f64 {
        self.failed / self.all.max(1.0)
    }
}

#[cfg(test)]
mod tests;
