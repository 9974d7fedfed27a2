//! The last seconds of the services in call chains: where failures begin, how much traffic is in lanes, and whether
//! contexts arrive.
//!
//! It reads each report before the releases do. The health of a version takes seconds to confirm a fault, and by then a
//! caller would have been blamed for it.

use std::collections::{BTreeMap, VecDeque};

use ombre_language::policy::{ChainMember, Policy};
use ombre_plan::outcomes::{ContextCounts, Flow};
use ombre_release::duration::{Millis, Moment};
use ombre_release::lane::LaneFacts;

use super::outcomes::Reported;

/// Counts fade to about a third in this many seconds.
const FADE_SECONDS: f64 = 10.0;
/// What remains of one request after half a minute.
const NEGLIGIBLE: f64 = 0.05;
/// A callee must fail at least this many requests for each one of its caller to explain them. It is below 1, because
/// a caller's circuit breaker may stop calling.
const MIN_EXPLAINED: f64 = 0.25;
/// The entry of a cycle that fails the call back to it fails twice for each failure of the others.
const MIN_REENTRY_RATIO: f64 = 1.5;
/// Long enough for a quiet service to have a few requests.
const CONTEXT_WINDOW: Millis = Millis::from_secs(60);

/// All services in call chains.
#[derive(Debug, Default)]
pub struct ChainMonitor {
    services: BTreeMap<String, ChainService>,
    observed_at: Moment,
}

#[derive(Debug, Default)]
struct ChainService {
    callees: Vec<String>,
    /// The other services that both call it and are called by it, the nearest first.
    cycle: Vec<String>,
    /// Whether a service outside its cycle calls it.
    has_outer_caller: bool,
    /// By color, the versions that are lanes.
    lanes: BTreeMap<String, String>,
    is_monitored: bool,
    versions: BTreeMap<String, VersionCounts>,
    contexts: VecDeque<(Moment, ContextCounts)>,
}

/// Fading counts.
#[derive(Debug, Default)]
struct VersionCounts {
    requests: f64,
    ordinary: SampleCounts,
    in_lanes: SampleCounts,
}

#[derive(Debug, Default)]
struct SampleCounts {
    requests: f64,
    failed: f64,
    slow: f64,
}

impl ChainMonitor {
    /// Follows a new policy, or new slots.
    pub fn follow(&mut self, policy: &Policy, is_monitored: impl Fn(&str) -> bool) {
        let mut known = std::mem::take(&mut self.services);
        let callees =
            BTreeMap::from_iter(policy.chain_members().map(|it| (it.name(), it.callees())));
        for member in policy.chain_members() {
            let calls_back = |callee: &&String| {
                callees
                    .get(callee.as_str())
                    .is_some_and(|all| all.iter().any(|it| it == member.name()))
            };
            let cycle = Vec::from_iter(member.callees().iter().filter(calls_back).cloned());
            let service = ChainService {
                callees: member.callees().to_vec(),
                has_outer_caller: member
                    .behind()
                    .any(|it| it != member.name() && !cycle.contains(it)),
                cycle,
                lanes: lanes_of(member),
                is_monitored: is_monitored(member.name()),
                ..known.remove(member.name()).unwrap_or_default()
            };
            self.services.insert(member.name().to_owned(), service);
        }
    }

    pub fn observe(&mut self, reported: Option<&Reported>, now: Moment) {
        let elapsed = now.since(std::mem::replace(&mut self.observed_at, now));
        let remaining = (-elapsed.as_secs_f64() / FADE_SECONDS).exp();
        for (name, service) in &mut self.services {
            service.fade(remaining, now);
            if let Some(reported) = reported {
                service.add(name, reported, now);
            }
        }
    }

    /// Whether one service calls the other, directly or not.
    pub fn calls(&self, caller: &str, callee: &str) -> bool {
        self.callees(caller).any(|(name, _)| name == callee)
    }

    /// Whether most requests of a service go on to a lane.
    pub fn is_mostly_lanes(&self, service: &str) -> bool {
        let versions = self
            .services
            .get(service)
            .into_iter()
            .flat_map(|it| it.versions.values());
        let excess = versions.map(|it| it.scaled(it.in_lanes.requests - it.ordinary.requests));
        excess.sum::<f64>() > 0.0
    }

