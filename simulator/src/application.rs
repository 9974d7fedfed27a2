//! An application that replaces the model shop in a scenario: what its clients send, and how each build responds, with
//! headers and a body. Faults and queues apply to it as they do to the shop.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use serde_json::Value;

use super::request::Client;
use super::slot::{FIRST_BUILD, Slot};

/// The body of every page of the model shop.
static PAGE: [u8; 2000] = [b'x'; 2000];

/// Names in lowercase, with `:method` and `:path`.
pub type Headers = Vec<(String, String)>;

#[derive(Clone)]
pub struct Application {
    call: Arc<dyn Fn(Visit) -> Call + Send + Sync>,
    respond: Arc<dyn Fn(&Received) -> Response + Send + Sync>,
}

/// A user's turn to send a request.
#[derive(Clone, Copy, Debug)]
pub struct Visit {
    pub user: u64,
    /// Counts the visits of all users, so it is independent of the user.
    pub number: u64,
}

/// A request as its client sends it.
#[derive(Clone, Debug)]
pub struct Call {
    pub method: &'static str,
    pub path: String,
    /// Replaces the service's host. Envoy's route leads to the cluster of that name.
    pub host: Option<&'static str>,
    pub headers: Vec<(&'static str, String)>,
    /// Whether it lacks its user's `x-user-id`.
    pub is_anonymous: bool,
    /// Replaces the user of its visit.
    pub sender: Option<Sender>,
}

#[derive(Clone, Copy, Debug)]
pub struct Sender {
    pub client: Client,
    /// The position of its Envoy. Without one, the load balancer chooses.
    pub envoy: Option<usize>,
    pub patience_ms: u64,
}

/// A request as a build receives it.
#[derive(Debug)]
pub struct Received {
    pub build: &'static str,
    pub slot: Slot,
    pub second: u64,
    /// The seconds since its process has started.
    pub age: u64,
    pub headers: Headers,
    /// The response to the call that the build has made for it.
    pub callee: Option<Response>,
}

#[derive(Clone, Debug)]
pub struct Response {
    pub status: u16,
    pub headers: Vec<(&'static str, &'static str)>,
    pub body: Cow<'static, [u8]>,
    /// Adds to the time that the server takes for any request.
    pub delay_ms: u64,
    pub end: ResponseEnd,
    pub delivery: Delivery,
    /// Whether a fault has hit it, whatever its status.
    pub is_faulty: bool,
}

/// How Envoy gets a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    Direct,
    /// At the second attempt, by the route's own retry policy.
    Retried,
    /// It gets no connection.
    Refused,
    /// The upstream closes the connection after the head.
    Reset,
    /// From this cluster, whichever the filter has chosen.
    Misrouted(&'static str),
}

/// What follows the body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResponseEnd {
    EndOfStream,
    /// Trailers with this `grpc-status`.
    Trailers(&'static str),
    /// The stream stays open until the client or Envoy gives up.
    Hang,
}

impl Application {
    pub fn new(
        call: impl Fn(Visit) -> Call + Send + Sync + 'static,
        respond: impl Fn(&Received) -> Response + Send + Sync + 'static,
    ) -> Self {
        Self {
            call: Arc::new(call),
            respond: Arc::new(respond),
        }
    }

    /// All users send one request. The first build always gives one response, and later builds the other.
    pub fn changing(call: Call, [old, new]: [Response; 2]) -> Self {
        Self::new(
            move |_| call.clone(),
            move |received| if received.is_new() { &new } else { &old }.clone(),
        )
    }

    pub fn call(&self, visit: Visit) -> Call {
        (self.call)(visit)
    }

    pub fn respond(&self, received: &Received) -> Response {
        (self.respond)(received)
    }
}

impl Call {
    pub fn new(method: &'static str, path: impl Into<String>) -> Self {
        Self {
            method,
            path: path.into(),
            host: None,
            headers: Vec::new(),
            is_anonymous: false,
            sender: None,
        }
    }

    pub fn get(path: impl Into<String>) -> Self {
        Self::new("GET", path)
    }

    pub fn post(path: impl Into<String>) -> Self {
        Self::new("POST", path)
    }

    pub fn header(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.headers.push((name, value.into()));
        self
    }

    pub const fn anonymous(mut self) -> Self {
        self.is_anonymous = true;
        self
    }
}

impl Received {
    /// Whether a job has deployed the build.
    pub fn is_new(&self) -> bool {
        self.build != FIRST_BUILD
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|it| it.0 == name);
        found.map(|(_, value)| value.as_str())
    }

    pub fn path(&self) -> &str {
        self.header(":path").unwrap()
    }
}

impl Response {
    /// Without headers or a body.
    pub const fn status(status: u16) -> Self {
        Self {
            status,
            headers: Vec::new(),
            body: Cow::Borrowed(&[]),
            delay_ms: 0,
            end: ResponseEnd::EndOfStream,
            delivery: Delivery::Direct,
            is_faulty: false,
        }
    }

    /// What the model shop answers.
    pub fn page(status: u16) -> Self {
        let page = Self::with_body("text/html", &PAGE[..]).header("cache-control", "no-cache");
        Self { status, ..page }
    }

    pub fn with_body(content_type: &'static str, body: impl Into<Cow<'static, [u8]>>) -> Self {
        Self {
            body: body.into(),
            ..Self::status(200).header("content-type", content_type)
        }
    }

    pub fn json(value: &Value) -> Self {
        Self::with_body("application/json", value.to_string().into_bytes())
    }

    pub fn header(mut self, name: &'static str, value: &'static str) -> Self {
        self.headers.push((name, value));
        self
    }

    pub const fn delayed(mut self, delay_ms: u64) -> Self {
        self.delay_ms = delay_ms;
        self
    }

    pub const fn ending(mut self, end: ResponseEnd) -> Self {
        self.end = end;
        self
    }
}

impl fmt::Debug for Application {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Application").finish_non_exhaustive()
    }
}
