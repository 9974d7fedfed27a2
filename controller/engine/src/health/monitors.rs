//! The monitors of all services with `degrade`. The release loop feeds them, and the API reads them.

use std::collections::{BTreeMap, BTreeSet};

use ombre_delivery::envoys::Envoy;
use ombre_delivery::policies::compiled::Compiled;
use ombre_evidence::chains::ChainMonitor;
use ombre_evidence::outcomes::{FailuresByEnvoy, Misroutes, Reported};
use ombre_evidence::split::SplitMonitor;
use ombre_plan::outcomes::Flow;
use ombre_plan::share::Share;
use ombre_release::caveats::Detour;
use ombre_release::duration::{Millis, Moment};
use ombre_release::fleet::{Fleet, Tick};
use ombre_release::health::{
    Health, MemberCandidate, Monitor, Oversight, ServiceHealth, VersionRecord,
};
use ombre_status::chains::Blame;

use super::callers::Callers;

/// An idle filter that counts has reported within this time.
const REPORTED: Millis = Millis::from_secs(8);

/// The evidence of all versions.
#[derive(Debug, Default)]
pub(crate) struct Monitors {
    pub(super) services: BTreeMap<String, Monitored>,
    pub chains: ChainMonitor,
    pub(crate) callers: Callers,
    pub(super) failures: FailuresByEnvoy,
    pub(super) misroutes: Misroutes,
    /// By service, while it has a release.
    pub(super) splits: BTreeMap<String, SplitMonitor>,
    /// Whether the filter of any Envoy counts.
    is_counting: bool,
    /// The serving Envoys that have not said that they count, each since when.
    silent: BTreeMap<String, Moment>,
    /// The last tick. Figures end there, because later requests are not known yet.
    pub(super) observed_at: Moment,
}

#[derive(Debug)]
pub(super) struct Monitored {
    pub(super) health: ServiceHealth,
    /// As of the last tick, by version.
    pub(super) oversight: BTreeMap<String, Oversight>,
    /// Since when its requests are known.
    pub(super) since: Moment,
    /// By version, when it last had a user's request of its own.
    pub(super) last_requests: BTreeMap<String, Moment>,
    /// The clusters of its versions and its `bind`, and those of its front.
    clusters: BTreeSet<String>,
    /// As stored when the plan was compiled.
    records: BTreeMap<String, VersionRecord>,
}

impl Monitored {
    /// The flows of its members that count as its own versions'.
    fn follow_members(
        &mut self,
        reported: Option<&Reported>,
        candidates: &BTreeMap<String, MemberCandidate>,
    ) -> Vec<Flow> {
        let versions = self.health.spec().versions.iter();
        let members =
            versions.filter_map(|it| Some((it.name.clone(), it.member.as_ref()?.service.clone())));
        let mut all = Vec::new();
        for (version, member) in Vec::from_iter(members) {
            let flows = reported.into_iter().flat_map(|it| it.flows(&member));
            let (candidate, stored) =
                (candidates.get(&member).copied(), self.records.get(&version));
            all.extend(
                self.health
                    .follow_member(&version, candidate, stored, flows),
            );
        }
        all
    }

    fn note_requests<'f>(&mut self, flows: impl Iterator<Item = &'f Flow>, now: Moment) {
        for flow in flows.filter(|it| it.samples.iter().any(|sample| !sample.is_probe)) {
            let meant = flow.moved_from.as_ref().unwrap_or(&flow.version);
            if self.health.monitor(meant).is_some() {
                self.last_requests.insert(meant.clone(), now);
            }
        }
    }
}

impl Monitors {
    /// Follows a new policy, or new slots.
    pub(crate) fn follow(&mut self, compiled: &Compiled, now: Moment) {
        let (mut known, no_records) = (std::mem::take(&mut self.services), BTreeMap::new());
        for (service, spec) in compiled.policy.health() {
            let (before, oversight, since, last_requests) = match known.remove(service) {
                Some(it) => (Some(it.health), it.oversight, it.since, it.last_requests),
                None => (None, BTreeMap::new(), now, BTreeMap::new()),
            };
            let records = compiled.slots.health.get(service).unwrap_or(&no_records);
            let monitored = Monitored {
                health: ServiceHealth::new(spec, before, records),
                oversight,
                since,
                last_requests,
                clusters: compiled.policy.related_clusters(service),
                records: records.clone(),
            };
            self.services.insert(service.to_owned(), monitored);
        }
        self.chains.follow(&compiled.policy, |service| {
            self.services.contains_key(service)
        });
    }