    pub(crate) fn lane_facts(&self, service: &str, color: &str) -> LaneFacts {
        let mut facts = LaneFacts::default();
        facts.is_healthy = self
            .callees(service)
            .all(|(_, callee)| callee.is_lane_healthy(color));
        facts.is_most_traffic = self.is_mostly_lanes(service);
        facts
    }

    /// The farthest service behind this one whose failures can explain its own.
    pub fn failing_callee(&self, service: &str) -> Option<&str> {
        let with_lanes = self.is_mostly_lanes(service);
        let caller = self.services.get(service)?;
        let own = Some(caller.failures(with_lanes)).filter(|it| *it > NEGLIGIBLE)?;
        let explains = |callee: &ChainService| callee.failures(with_lanes) >= MIN_EXPLAINED * own;
        let outer = self
            .callees(service)
            .rfind(|(name, callee)| !caller.cycle.contains(name) && explains(callee));
        let origin = self.origin(outer.map_or(service, |(name, _)| name), with_lanes)?;
        let is_blamed =
            origin != service && (outer.is_some() || explains(self.services.get(origin)?));
        is_blamed.then_some(origin)
    }

    /// Where the failures of a service's cycle begin. It is the same for all members, so no two blame each other.
    fn origin(&self, service: &str, with_lanes: bool) -> Option<&str> {
        let (name, entry) = self.entry(service)?;
        let own = entry.failures(with_lanes);
        let inner = entry
            .cycle
            .iter()
            .filter_map(|it| Some((it.as_str(), self.services.get(it)?.failures(with_lanes))));
        let mut explaining = inner
            .filter(|(_, failures)| *failures > NEGLIGIBLE && MIN_REENTRY_RATIO * failures > own);
        Some(explaining.next_back().map_or(name, |(name, _)| name))
    }

    /// The member of a service's cycle where requests enter it. Outside a cycle, that is the service itself.
    fn entry(&self, service: &str) -> Option<(&str, &ChainService)> {
        let (name, own) = self.services.get_key_value(service)?;
        let members = own
            .cycle
            .iter()
            .chain([name])
            .filter_map(|it| self.services.get_key_value(it));
        let (name, entry) = members.max_by_key(|(name, it)| {
            let contexts = it.context_counts();
            let has_clients = contexts.missing > contexts.accepted / 10;
            let requests: f64 = it.versions.values().map(|it| it.requests).sum();
            (it.has_outer_caller, has_clients, requests as u64, *name)
        })?;
        Some((name, entry))
    }

    /// The contexts of a service's sampled requests in the last minute. The direct clients of a cycle do not miss one.
    pub fn contexts(&self, service: &str) -> ContextCounts {
        let Some(own) = self.services.get(service) else {
            return ContextCounts::default();
        };
        let mut counts = own.context_counts();
        let is_entry =
            counts.accepted > 0 || self.entry(service).is_some_and(|(name, _)| name == service);
        if is_entry && !own.has_outer_caller {
            counts.missing = 0;
        }
        counts
    }

    fn callees(&self, service: &str) -> impl DoubleEndedIterator<Item = (&String, &ChainService)> {
        let names = self
            .services
            .get(service)
            .into_iter()
            .flat_map(|it| &it.callees);
        names.filter_map(|name| self.services.get_key_value(name))
    }
}

impl ChainService {
    fn context_counts(&self) -> ContextCounts {
        self.contexts
            .iter()
            .fold(ContextCounts::default(), |sum, (_, counts)| {
                sum.plus(*counts)
            })
    }

    fn add(&mut self, name: &str, reported: &Reported, now: Moment) {
        for flow in reported.flows(name) {
            let version = self.versions.entry(flow.version.clone()).or_default();
            version.requests += flow.requests as f64;
            version.ordinary.add(flow);
        }
        for flow in reported.lane_flows(name) {
            self.versions
                .entry(flow.version.clone())
                .or_default()
                .in_lanes
                .add(flow);
        }
        self.contexts.push_back((now, reported.contexts(name)));
    }

