//! Asks an Envoy's admin address or a Prometheus for counters, with one request at a time.

use std::collections::BTreeSet;
use std::sync::Arc;

use ombre_api::sources::SourceStatus;
use ombre_release::duration::Moment;
use ombre_runtime::clock::Clock;
use reqwest::{Client, Url};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};

use super::envoy_stats;
use super::promql::{AnswerError, PromqlClient};
use super::scrape::{EnvoyScrape, ScrapeRequest, SourceScrapes};

/// Why a source did not answer.
#[derive(Debug, thiserror::Error)]
enum SampleError {
    #[error(transparent)]
    Envoy(#[from] envoy_stats::FetchError),
    #[error(transparent)]
    Prometheus(#[from] AnswerError),
}

#[derive(Debug)]
pub(super) struct Poller {
    sampler: Arc<Sampler>,
    /// The clusters that it is asked for, and those of them that its Envoy has had.
    asked_for: Arc<Vec<String>>,
    clusters: BTreeSet<String>,
    request: Option<JoinHandle<Result<SourceScrapes, SampleError>>>,
    asked: Moment,
    /// The `node.id` of the Envoy, if this is its admin address and it answers.
    pub(super) node: Option<String>,
}

#[derive(Debug)]
pub(super) enum Sampler {
    /// The admin address of one Envoy.
    Envoy(Client, Url),
    Prometheus(PromqlClient),
}

impl Poller {
    pub(super) fn new(sampler: Sampler) -> Self {
        Self {
            sampler: Arc::new(sampler),
            asked_for: Arc::default(),
            clusters: BTreeSet::new(),
            request: None,
            asked: Moment::from_unix_millis(0),
            node: None,
        }
    }

    pub(super) fn ask(&mut self, request: &ScrapeRequest, clock: &Clock) {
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

    pub(super) async fn take(
        &mut self,
        status: &mut SourceStatus,
        deadline: Instant,
    ) -> Vec<EnvoyScrape> {
        let Some(request) = self.request.as_mut() else {
            return Vec::new();
        };
        let Ok(joined) = timeout_at(deadline, request).await else {
            status.error = Some("no response yet".to_owned());
            return Vec::new();
        };
        self.request = None;
        let error = match joined {
            Ok(Ok(answer)) => {
                if answer.envoys.iter().any(|envoy| envoy.scrape.is_some()) {
                    status.answered = Some(self.asked);
                }
                if let (Sampler::Envoy(..), [envoy]) = (&*self.sampler, answer.envoys.as_slice()) {
                    self.node.clone_from(&envoy.node);
                }
                status.error = self.lost_cluster(&answer.envoys).or(answer.problem);
                return answer.envoys;
            }
            Ok(Err(error)) => error.to_string(),
            Err(error) => error.to_string(),
        };
        status.error = Some(error);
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
