//! The next service of a call chain, as an application with a tracing library calls it.

use std::net::SocketAddr;

use anyhow::Result;
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use super::Echo;
use crate::client::{Ask, Connection};

/// A service that an upstream calls before it answers. The call has the request's method and its baggage.
#[derive(Debug)]
pub struct Callee {
    address: SocketAddr,
    host: String,
    /// The only path that leads to a call, and the path of that call.
    only: Option<(&'static str, &'static str)>,
    forwards_baggage: bool,
    cookie_jar: Option<Mutex<Option<String>>>,
    idle: Mutex<Vec<Connection>>,
}

/// An upstream's answer, with that of the service it has called.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct NestedEcho {
    #[serde(flatten)]
    pub(crate) echo: Echo,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) called: Option<Box<Self>>,
}

impl Callee {
    /// The service with this host name behind an Envoy.
    pub fn new(address: SocketAddr, host: &str) -> Self {
        Self {
            address,
            host: host.to_owned(),
            only: None,
            forwards_baggage: true,
            cookie_jar: None,
            idle: Mutex::default(),
        }
    }

    /// As an application without instrumentation.
    #[must_use]
    pub const fn dropping_baggage(mut self) -> Self {
        self.forwards_baggage = false;
        self
    }

    /// As a shared `requests.Session`, which sends the last cookie that it got for all of its users.
    #[must_use]
    pub fn keeping_cookies(mut self) -> Self {
        self.cookie_jar = Some(Mutex::default());
        self
    }

    pub(crate) const fn only_for(mut self, path: &'static str, target: &'static str) -> Self {
        self.only = Some((path, target));
        self
    }

    /// Makes the call for a request. The caller answers with 502 if it fails.
    pub(super) async fn call(&self, request: &Echo) -> (StatusCode, Option<Box<NestedEcho>>) {
        let path = request.path.split('?').next().unwrap_or_default();
        let target = match self.only {
            None => path,
            Some((only, target)) if only == path => target,
            Some(_) => return (StatusCode::OK, None),
        };
        match self.exchange(request, target).await {
            Ok((200, answer)) => (StatusCode::OK, Some(answer)),
            failed => (
                StatusCode::BAD_GATEWAY,
                failed.ok().map(|(_, answer)| answer),
            ),
        }
    }

    async fn exchange(&self, request: &Echo, target: &str) -> Result<(u16, Box<NestedEcho>)> {
        let mut call = Ask::new(&request.method, target).host(&self.host);
        if let Some(baggage) = request.header("baggage").filter(|_| self.forwards_baggage) {
            call = call.header("baggage", baggage);
        }
        if let Some(jar) = &self.cookie_jar
            && let Some(cookie) = &*jar.lock().await
        {
            call = call.header("cookie", cookie);
        }

        let idle = self.idle.lock().await.pop();
        let mut connection = match idle {
            Some(connection) => connection,
            None => Connection::open(self.address).await?,
        };
        let answer = connection.ask(&call).await?;
        if answer.header("connection") != Some("close") {
            self.idle.lock().await.push(connection);
        }

        if let Some((jar, cookie)) = self.cookie_jar.as_ref().zip(answer.header("set-cookie")) {
            *jar.lock().await = cookie.split(';').next().map(str::to_owned);
        }
        Ok((answer.status, serde_json::from_slice(&answer.body)?))
    }
}
