//! Sends the events of releases to webhooks: transitions, alerts, commands and breakers. Each is one signed
//! JSON object, sent again until it is accepted or given up. The history has the events that were given up.

mod rejection;
mod sink;
mod slack;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use backon::{BackoffBuilder, ExponentialBuilder};
use ombre_runtime::event_bus::BusEvent;
use ombre_runtime::http_clients::Clients;
use ombre_runtime::http_clients::address::origin;
use ombre_runtime::logging::LogLimit;
use ombre_runtime::metrics::{DeliveryResult, Metrics};
use ombre_runtime::signing::{Secret, signed};
use reqwest::{Client, Url};
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::warn;

use sink::{SignedEvents, Sink};
pub use slack::{Channel, Verbosity};

const TIME_LIMIT: Duration = Duration::from_secs(5);
const TRIES: u32 = 6;
/// Short in tests, which would otherwise take a minute.
const FIRST_PAUSE: Duration = Duration::from_millis(if cfg!(test) { 1 } else { 500 });

static REFUSED: LogLimit = LogLimit::new();

/// A webhook.
#[derive(Clone)]
pub struct Webhook {
    sink: Arc<dyn Sink>,
    console: Option<Url>,
    client: Client,
    url: Url,
    secret: Option<Secret>,
    metrics: Arc<Metrics>,
}

/// The webhooks at `urls`. They share the secret in the file.
///
/// # Errors
/// When a URL is neither `http` nor `https`, the secret cannot be read or is too short, or the HTTP client
/// cannot be built.
pub fn webhooks(
    clients: &Clients,
    urls: &[Url],
    secret: Option<&Path>,
    metrics: &Arc<Metrics>,
) -> anyhow::Result<Vec<Webhook>> {
    let secret = secret.map(Secret::open).transpose()?;
    build(
        clients,
        urls,
        secret.as_ref(),
        Arc::new(SignedEvents),
        metrics,
    )
}

/// The incoming webhooks of Slack, each with what it is told.
///
/// # Errors
/// When a URL is neither `http` nor `https`, or the HTTP client cannot be built.
pub fn slack_channels(
    clients: &Clients,
    channels: Vec<(Url, Channel)>,
    metrics: &Arc<Metrics>,
) -> anyhow::Result<Vec<Webhook>> {
    let mut webhooks = Vec::new();
    for (url, channel) in channels {
        webhooks.extend(build(clients, &[url], None, Arc::new(channel), metrics)?);
    }
    Ok(webhooks)
}

fn build(
    clients: &Clients,
    urls: &[Url],
    secret: Option<&Secret>,
    sink: Arc<dyn Sink>,
    metrics: &Arc<Metrics>,
) -> anyhow::Result<Vec<Webhook>> {
    for url in urls {
        ensure!(
            ["http", "https"].contains(&url.scheme()),
            "`{}` is not an `http://` or `https://` address",
            origin(url)
        );
    }
    let client = clients.builder().timeout(TIME_LIMIT).build()?;
    let webhook = |url: &Url| {
        metrics.webhook(&origin(url));
        Webhook {
            sink: Arc::clone(&sink),
            console: None,
            client: client.clone(),
            url: url.clone(),
            secret: secret.cloned(),
            metrics: Arc::clone(metrics),
        }
    };
    Ok(urls.iter().map(webhook).collect())
}

impl Webhook {
    /// Links messages for Slack to the console at this address.
    #[must_use]
    pub fn linking(mut self, console: Option<&Url>) -> Self {
        self.console = console.cloned();
        self
    }

    /// Sends the events one after the other until `stop` becomes true.
    pub async fn run(self, mut events: Receiver<Arc<BusEvent>>, mut stop: watch::Receiver<bool>) {
        let work = async {
            loop {
                match events.recv().await {
                    // Each webhook gets an event once, from the controller that leads.
                    Ok(event) if event.is_heard => {}
                    Ok(event) => {
                        if let Some(body) = self.body(event).await {
                            self.deliver(&body).await;
                            sleep(self.sink.pace()).await;
                        }
                    }
                    Err(RecvError::Lagged(missed)) => {
                        self.count(DeliveryResult::Missed, missed);
                        warn!(
                            webhook = origin(&self.url),
                            missed, "webhook too slow: it missed events, which the history has"
                        );
                    }
                    Err(RecvError::Closed) => return,
                }
            }
        };
        tokio::select! {
            () = work => {}
            () = async { let _ = stop.wait_for(|stop| *stop).await; } => {}
        }
    }

    /// A sink may read the history, which blocks.
    async fn body(&self, event: Arc<BusEvent>) -> Option<String> {
        let (sink, console) = (Arc::clone(&self.sink), self.console.clone());
        spawn_blocking(move || sink.body(&event, console.as_ref()))
            .await
            .ok()?
    }

    /// Sends one JSON object, again until it is accepted or given up. Whether it was accepted.
    pub(crate) async fn deliver(&self, body: &str) -> bool {
        let backoff = ExponentialBuilder::new()
            .with_min_delay(FIRST_PAUSE)
            .with_factor(3.0);
        for (attempt, pause) in
            (1..=TRIES).zip(backoff.without_max_times().without_max_delay().build())
        {
            let request = signed(&self.client, self.url.clone(), self.secret.as_ref(), body);
            let Err(rejected) = rejection::send(request).await else {
                self.count(DeliveryResult::Taken, 1);
                return true;
            };
            let (webhook, error) = (origin(&self.url), &rejected.error);
            if REFUSED.pass(&format!("{webhook}: {error}")) {
                warn!(webhook, attempt, %error, answer = rejected.text.as_deref(), "webhook did not accept an event");
            }
            if self.sink.is_final(&rejected) || attempt == TRIES {
                break;
            }
            sleep(pause.max(self.sink.pace()).max(rejected.retry_after)).await;
        }
        self.count(DeliveryResult::GivenUp, 1);
        false
    }

    fn count(&self, result: DeliveryResult, events: u64) {
        let deliveries = self.metrics.deliveries(&origin(&self.url), result);
        deliveries.inc_by(events);
    }
}

#[cfg(test)]
mod tests;
