//! Finds the Envoys that have a version's failures to themselves, such as those of a region with bad hosts.

use std::collections::BTreeMap;

use ombre_plan::outcomes::Traffic;

/// Counts are halved beyond this many failures for each failing Envoy, so they follow a new fault, and outlast the failover that it causes.
const MAX_FAILURES: f64 = 200.0;
/// Fewer failures may be at one Envoy by chance.
const MIN_FAILURES: f64 = 10.0;
/// The named Envoys fail at least this many times as often as the others.
const MIN_CONTRAST: f64 = 5.0;

/// By service and version.
#[derive(Debug, Default)]
pub struct FailuresByEnvoy(BTreeMap<(String, String), VersionFailures>);

/// The sampled requests of each Envoy, in the ticks with a failure.
#[derive(Debug, Default)]
struct VersionFailures(BTreeMap<String, EnvoyCounts>);

#[derive(Clone, Copy, Debug, Default)]
struct EnvoyCounts {
    requests: f64,
    failures: f64,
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
            let counts = version.0.entry(node.to_owned()).or_default();
            counts.requests += flow.samples.len() as f64;
            counts.failures += failed as f64;
        }
    }

    /// Adds one tick, and keeps only the versions that `is_watched` accepts.
    pub fn follow(&mut self, tick: &Self, is_watched: impl Fn(&str, &str) -> bool) {
        for (key, new) in tick.0.iter().filter(|(_, it)| it.total().failures > 0.0) {
            self.0.entry(key.clone()).or_default().merge(new);
        }
        self.0
            .retain(|(service, version), _| is_watched(service, version));
    }

    /// The Envoys that have nine in ten of a version's failures, while the others get answers.
    pub fn culprits(&self, service: &str, version: &str) -> Vec<&str> {
        let version = self.0.get(&(service.to_owned(), version.to_owned()));
        version.map(VersionFailures::culprits).unwrap_or_default()
    }
}

impl VersionFailures {
    fn total(&self) -> EnvoyCounts {
        EnvoyCounts::sum(self.0.values())
    }

    fn culprits(&self) -> Vec<&str> {
        let total = self.total();
        let (named, others): (Vec<_>, Vec<_>) = self
            .0
            .iter()
            .partition(|(_, it)| it.failures >= MIN_FAILURES && it.ratio() > total.ratio() / 2.0);
        let [failing, others] =
            [&named, &others].map(|group| EnvoyCounts::sum(group.iter().map(|(_, it)| *it)));
        let expected_elsewhere = others.requests * failing.ratio();
        let is_clear = failing.failures >= 0.9 * total.failures
            && expected_elsewhere >= MIN_FAILURES.max(MIN_CONTRAST * others.failures);
        named
            .into_iter()
            .filter(|_| is_clear)
            .map(|(node, _)| node.as_str())
            .collect()
    }

    fn merge(&mut self, new: &Self) {
        let failing = self
            .0
            .values()
            .filter(|it| it.failures >= 1.0)
            .count()
            .max(1);
        if self.total().failures > MAX_FAILURES * failing as f64 {
            self.0.retain(|_, counts| {
                counts.requests /= 2.0;
                counts.failures /= 2.0;
                counts.requests >= 1.0
            });
        }
        for (node, added) in &new.0 {
            let counts = self.0.entry(node.clone()).or_default();
            *counts = EnvoyCounts::sum([&*counts, added].into_iter());
        }
    }
}

impl EnvoyCounts {
    fn sum<'c>(all: impl Iterator<Item = &'c Self>) -> Self {
        all.fold(Self::default(), |sum, it| Self {
            requests: sum.requests + it.requests,
            failures: sum.failures + it.failures,
        })
    }

    fn ratio(self) -> f64 {
        self.failures / self.requests.max(1.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn envoys_are_named_if_the_others_get_answers() {
        for (name, failures, expected) in [
            ("cut off", &[100.0, 0.0][..], 1),
            ("a part fails in one region", &[30.0, 1.0], 1),
            ("a large region", &[40.0, 50.0, 45.0, 60.0, 55.0, 0.0], 5),
            ("everywhere", &[30.0, 25.0, 35.0], 0),
            ("the only Envoy", &[100.0], 0),
            ("too few", &[5.0, 0.0], 0),
        ] {
            let envoys = failures.iter().enumerate();
            let envoys = envoys.map(|(at, &failures)| {
                (
                    at.to_string(),
                    EnvoyCounts {
                        requests: 100.0,
                        failures,
                    },
                )
            });
            assert_eq!(
                VersionFailures(envoys.collect()).culprits().len(),
                expected,
                "{name}"
            );
        }
    }
}
