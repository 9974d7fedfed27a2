//! Sends the events of releases to webhooks: transitions, alerts, commands and breakers. Each is one signed
//! JSON object, sent again until it is accepted or given up. The history has the events that were given up.

mod slack;

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use hmac::{Hmac, KeyInit, Mac};
use ombre_language::text;
use reqwest::{Client, RequestBuilder, Url};
use serde_json::Value;
use sha2::Sha256;
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::warn;

use crate::clock::wall;
use crate::http_clients::Clients;
use crate::http_clients::address::origin;
use crate::http_clients::body::send;
use crate::logging::LogLimit;
use crate::metrics::{DeliveryResult, Metrics};
use crate::notify::BusEvent;

const TIME_LIMIT: Duration = Duration::from_secs(5);
const TRIES: u32 = 6;
/// Short in tests, which would otherwise take a minute.
const FIRST_PAUSE: Duration = Duration::from_millis(if cfg!(test) { 1 } else { 500 });
/// A shorter secret can be guessed.
const SHORTEST_SECRET: usize = 16;

/// The time of sending in Unix milliseconds. A receiver should refuse old ones.
const TIMESTAMP: &str = "x-ombre-timestamp";
/// `sha256=` and, in hex, the HMAC of timestamp, full stop and body.
const SIGNATURE: &str = "x-ombre-signature";

static REFUSED: LogLimit = LogLimit::new();

/// What a webhook gets.
#[derive(Clone, Copy)]
enum Notices {
    /// Every event, as the API has it.
    Events(fn(&Value) -> String),
    /// One message for each thing that people want to know.
    Slack,
}

/// A webhook.
#[derive(Clone)]
pub struct Webhook {
    notices: Notices,
    client: Client,
    url: Url,
    secret: Option<Arc<[u8]>>,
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
    let secret = secret.map(read_secret).transpose()?;
    build(
        clients,
        urls,
        secret,
        Notices::Events(Value::to_string),
        metrics,
    )
}

/// The incoming webhooks of Slack at `urls`.
///
/// # Errors
/// When a URL is neither `http` nor `https`, or the HTTP client cannot be built.
pub fn slack_webhooks(
    clients: &Clients,
    urls: &[Url],
    metrics: &Arc<Metrics>,
) -> anyhow::Result<Vec<Webhook>> {
    build(clients, urls, None, Notices::Slack, metrics)
}

fn build(
    clients: &Clients,
    urls: &[Url],
    secret: Option<Arc<[u8]>>,
    notices: Notices,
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
            notices,
            client: client.clone(),
            url: url.clone(),
            secret: secret.clone(),
            metrics: Arc::clone(metrics),
        }
    };
    Ok(urls.iter().map(webhook).collect())
}

pub(crate) fn read_secret(path: &Path) -> anyhow::Result<Arc<[u8]>> {
    let place = path.display();
    let secret = fs::read(path).and_then(|bytes| Ok(text::password(&bytes)?));
    let secret = secret.with_context(|| format!("`{place}` cannot be read"))?;
    let secret = text::trim(&secret);
    let length = secret.len();
    ensure!(
        length >= SHORTEST_SECRET,
        "`{place}` has {length} bytes, a secret needs {SHORTEST_SECRET}"
    );
    Ok(secret.as_bytes().into())
}

impl Webhook {
    /// Renders events with this function. Messages for Slack stay as they are.
    #[must_use]
    pub fn rendering(mut self, render: fn(&Value) -> String) -> Self {
        if let Notices::Events(own) = &mut self.notices {
            *own = render;
        }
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
                        let body = match self.notices {
                            Notices::Events(render) => Some(render(&event.data)),
                            Notices::Slack => slack::message(&event),
                        };
                        if let Some(body) = body {
                            self.deliver(&body).await;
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

    /// Sends one JSON object, again until it is accepted or given up. Whether it was accepted.
    pub(crate) async fn deliver(&self, body: &str) -> bool {
        let mut pause = FIRST_PAUSE;
        for attempt in 1..=TRIES {
            let secret = self.secret.as_deref();
            match send(signed(&self.client, self.url.clone(), secret, body)).await {
                Ok(_) => {
                    self.count(DeliveryResult::Taken, 1);
                    return true;
                }
                Err(error) => {
                    let webhook = origin(&self.url);
                    if REFUSED.pass(&format!("{webhook}: {error}")) {
                        warn!(webhook, attempt, %error, "webhook did not accept an event");
                    }
                }
            }
            if attempt < TRIES {
                sleep(pause).await;
                pause *= 3;
            }
        }
        self.count(DeliveryResult::GivenUp, 1);
        false
    }

    fn count(&self, result: DeliveryResult, events: u64) {
        let deliveries = self.metrics.deliveries(&origin(&self.url), result);
        deliveries.inc_by(events);
    }
}

/// A POST request with this JSON, signed if there is a secret.
pub(crate) fn signed(
    client: &Client,
    url: Url,
    secret: Option<&[u8]>,
    body: &str,
) -> RequestBuilder {
    let timestamp = wall().unix_millis().to_string();
    let request = client.post(url).header("content-type", "application/json");
    let request = match secret {
        Some(secret) => request.header(SIGNATURE, signature(secret, &timestamp, body)),
        None => request,
    };
    request.header(TIMESTAMP, timestamp).body(body.to_owned())
}

fn signature(secret: &[u8], timestamp: &str, body: &str) -> String {
    let mut signature = "sha256=".to_owned();
    // HMAC accepts keys of any length.
    if let Ok(mut mac) = Hmac::<Sha256>::new_from_slice(secret) {
        mac.update(timestamp.as_bytes());
        mac.update(b".");
        mac.update(body.as_bytes());
        signature += &hex::encode(mac.finalize().into_bytes());
    }
    signature
}

#[cfg(test)]
mod tests;
