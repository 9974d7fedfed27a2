//! Collects counters: asks every source in every tick, with one request at a time for each, and returns what
//! arrived in time. A source is the admin address of one Envoy, a Prometheus that scrapes many, or what Envoys push. What
//! the counters mean is decided elsewhere.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ombre_release::duration::Moment;
use reqwest::{Client, Url};
use serde::Serialize;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};
use utoipa::ToSchema;

use super::envoy_set::EnvoySet;
use super::envoy_stats;
use super::outcomes::{OutcomeInbox, Reported, Reporters};
use super::prometheus::{Prometheus, StoreFiles};
use super::promql::{AnswerError, PromqlClient};
use super::pushed::PushedStatistics;
use super::scrape::{EnvoyScrape, Reading, ScrapeRequest, Scrapes, SourceScrapes};
use super::unseen::SeenEnvoys;
use crate::clock::Clock;
use crate::envoys::Envoys;
use crate::http_clients::Clients;
use crate::http_clients::address::shown;

/// The source of pushed statistics, in place of an address.
pub(crate) const PUSHED: &str = "pushed";
/// The same for the reports of filters.
pub(crate) const FILTER: &str = "filter";

/// All sources.
#[derive(Debug)]
pub struct Collector {
    sources: Vec<Source>,
    /// Statistics that Envoys push, and their status once there are some.
    pushed: Option<(Arc<PushedStatistics>, SourceStatus)>,
    /// The reports of filters, and their status once there are some.
    reporters: Option<(Reporters, SourceStatus)>,
    /// Whether the filter of every Envoy with statistics reported in the last tick.
    all_report: bool,
    envoys: EnvoySet,
}

/// The counters of all Envoys in a tick.
pub(crate) struct Collected {
    pub(crate) scrapes: Scrapes,
    /// What filters have reported, if that counts.
    pub(crate) reported: Option<Reported>,
    /// How each source answered.
    pub(crate) sources: Vec<SourceStatus>,
    /// The Envoys whose counters are read.
    pub(crate) seen: SeenEnvoys,
    /// How long ago the last Envoy has pushed.
    pub(crate) pushed: Option<Duration>,
}

/// How a source answered the last time.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct SourceStatus {
    /// Its address; `pushed` for what Envoys push, `filter` for what their filters report.
    pub url: String,
    /// The number of Envoys whose counters it has.
    #[serde(rename = "proxies")]
    pub envoys: usize,
    /// Their `node.id`s, as far as they are known.
    pub nodes: Vec<String>,
    /// When it was asked for the last answer that could be used.
    #[schema(value_type = Option<u64>)]
    pub answered: Option<Moment>,
    /// What is wrong with its last answer.
    pub error: Option<String>,
}

