//! Collects the evidence of a tick: what filters have reported, and the statistics of the other Envoys.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ombre_api::sources::{SourceKind, SourceStatus};
use ombre_delivery::envoys::Envoys;
use ombre_release::duration::Moment;
use ombre_runtime::clock::Clock;
use ombre_runtime::http_clients::Clients;
use ombre_runtime::http_clients::address::shown;
use reqwest::Url;
use tokio::time::Instant;

use super::outcomes::{OutcomeInbox, Reported, Reporters};
use super::prometheus::{Prometheus, StoreFiles};
use super::statistics::pushed::PushedStatistics;
use super::statistics::{Reading, ScrapeRequest, Scrapes, Statistics};
use super::unseen::SeenEnvoys;

/// All sources.
#[derive(Debug)]
pub struct Collector {
    /// The reports of filters, and their status once there are some.
    reporters: Option<(Reporters, SourceStatus)>,
    /// Whether the filter of every Envoy with statistics reported in the last tick.
    all_report: bool,
    statistics: Statistics,
}

/// The counters of all Envoys in a tick.
pub struct Collected {
    pub scrapes: Scrapes,
    /// What filters have reported, if that counts.
    pub reported: Option<Reported>,
    /// With reports: the counters of the Envoys that do not report.
    pub unreported: Scrapes,
    /// How each source answered.
    pub sources: Vec<SourceStatus>,
    /// The Envoys whose counters are read.
    pub seen: SeenEnvoys,
    /// How long ago the last Envoy has pushed.
    pub pushed: Option<Duration>,
}

impl Collector {
    /// Reads the counters of each of these Envoys at its admin address.
    ///
    /// # Errors
    /// When the HTTP client cannot be built.
    pub fn of_envoys(clients: &Clients, admins: Vec<Url>) -> Result<Self, reqwest::Error> {
        Statistics::of_envoys(clients, admins).map(Self::new)
    }

    /// Uses the statistics that Envoys push too. An Envoy whose admin address answers counts once.
    #[must_use]
    pub fn with_pushed(mut self, pushed: Arc<PushedStatistics>) -> Self {
        self.statistics.add_pushed(pushed);
        self
    }

    /// Uses the reports of filters too, in place of the statistics of their Envoys.
    #[must_use]
    pub fn with_outcomes(mut self, inbox: Arc<OutcomeInbox>) -> Self {
        self.reporters = Some((Reporters::new(inbox), SourceStatus::new(SourceKind::Filter)));
        self
    }

    /// Reads the counters of all Envoys that `selector` (label matchers, separated by commas; may be empty) selects in
    /// this Prometheus. `node_label` has the `node.id` of each.
    ///
    /// # Errors
    /// When the HTTP client cannot be built.
    pub fn of_prometheus(
        clients: &Clients,
        url: Url,
        files: StoreFiles,
        selector: &str,
        node_label: Option<String>,
    ) -> Result<Self, reqwest::Error> {
        let shown = shown(&url);
        let prometheus = Prometheus::new(clients, url, files)?;
        let statistics = Statistics::of_prometheus(&shown, prometheus, selector, node_label);
        Ok(Self::new(statistics))
    }

    const fn new(statistics: Statistics) -> Self {
        Self {
            reporters: None,
            all_report: false,
            statistics,
        }
    }

    /// Asks every source that has no pending request, and returns what arrives within `patience`. Later answers
    /// belong to a later tick. `envoys` knows which Envoys serve.
    pub async fn collect(
        &mut self,
        request: &ScrapeRequest,
        envoys: &Envoys,
        clock: &Clock,
        patience: Duration,
    ) -> Collected {
        let mut request = request.clone();
        // Envoy needs routes of its own for critical ones only where its statistics count.
        if self.all_report && !request.beside_reports {
            request.routes = Arc::default();
        }
        let (now, deadline) = (clock.now(), Instant::now() + patience);
        let (scrapes, seen) = self
            .statistics
            .read(&request, envoys, clock, deadline)
            .await;
        let grace = Duration::from_millis(request.interval.get());
        let divided = self.take_reported(&scrapes, || envoys.connected(grace), now);
        let (reported, unreported) = divided.unzip();
        let of_filters = self.reporters.iter().map(|(_, status)| status);
        let sources = self.statistics.statuses().chain(of_filters);
        Collected {
            scrapes,
            reported,
            unreported: unreported.unwrap_or_default(),
            sources: sources
                .filter(|source| source.is_in_use())
                .cloned()
                .collect(),
            seen,
            pushed: self.statistics.since_push,
        }
    }

    fn take_reported(
        &mut self,
        scrapes: &Scrapes,
        serving: impl FnOnce() -> BTreeSet<String>,
        now: Moment,
    ) -> Option<(Reported, Scrapes)> {
        let (reporters, status) = self.reporters.as_mut()?;
        let reported = reporters.take(serving, now).and_then(|reported| {
            let others =
                (self.statistics).without(scrapes, &reported.nodes, reported.is_complete)?;
            Some((reported, others))
        });
        let has_left = |reading: &Reading| *reading == Reading::Left;
        self.all_report = reported
            .as_ref()
            .is_some_and(|(_, others)| others.values().all(has_left));
        let fresh = reported.as_ref().map(|(reported, _)| &reported.fresh);
        (status.envoys, status.nodes) = fresh.map(|it| (it.len(), it.names())).unwrap_or_default();
        status.answered = match (&reported, status.envoys) {
            (None, _) => None,
            (Some(_), 0) => status.answered,
            (Some(_), _) => Some(now),
        };
        reported
    }
}

#[cfg(test)]
mod tests {
    use ombre_release::duration::Millis;

    use super::*;

    #[tokio::test]
    async fn status_hides_passwords_and_tokens() {
        let clients = Clients::new(None).unwrap();
        // Port 1 has no listener.
        let url: Url = "http://ann:secret@127.0.0.1:1/?token=secret"
            .parse()
            .unwrap();
        let envoys = Collector::of_envoys(&clients, vec![url.clone()]).unwrap();
        let prometheus =
            Collector::of_prometheus(&clients, url, Default::default(), "", None).unwrap();
        let request = ScrapeRequest {
            clusters: Arc::default(),
            routes: Arc::default(),
            releases: Arc::default(),
            interval: Millis::from_secs(1),
            stale: Millis::from_secs(1),
            beside_reports: false,
        };
        for mut collector in [envoys, prometheus] {
            let patience = Duration::from_secs(20);
            let envoys = Envoys::default();
            let clock = Clock::start();
            let collected = collector.collect(&request, &envoys, &clock, patience);
            let status = collected.await.sources.remove(0);
            assert_eq!(status.url, "http://127.0.0.1:1/");
            let error = status.error.unwrap();
            assert!(error.contains("no response"), "{error}");
            assert!(!error.contains("secret"), "{error}");
        }
    }
}
