//! The Envoys whose filter reports. Each report counts once.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use ombre_plan::outcomes::{Batch, ContextCounts, Flow, NamedUnits, Report, SampledBody, Signal};
use ombre_release::duration::{Millis, Moment};

use super::OutcomeInbox;
use super::envoys::ByEnvoy;
use super::failures::FailuresByEnvoy;
use super::misroutes::{MisroutedRequests, Process};
use crate::unseen::SeenEnvoys;

/// Filters report twice a second. One that is silent for this long is missing.
const FRESH: Millis = Millis::from_secs(2);
/// A filter drops counts of this age. From then on the statistics of its Envoy can count without overlap.
const REMEMBERED: Millis = Millis::from_secs(10);
/// A filter repeats only its newest report, but a follower may deliver that after later ones.
const RECENT_REPORTS: usize = 64;
const MOST_ENVOYS: usize = 16_384;

/// The reporting Envoys, by `node.id` and instance.
#[derive(Debug)]
pub(crate) struct Reporters {
    inbox: Arc<OutcomeInbox>,
    known: BTreeMap<Process, Reporter>,
}

#[derive(Debug, Default)]
struct Reporter {
    heard: Moment,
    /// Whether its filter counts between releases too.
    is_monitoring: bool,
    /// The epoch and the sequence number of its last reports.
    recent: VecDeque<(u64, u64)>,
}

/// What filters have reported since the last look.
#[derive(Debug)]
pub struct Reported {
    /// The requests of all of them.
    pub(super) batch: Batch,
    /// The totals and the zone of each, if several report.
    pub(super) envoys: ByEnvoy<Batch>,
    /// How many sampled requests of each version have failed at which Envoy.
    pub failures: FailuresByEnvoy,
    pub misrouted: MisroutedRequests,
    /// The processes that have reported lately.
    pub processes: BTreeSet<Process>,
    /// The Envoys that report.
    pub fresh: SeenEnvoys,
    /// The `node.id`s of those that count between releases too. An idle one reports too rarely to stay fresh.
    pub monitoring: BTreeSet<String>,
    /// The number of those that serve, and have stopped reporting a moment ago.
    pub silent: usize,
    /// The `node.id`s of the fresh and the silent ones. No other source may count their requests.
    pub nodes: BTreeSet<String>,
    /// Whether every Envoy that serves is among them.
    pub is_complete: bool,
}

impl Reported {
    pub fn signals(&self, service: &str) -> impl Iterator<Item = Signal> {
        self.batch.signals(service)
    }

    /// The same with the `node.id` of each one's Envoy, if several report.
    pub fn signals_by_envoy(&self, service: &str) -> impl Iterator<Item = (&str, Signal)> {
        let envoys = self.envoys.iter();
        envoys.flat_map(move |(node, batch)| batch.signals(service).map(move |it| (node, it)))
    }

    /// The traffic of a monitored service.
    pub fn flows(&self, service: &str) -> impl Iterator<Item = &Flow> {
        self.batch
            .traffic()
            .into_iter()
            .flat_map(move |it| it.of(service))
    }

    /// Its sampled requests that went on to a lane. [`Self::flows`] has their number, but not how they ended.
    pub fn lane_flows(&self, service: &str) -> impl Iterator<Item = &Flow> {
        let traffic = self.batch.lanes().filter_map(|(_, lane)| lane.traffic());
        traffic.flat_map(move |it| it.of(service))
    }

    pub fn take_bodies(&mut self) -> Vec<SampledBody> {
        self.batch.take_bodies()
    }

    pub fn contexts(&self, service: &str) -> ContextCounts {
        self.batch.contexts(service)
    }

    /// Whether some Envoy reports, and none has just stopped.
    pub fn is_current(&self) -> bool {
        self.silent == 0 && self.fresh.len() > 0
    }
}

impl Reporters {
    pub(crate) const fn new(inbox: Arc<OutcomeInbox>) -> Self {
        Self {
            inbox,
            known: BTreeMap::new(),
        }
    }

    /// Empties the inbox. `serving` has the `node.id`s of the Envoys that are served. `None` when no filter reports.
    pub(crate) fn take(
        &mut self,
        serving: impl FnOnce() -> BTreeSet<String>,
        now: Moment,
    ) -> Option<Reported> {
        let (mut failures, mut misrouted) = Default::default();
        let (batch, envoys) = self.read_inbox(&mut failures, &mut misrouted, now);
        self.known.retain(|_, it| now.since(it.heard) < REMEMBERED);
        if self.known.is_empty() {
            return None;
        }
        let mut fresh = SeenEnvoys::default();
        let mut is_fresh: BTreeMap<&str, bool> = BTreeMap::new();
        for ((node, _), reporter) in &self.known {
            let reports = now.since(reporter.heard) < FRESH;
            *is_fresh.entry(node).or_default() |= reports;
            if reports {
                fresh.add(Some(node));
            }
        }
        let monitoring = self.known.iter().filter(|(_, it)| it.is_monitoring);
        let serving = serving();
        let serving = serving.iter().map(|node| is_fresh.get(node.as_str()));
        Some(Reported {
            batch,
            failures,
            misrouted,
            processes: self.known.keys().cloned().collect(),
            envoys: if is_fresh.len() > 1 {
                envoys
            } else {
                ByEnvoy::default()
            },
            fresh,
            monitoring: monitoring.map(|((node, _), _)| node.clone()).collect(),
            is_complete: serving.clone().all(|known| known.is_some()),
            silent: serving.filter(|it| *it == Some(&false)).count(),
            nodes: is_fresh.keys().map(|node| (*node).to_owned()).collect(),
        })
    }

    fn read_inbox(
        &mut self,
        failures: &mut FailuresByEnvoy,
        misrouted: &mut MisroutedRequests,
        now: Moment,
    ) -> (Batch, ByEnvoy<Batch>) {
        let (mut sum, mut envoys) = (Batch::default(), ByEnvoy::<Batch>::default());
        for Report { head, mut batch } in self.inbox.take() {
            let (envoy, id) = (
                (head.node.clone(), head.instance),
                (head.epoch, head.sequence),
            );
            if self.known.len() >= MOST_ENVOYS && !self.known.contains_key(&envoy) {
                continue;
            }
            let reporter = self.known.entry(envoy).or_default();
            reporter.heard = now;
            reporter.is_monitoring = batch.traffic().is_some();
            if !reporter.recent.contains(&id) {
                reporter.recent.truncate(RECENT_REPORTS - 1);
                reporter.recent.push_front(id);
                if reporter.is_monitoring {
                    let traffic = batch.traffic_mut();
                    traffic.weigh_by_requests();
                    failures.add(&head.node, traffic);
                    misrouted.add(&head, traffic);
                }
                sum.merge(&batch);
                if !batch.is_empty()
                    && let Some(own) = envoys.entry(&head.node)
                {
                    own.merge_totals(&batch, NamedUnits::REPORTED);
                    if !batch.zone().is_empty() {
                        own.set_zone(batch.zone());
                    }
                }
            }
        }
        (sum, envoys)
    }
}
