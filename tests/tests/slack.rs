//! A stand-in for Slack.

use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, PoisonError};

use axum::routing::post;
use axum::{Json, Router};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use anyhow::{Result, ensure};
use ombre_tests::poll::eventually;
use ombre_tests::release::LONG;
use serde_json::Value;

/// An incoming webhook that keeps the summary of each message.
pub(crate) struct Slack {
    pub(crate) url: String,
    messages: Arc<Mutex<Vec<String>>>,
    server: JoinHandle<std::io::Result<()>>,
}

impl Slack {
    pub(crate) async fn start() -> Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let messages = Arc::<Mutex<Vec<String>>>::default();
        let received = messages.clone();
        let receive = async move |Json(message): Json<Value>| {
            let mut received = received.lock().unwrap_or_else(PoisonError::into_inner);
            received.extend(
                message
                    .get("text")
                    .and_then(Value::as_str)
                    .map(str::to_owned),
            );
        };
        let app = Router::new().route("/", post(receive));
        Ok(Self {
            url: format!("http://{}/", listener.local_addr()?),
            messages,
            server: tokio::spawn(axum::serve(listener, app).into_future()),
        })
    }

    pub(crate) fn has_siren(&self) -> bool {
        let messages = self.messages.lock().unwrap_or_else(PoisonError::into_inner);
        messages.iter().any(|it| it.contains(":rotating_light:"))
    }

    /// Waits until it has one message about the service for each of these texts.
    pub(crate) async fn has(&self, service: &str, expected: &[&str]) -> Result<()> {
        eventually(LONG * 2, "Slack has the messages", async || {
            let messages = self.messages.lock().unwrap_or_else(PoisonError::into_inner);
            let heading = format!("*{service}*");
            let own = Vec::from_iter(messages.iter().filter(|it| it.contains(&heading)));
            let are_expected = own.iter().zip(expected).all(|(it, part)| it.contains(part));
            ensure!(own.len() == expected.len() && are_expected, "{own:#?}");
            Ok(())
        })
        .await
    }
}

impl Drop for Slack {
    fn drop(&mut self) {
        self.server.abort();
    }
}