/// Why a source did not answer.
#[derive(Debug, thiserror::Error)]
enum SampleError {
    #[error(transparent)]
    Envoy(#[from] envoy_stats::FetchError),
    #[error(transparent)]
    Prometheus(#[from] AnswerError),
}

#[derive(Debug)]
struct Source {
    sampler: Arc<Sampler>,
    /// The clusters that it is asked for, and those of them that its Envoy has had.
    asked_for: Arc<Vec<String>>,
    clusters: BTreeSet<String>,
    request: Option<JoinHandle<Result<SourceScrapes, SampleError>>>,
    asked: Moment,
    /// The `node.id` of the Envoy, if this is its admin address and it answers.
    node: Option<String>,
    status: SourceStatus,
}

#[derive(Debug)]
enum Sampler {
    /// The admin address of one Envoy.
    Envoy(Client, Url),
    Prometheus(PromqlClient),
}

impl Collector {
    /// Reads the counters of each of these Envoys at its admin address.
    ///
    /// # Errors
    /// When the HTTP client cannot be built.
    pub fn of_envoys(clients: &Clients, admins: Vec<Url>) -> Result<Self, reqwest::Error> {
        let client = clients.direct(envoy_stats::TIME_LIMIT)?;
        let sources = admins.into_iter().map(|url| {
            let shown = shown(&url);
            Source::new(Sampler::Envoy(client.clone(), url), shown)
        });
        Ok(Self::new(sources.collect()))
    }

    /// Uses the statistics that Envoys push too. An Envoy whose admin address answers counts once.
    #[must_use]
    pub fn with_pushed(mut self, pushed: Arc<PushedStatistics>) -> Self {
        self.pushed = Some((pushed, SourceStatus::new(PUSHED.to_owned())));
        self
    }

    /// Uses the reports of filters too, in place of the statistics of their Envoys.
    #[must_use]
    pub fn with_outcomes(mut self, inbox: Arc<OutcomeInbox>) -> Self {
        self.reporters = Some((Reporters::new(inbox), SourceStatus::new(FILTER.to_owned())));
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
        selector: &str,
        node_label: Option<String>,
    ) -> Result<Self, reqwest::Error> {
        Self::of_store(clients, url, StoreFiles::default(), selector, node_label)
    }

    /// As [`Collector::of_prometheus`], with the credentials in these files.
    ///
    /// # Errors
    /// When the HTTP client cannot be built.
    pub fn of_store(
        clients: &Clients,
        url: Url,
        files: StoreFiles,
        selector: &str,
        node_label: Option<String>,
    ) -> Result<Self, reqwest::Error> {
        let shown = shown(&url);
        let prometheus = Prometheus::new(clients, url, files)?;
        let client = PromqlClient::new(prometheus, selector, node_label);
        Ok(Self::new(vec![Source::new(
            Sampler::Prometheus(client),
            shown,
        )]))
    }

    fn new(sources: Vec<Source>) -> Self {
        Self {
            sources,
            pushed: None,
            reporters: None,
            all_report: false,
            envoys: EnvoySet::default(),
        }
    }

    /// Asks every source that has no pending request, and returns what arrives within `patience`. Later answers
    /// belong to a later tick. `envoys` knows which Envoys serve.
    pub(crate) async fn collect(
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
        let request = &request;
        let deadline = Instant::now() + patience;
        let now = clock.now();
        for source in &mut self.sources {
            source.ask(request, clock);
        }
        self.envoys.begin_tick();
        for (number, source) in self.sources.iter_mut().enumerate() {
            for found in source.take(deadline).await {
                self.envoys.add(number, found, now);
            }
        }
        let pushed = self.take_pushed(request, now, deadline).await;
        // One late answer does not hide an Envoy.
        let since = now.before(request.interval.saturating_mul(2));
        let grace = Duration::from_millis(request.interval.get());
        let scrapes = self.envoys.end_tick(now, || envoys.connected(grace));
        let mut seen = SeenEnvoys::default();
        let status = self.sources.iter_mut().map(|source| &mut source.status);
        let status = status.chain(self.pushed.iter_mut().map(|(_, status)| status));
        let mut sources = Vec::new();
        for (number, status) in status.enumerate() {
            let of_source = self.envoys.seen(number, since);
            (status.envoys, status.nodes) = (of_source.len(), of_source.names());
            seen.merge(of_source);
            if status.url != PUSHED || status.answered.is_some() {
                sources.push(status.clone());
            }
        }
        let reported = self.take_reported(&scrapes, || envoys.connected(grace), now);
        let status = self.reporters.iter().map(|(_, status)| status);
        sources.extend(status.filter(|it| it.answered.is_some()).cloned());
        Collected {
            scrapes,
            reported,
            sources,
            seen,
            pushed,
        }
    }

    fn take_reported(
        &mut self,
        scrapes: &Scrapes,
        serving: impl FnOnce() -> BTreeSet<String>,
        now: Moment,
    ) -> Option<Reported> {
        let (reporters, status) = self.reporters.as_mut()?;
        let reported = reporters.take(scrapes, &self.envoys.nodes(), serving, now);
        let has_left = |reading: &Reading| *reading == Reading::Left;
        self.all_report = reported
            .as_ref()
            .is_some_and(|it| it.statistics.values().all(has_left));
        let fresh = reported.as_ref().map(|it| &it.fresh);
        (status.envoys, status.nodes) = fresh.map(|it| (it.len(), it.names())).unwrap_or_default();
        status.answered = match (&reported, status.envoys) {
            (None, _) => None,
            (Some(_), 0) => status.answered,
            (Some(_), _) => Some(now),
        };
        reported
    }

    /// Takes what Envoys have pushed, but for those whose admin address answers. Returns how long ago the last one has.
    async fn take_pushed(
        &mut self,
        request: &ScrapeRequest,
        now: Moment,
        deadline: Instant,
    ) -> Option<Duration> {
        let number = self.sources.len();
        let (pushed, status) = self.pushed.as_mut()?;
        let pushes = pushed.read(request, deadline).await;
        let named = self.sources.iter().map(|source| &source.node);
        status.error = pushes.problem;
        for found in pushes.envoys {
            if named.clone().any(|node| *node == found.node) {
                self.envoys.remove(number, &found.name);
                continue;
            }
            status.answered = Some(now);
            self.envoys.add(number, found, now);
        }
        pushes.last.map(|last| last.elapsed())
    }
}

impl SourceStatus {
    fn new(url: String) -> Self {
        Self {
            url,
            envoys: 0,
            nodes: Vec::new(),
            answered: None,
            error: None,
        }
    }
}

impl Source {
    fn new(sampler: Sampler, url: String) -> Self {
        Self {
            sampler: Arc::new(sampler),
            asked_for: Arc::default(),
            clusters: BTreeSet::new(),
            request: None,
            asked: Moment::from_unix_millis(0),
            node: None,
            status: SourceStatus::new(url),
        }
    }

    fn ask(&mut self, request: &ScrapeRequest, clock: &Clock) {
        if self.request.is_none() {
            let (sampler, request) = (Arc::clone(&self.sampler), request.clone());
            self.asked = clock.now();
            // Samples in Prometheus carry times of its own clock, which is compared with the wall clock.
            let now = match *sampler {
                Sampler::Envoy(..) => self.asked,
                Sampler::Prometheus(_) => clock.wall(),
            };
            if !Arc::ptr_eq(&self.asked_for, &request.clusters) {
                self.asked_for = Arc::clone(&request.clusters);
                self.clusters.clear();
            }
            let node = self.node.clone();
            let answer = async move { sampler.read(&request, node, now).await };
            self.request = Some(tokio::spawn(answer));
        }
    }

    async fn take(&mut self, deadline: Instant) -> Vec<EnvoyScrape> {
        let Some(request) = self.request.as_mut() else {
            return Vec::new();
        };
        let Ok(joined) = timeout_at(deadline, request).await else {
            self.status.error = Some("no answer yet".to_owned());
            return Vec::new();
        };
        self.request = None;
        let error = match joined {
            Ok(Ok(answer)) => {
                if answer.envoys.iter().any(|envoy| envoy.scrape.is_some()) {
                    self.status.answered = Some(self.asked);
                }
                if let (Sampler::Envoy(..), [envoy]) = (&*self.sampler, answer.envoys.as_slice()) {
                    self.node.clone_from(&envoy.node);
                }
                self.status.error = self.lost_cluster(&answer.envoys).or(answer.problem);
                return answer.envoys;
            }
            Ok(Err(error)) => error.to_string(),
            Err(error) => error.to_string(),
        };
        self.status.error = Some(error);
        // The next process at this address may be another Envoy.
        self.node = None;
        Vec::new()
    }

    /// What is wrong when an Envoy has lost a cluster, for example by a restart with another configuration.
    fn lost_cluster(&mut self, answers: &[EnvoyScrape]) -> Option<String> {
        let Sampler::Envoy(..) = *self.sampler else {
            return None;
        };
        let now = &answers.first()?.scrape.as_ref()?.clusters;
        self.clusters.extend(now.keys().cloned());
        let lost = self.clusters.iter().find(|name| !now.contains_key(*name));
        lost.map(|name| {
            format!("the Envoy has no cluster `{name}` any more: requests for it get 503")
        })
    }
}

impl Sampler {
    async fn read(
        &self,
        request: &ScrapeRequest,
        node: Option<String>,
        now: Moment,
    ) -> Result<SourceScrapes, SampleError> {
        Ok(match self {
            Self::Envoy(client, admin) => {
                envoy_stats::read(client, admin, request, node, now).await?
            }
            Self::Prometheus(prometheus) => prometheus.read(request, now).await?,
        })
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
        let prometheus = Collector::of_prometheus(&clients, url, "", None).unwrap();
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
            assert!(error.contains("no answer"), "{error}");
            assert!(!error.contains("secret"), "{error}");
        }
    }
}
