//! Finds the Envoys that have a version's failures to themselves, such as one that cannot reach its hosts.

use std::collections::BTreeMap;

use ombre_plan::outcomes::Traffic;

/// Counts are halved beyond this many failures, so they follow a new fault, and outlast the failover that it causes.
const MAX_FAILURES: u64 = 200;
/// Fewer failures may be at one Envoy by chance.
const MIN_FAILURES: u64 = 10;
/// More Envoys are no lead for an operator.
const MAX_NAMED: usize = 3;

/// By service and version.
#[derive(Debug, Default)]
pub(crate) struct FailuresByEnvoy(BTreeMap<(String, String), VersionFailures>);

#[derive(Debug, Default)]
struct VersionFailures {
    /// The sampled requests of all Envoys, in the ticks with a failure.
    requests: u64,
    /// The failures at each Envoy that has failed all requests of a report.
    cut_off: BTreeMap<String, u64>,
    failures: u64,
}

impl FailuresByEnvoy {
    /// Adds one report.
    pub(super) fn add(&mut self, node: &str, traffic: &Traffic) {
        for (service, flow) in traffic
            .flows()
            .filter(|(_, flow)| flow.moved_from.is_none())
        {
            let failed = flow
                .samples
                .iter()
                .filter(|it| it.ending.is_failure() || it.ending.is_unfinished())
                .count();
            let version = self
                .0
                .entry((service.to_owned(), flow.version.clone()))
                .or_default();
            version.requests += flow.samples.len() as u64;
            version.failures += failed as u64;
            if failed > 0 && failed == flow.samples.len() {
                *version.cut_off.entry(node.to_owned()).or_default() += failed as u64;
            }
        }
    }

    /// Adds one tick, and keeps only the versions that `is_watched` accepts.
    pub(crate) fn follow(&mut self, tick: &Self, is_watched: impl Fn(&str, &str) -> bool) {
        for (key, new) in tick.0.iter().filter(|(_, it)| it.failures > 0) {
            self.0.entry(key.clone()).or_default().merge(new);
        }
        self.0
            .retain(|(service, version), _| is_watched(service, version));
    }

    /// The few Envoys that have nine in ten of a version's failures, while the others get answers.
    pub(crate) fn culprits(&self, service: &str, version: &str) -> Vec<&str> {
        let Some(version) = self.0.get(&(service.to_owned(), version.to_owned())) else {
            return Vec::new();
        };
        let named = Vec::from_iter(
            version
                .cut_off
                .iter()
                .filter(|(_, failed)| **failed >= MIN_FAILURES),
        );
        let explained: u64 = named.iter().map(|(_, failed)| **failed).sum();
        let others_succeed = version.requests - version.failures >= version.requests / 3;
        let is_clear =
            named.len() <= MAX_NAMED && 10 * explained >= 9 * version.failures && others_succeed;
        named
            .into_iter()
            .filter(|_| is_clear)
            .map(|(node, _)| node.as_str())
            .collect()
    }
}

impl VersionFailures {
    fn merge(&mut self, new: &Self) {
        while self.failures > MAX_FAILURES {
            self.requests /= 2;
            self.failures /= 2;
            self.cut_off.values_mut().for_each(|failed| *failed /= 2);
            self.cut_off.retain(|_, failed| *failed > 0);
        }
        self.requests += new.requests;
        self.failures += new.failures;
        for (node, failed) in &new.cut_off {
            *self.cut_off.entry(node.clone()).or_default() += failed;
        }
    }
}