    /// Notes which of the serving Envoys count. Call it before the evidence of a tick is added.
    pub(crate) fn follow_envoys<'e>(
        &mut self,
        serving: impl Iterator<Item = &'e Envoy>,
        reported: Option<&Reported>,
        now: Moment,
    ) {
        self.is_counting = reported.is_some_and(|it| !it.monitoring.is_empty());
        let counts =
            |envoy: &Envoy| reported.is_some_and(|it| it.monitoring.contains(&envoy.id.name));
        let silent = serving.filter(|envoy| !counts(envoy));
        let silent = silent.map(|envoy| {
            let name = envoy.id.to_string();
            let since = self.silent.get(&name).filter(|_| !self.services.is_empty());
            (name, since.copied().unwrap_or(now))
        });
        self.silent = silent.collect();
    }

    /// Adds the reports of a tick, and judges every version.
    pub(crate) fn observe(&mut self, reported: Option<&Reported>, fleet: &Fleet, now: Moment) {
        self.observed_at = now;
        let candidates = fleet.members().filter_map(|(name, member)| {
            let has_all_users = member.release.phase.share() == Share::FULL;
            let candidate = self.services.get(name)?.health.candidate(has_all_users)?;
            Some((name.to_owned(), candidate))
        });
        let candidates = BTreeMap::from_iter(candidates);
        for (service, monitored) in &mut self.services {
            let of_members = monitored.follow_members(reported, &candidates);
            let flows = || {
                reported
                    .into_iter()
                    .flat_map(|it| it.flows(service))
                    .chain(&of_members)
            };
            monitored.note_requests(flows(), now);
            // Without its lanes, such a service would have no health at all.
            let with_lanes = reported.filter(|_| self.chains.is_mostly_lanes(service));
            let lane_flows = with_lanes.into_iter().flat_map(|it| it.lane_flows(service));
            monitored.health.observe(flows().chain(lane_flows), now);
        }
        let services = self.services.iter();
        let health = services.map(|(name, it)| (name.as_str(), &it.health));
        self.callers
            .observe(fleet, &health.collect(), &self.chains, now);
        self.observe_misroutes(reported, now);
        if let Some(reported) = reported {
            self.failures
                .follow(&reported.failures, |service, version| {
                    let monitor = self
                        .services
                        .get(service)
                        .and_then(|it| it.health.monitor(version));
                    monitor.is_some_and(|it| it.health() != Health::Serving)
                });
        }
    }

    /// A request that has left its service altogether has been moved by a later filter, and not by an outdated route.
    fn observe_misroutes(&mut self, reported: Option<&Reported>, now: Moment) {
        let is_relevant = |detour: &Detour| {
            self.services.get(&detour.service).is_some_and(|it| {
                it.health.monitor(&detour.version).is_some()
                    && (detour.cluster.is_empty() || it.clusters.contains(&detour.cluster))
            })
        };
        if let Some(reported) = reported {
            self.misroutes
                .observe(&reported.misrouted, is_relevant, now);
        }
        let is_reporting = |process: &_| reported.is_some_and(|it| it.processes.contains(process));
        self.misroutes.expire(is_reporting, now);
    }

    /// Where the failures of a service may begin, if that is behind it.
    pub(super) fn blame(&self, service: &str) -> Option<Blame> {
        let release = || {
            let (callee, attempt) = self.callers.suspects(service).next()?;
            Some(Blame::Release(callee.to_owned(), attempt.clone()))
        };
        let failing = self.chains.failing_callee(service);
        failing
            .map(|callee| Blame::Failing(callee.to_owned()))
            .or_else(release)
    }

    /// Adds the requests of a whole tick to the split of each release.
    pub(crate) fn observe_splits(&mut self, fleet: &Fleet, samples: &Tick) {
        self.splits
            .retain(|service, _| fleet.member(service).is_some());
        for (service, member) in fleet.members() {
            if let Some(outcomes) = samples.outcomes.get(service) {
                let split = self.splits.entry(service.to_owned()).or_default();
                split.observe(member.release.phase.share(), outcomes);
            }
        }
    }

    /// Whether the filter of any Envoy counts.
    pub(crate) const fn is_counting(&self) -> bool {
        self.is_counting
    }

    /// The monitor of a service's stable version.
    pub(crate) fn stable(&self, service: &str) -> Option<&Monitor> {
        let health = &self.services.get(service)?.health;
        health.monitor(&health.spec().stable)
    }

    /// The monitor of any version.
    pub(crate) fn version(&self, service: &str, version: &str) -> Option<&Monitor> {
        self.services.get(service)?.health.monitor(version)
    }

    /// The monitor of a service's stable version, to add to or to restart.
    pub(crate) fn stable_mut(&mut self, service: &str) -> Option<&mut Monitor> {
        self.services.get_mut(service)?.health.stable_mut()
    }

    /// The serving Envoys that have not reported that their filter counts, however briefly.
    pub(crate) fn unconfirmed(&self) -> impl Iterator<Item = &str> {
        self.silent.keys().map(String::as_str)
    }

    /// The serving Envoys whose filter does not count.
    pub(super) fn uncounted(&self, now: Moment) -> Vec<String> {
        let overdue = self
            .silent
            .iter()
            .filter(|(_, since)| now.since(**since) >= REPORTED);
        overdue.map(|(name, _)| name.clone()).collect()
    }
}