    fn fade(&mut self, remaining: f64, now: Moment) {
        self.versions.retain(|_, version| {
            version.requests *= remaining;
            version.ordinary.fade(remaining);
            version.in_lanes.fade(remaining);
            version.requests.max(version.sampled()) > NEGLIGIBLE
        });
        self.contexts
            .retain(|(at, _)| now.since(*at) < CONTEXT_WINDOW);
    }

    fn is_lane_healthy(&self, color: &str) -> bool {
        let Some(version) = self.lanes.get(color) else {
            return true;
        };
        let samples = self
            .versions
            .get(version)
            .into_iter()
            .flat_map(|it| [&it.ordinary, &it.in_lanes]);
        self.is_monitored && samples.map(|it| it.failed + it.slow).sum::<f64>() < NEGLIGIBLE
    }

    /// An estimate of its recently failed requests.
    fn failures(&self, with_lanes: bool) -> f64 {
        let failures = self.versions.iter().map(|(name, version)| {
            if with_lanes {
                version.scaled(version.ordinary.failed + version.in_lanes.failed)
            } else if self.lanes.values().any(|lane| lane == name) {
                0.0
            } else {
                version.scaled(version.ordinary.failed)
            }
        });
        failures.sum()
    }
}

impl VersionCounts {
    fn sampled(&self) -> f64 {
        self.ordinary.requests + self.in_lanes.requests
    }

    /// The number of requests that so many of the sample stand for.
    fn scaled(&self, sampled: f64) -> f64 {
        sampled * self.requests / self.sampled().max(NEGLIGIBLE)
    }
}

impl SampleCounts {
    fn add(&mut self, flow: &Flow) {
        for sample in &flow.samples {
            self.requests += 1.0;
            self.failed += f64::from(sample.ending.is_failure() || sample.ending.is_unfinished());
            self.slow += f64::from(sample.latency().is_some_and(|latency| latency.is_slow));
        }
    }

    fn fade(&mut self, remaining: f64) {
        for count in [&mut self.requests, &mut self.failed, &mut self.slow] {
            *count *= remaining;
        }
    }
}

fn lanes_of(member: ChainMember<'_>) -> BTreeMap<String, String> {
    let lanes = member
        .colors()
        .filter(|(_, version)| member.is_lane(version));
    lanes
        .map(|(color, version)| (color.to_owned(), version.to_owned()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One member of a cycle of two, with its failures and its requests without and with a context.
    fn member(other: &str, failed: f64, missing: u32, accepted: u32) -> ChainService {
        let mut counts = ContextCounts::default();
        (counts.missing, counts.accepted) = (missing, accepted);
        let requests = f64::from(missing + accepted);
        let ordinary = SampleCounts {
            requests,
            failed,
            slow: 0.0,
        };
        let version = VersionCounts {
            requests,
            ordinary,
            ..VersionCounts::default()
        };
        ChainService {
            callees: vec![other.to_owned()],
            cycle: vec![other.to_owned()],
            versions: [("home".to_owned(), version)].into(),
            contexts: [(Moment::default(), counts)].into(),
            ..ChainService::default()
        }
    }

    #[test]
    fn cycle_blames_one_service_and_spares_its_entry() {
        for (name, failed, calls_back, expected) in [
            ("orders is down", 100.0, 0, [Some("orders"), None]),
            (
                "orders fails after its call",
                100.0,
                100,
                [Some("orders"), None],
            ),
            ("the call back fails", 200.0, 100, [None, Some("web")]),
        ] {
            let services = [
                ("web", member("orders", failed, 100, calls_back)),
                ("orders", member("web", 100.0, 0, 100)),
            ];
            let monitor = ChainMonitor {
                services: services.map(|(name, it)| (name.to_owned(), it)).into(),
                ..ChainMonitor::default()
            };
            assert_eq!(
                ["web", "orders"].map(|it| monitor.failing_callee(it)),
                expected,
                "{name}"
            );
            assert_eq!(monitor.contexts("web").missing, 0, "{name}");
        }
    }
}
