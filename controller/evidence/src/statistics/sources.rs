//! All sources of statistics, and the Envoys whose counters they have.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ombre_api::sources::{SourceKind, SourceStatus};
use ombre_delivery::envoys::Envoys;
use ombre_runtime::clock::Clock;
use ombre_runtime::http_clients::Clients;
use ombre_runtime::http_clients::address::shown;
use reqwest::Url;
use tokio::time::Instant;

use super::envoy_set::EnvoySet;
use super::envoy_stats::TIME_LIMIT;
use super::poller::{Poller, Sampler};
use super::promql::PromqlClient;
use super::pushed::PushedStatistics;
use super::scrape::{Reading, ScrapeRequest, Scrapes, TargetId};
use crate::prometheus::Prometheus;
use crate::unseen::SeenEnvoys;

#[derive(Debug, Default)]
pub(crate) struct Statistics {
    /// The pushed ones come last, so that an Envoy whose admin address answers counts once.
    sources: Vec<(Feed, SourceStatus)>,
    envoys: EnvoySet,
    /// How long before the last read the last Envoy has pushed.
    pub(crate) since_push: Option<Duration>,
}

#[derive(Debug)]
enum Feed {
    Polled(Poller),
    Pushed(Arc<PushedStatistics>),
}

impl Statistics {
    pub(crate) fn of_envoys(clients: &Clients, admins: Vec<Url>) -> reqwest::Result<Self> {
        let (mut statistics, client) = (Self::default(), clients.direct(TIME_LIMIT)?);
        for url in admins {
            statistics.poll(&shown(&url), Sampler::Envoy(client.clone(), url));
        }
        Ok(statistics)
    }

    pub(crate) fn of_prometheus(
        address: &str,
        store: Prometheus,
        selector: &str,
        node_label: Option<String>,
    ) -> Self {
        let mut statistics = Self::default();
        let client = PromqlClient::new(store, selector, node_label);
        statistics.poll(address, Sampler::Prometheus(client));
        statistics
    }

    fn poll(&mut self, address: &str, sampler: Sampler) {
        let status = SourceStatus::new(SourceKind::Polled(address));
        self.sources
            .push((Feed::Polled(Poller::new(sampler)), status));
    }

    pub(crate) fn add_pushed(&mut self, pushed: Arc<PushedStatistics>) {
        self.sources
            .retain(|(_, status)| status.kind() != SourceKind::Pushed);
        let status = SourceStatus::new(SourceKind::Pushed);
        self.sources.push((Feed::Pushed(pushed), status));
    }

    /// The counters that arrive by `deadline`, and the Envoys whose counters are read. Later answers belong to a later tick.
    pub(crate) async fn read(
        &mut self,
        request: &ScrapeRequest,
        envoys: &Envoys,
        clock: &Clock,
        deadline: Instant,
    ) -> (Scrapes, SeenEnvoys) {
        let now = clock.now();
        for (source, _) in &mut self.sources {
            if let Feed::Polled(poller) = source {
                poller.ask(request, clock);
            }
        }
        self.envoys.begin_tick();
        let mut polled = Vec::new();
        for (number, (source, status)) in self.sources.iter_mut().enumerate() {
            match source {
                Feed::Polled(poller) => {
                    for found in poller.take(status, deadline).await {
                        self.envoys.add(number, found, now);
                    }
                    polled.push(&poller.node);
                }
                Feed::Pushed(pushed) => {
                    let pushes = pushed.read(request, deadline).await;
                    status.error = pushes.problem;
                    self.since_push = pushes.last.map(|last| last.elapsed());
                    for found in pushes.envoys {
                        if polled.contains(&&found.node) {
                            self.envoys.remove(number, &found.name);
                        } else {
                            status.answered = Some(now);
                            self.envoys.add(number, found, now);
                        }
                    }
                }
            }
        }
        let grace = Duration::from_millis(request.interval.get());
        let scrapes = self.envoys.end_tick(now, || envoys.connected(grace));
        // One late answer does not hide an Envoy.
        let since = now.before(request.interval.saturating_mul(2));
        let mut seen = SeenEnvoys::default();
        for (number, (_, status)) in self.sources.iter_mut().enumerate() {
            let of_source = self.envoys.seen(number, since);
            (status.envoys, status.nodes) = (of_source.len(), of_source.names());
            seen.merge(of_source);
        }
        (scrapes, seen)
    }

    pub(crate) fn statuses(&self) -> impl Iterator<Item = &SourceStatus> {
        self.sources.iter().map(|(_, status)| status)
    }

    /// The counters of the Envoys that are not among the `reporting` ones, which count as having left. `None` if counters
    /// without a `node.id` are needed for some Envoy, because they cannot be divided.
    pub(crate) fn without(
        &self,
        scrapes: &Scrapes,
        reporting: &BTreeSet<String>,
        all_report: bool,
    ) -> Option<Scrapes> {
        without(scrapes, &self.envoys.nodes(), reporting, all_report)
    }
}

fn without(
    scrapes: &Scrapes,
    nodes: &BTreeMap<TargetId, &str>,
    reporting: &BTreeSet<String>,
    all_report: bool,
) -> Option<Scrapes> {
    let others = scrapes.iter().map(|(id, reading)| {
        // Without a `node.id` the filter draws a name, which the admin address does not know.
        let reading = match nodes.get(id).filter(|node| !node.is_empty()) {
            Some(node) if !reporting.contains(*node) => reading.clone(),
            None if !all_report && *reading != Reading::Left => return None,
            _ => Reading::Left,
        };
        Some((*id, reading))
    });
    others.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statistics_count_for_envoys_that_do_not_report() {
        let reporting = BTreeSet::from(["a".to_owned()]);
        for (name, scraped, all_report, expected) in [
            (
                "by name",
                &[Some("a"), Some("b")][..],
                false,
                Some(vec![false, true]),
            ),
            ("no names, and all report", &[None], true, Some(vec![false])),
            ("an empty name", &[Some("")], true, Some(vec![false])),
            ("no names, and one does not", &[None, None], false, None),
        ] {
            let ids = (0..).map(TargetId).zip(scraped);
            let scrapes = ids.clone().map(|(id, _)| (id, Reading::Missing)).collect();
            let nodes = ids.filter_map(|(id, node)| Some((id, (*node)?))).collect();
            let others = without(&scrapes, &nodes, &reporting, all_report);
            let counts = |reading: &Reading| *reading != Reading::Left;
            let found = others.map(|others| others.values().map(counts).collect());
            assert_eq!(found, expected, "{name}");
        }
    }
}
