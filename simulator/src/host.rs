//! The filter's host traits, for one stream or one tick of the simulated Envoy.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ombre_filter::host::{
    Clock, Counters, Entropy, Exchange, ExchangeNumber, ExchangeText, HttpResponse, HttpStream,
    Uploads,
};
use ombre_filter::outcomes::{Recorder, ThreadState};
use ombre_plan::headers::HeaderMap;
use ombre_plan::monitoring::FlowId;
use ombre_plan::protection::{Passage, Protection, SharedState, StateStore};
use ombre_plan::routing::ROUTE_HEADER;
use parking_lot::Mutex;

use super::application::{Headers, Response, ResponseEnd};

/// The Unix time at which every run starts, in milliseconds.
pub const EPOCH: u64 = 1_767_225_600_000;

#[derive(Default)]
pub struct Host {
    /// Milliseconds since the start.
    pub now: u64,
    /// Names its stream within its Envoy.
    pub id: u64,
    request: Vec<(&'static str, String)>,
    /// The request headers that the filter has set or removed.
    edits: RefCell<BTreeMap<String, Option<String>>>,
    /// The cluster that the route leads to.
    pub cluster: RefCell<String>,
    /// What has reached the client.
    pub response: Option<Response>,
    /// The status with which the filter has answered by itself.
    pub refusal: Cell<Option<u16>>,
    pub flags: u64,
    pub attempts: u64,
    pub set_cookies: RefCell<Vec<String>>,
    /// The token, the cluster and the body of each call that the filter has made.
    pub calls: RefCell<Vec<(u32, String, Vec<u8>)>>,
}

pub struct Thread<'a>(pub(super) &'a mut Recorder, pub(super) &'a Host);

/// The workers of one Envoy share these.
#[derive(Clone, Debug, Default)]
pub struct Breakers(Arc<Mutex<BTreeMap<u64, SharedState>>>);

impl Host {
    pub fn at(now: u64) -> Self {
        Self {
            now,
            ..Self::default()
        }
    }

    pub fn of_request(id: u64, now: u64, request: Vec<(&'static str, String)>) -> Self {
        let (_, authority) = request.iter().find(|it| it.0 == ":authority").unwrap();
        Self {
            id,
            cluster: authority.clone().into(),
            request,
            ..Self::at(now)
        }
    }

    /// The request's headers after the filter's edits.
    pub fn upstream_headers(&self) -> Headers {
        let edits = self.edits.borrow();
        let kept = self.request.iter().filter(|it| !edits.contains_key(it.0));
        let kept = kept.map(|(name, value)| ((*name).to_owned(), value.clone()));
        let set = edits.iter();
        kept.chain(set.filter_map(|(name, value)| Some((name.clone(), value.clone()?))))
            .collect()
    }

    /// The cluster that gets a copy of the request.
    pub fn shadow_cluster(&self) -> Option<String> {
        self.edits.borrow().get("x-ombre-shadow")?.clone()
    }

    /// Whether the filter has asked the router for a second attempt after this status.
    pub fn retries(&self, status: u16) -> bool {
        let edits = self.edits.borrow();
        let lists = |name, item| {
            let list = edits.get(name).and_then(Option::as_deref);
            list.is_some_and(|list| list.split(',').any(|it| it == item))
        };
        match status {
            500 | 503 => lists("x-envoy-retry-on", "5xx"),
            404 => lists("x-envoy-retriable-status-codes", "404"),
            _ => false,
        }
    }
}

impl Clock for Host {
    fn now_us(&self) -> u64 {
        (EPOCH + self.now) * 1000
    }
}

impl Entropy for Host {
    fn entropy(&self) -> [u8; 16] {
        u128::from(self.now_us()).to_le_bytes()
    }
}

impl Counters for Host {
    fn define(&self, _: &str) -> Option<u32> {
        None
    }

    fn increment(&self, _: u32) {}

    fn define_histogram(&self, _: &str) -> Option<u32> {
        None
    }

    fn record(&self, _: u32, _: u64) {}
}

impl HttpStream for Host {
    fn request_headers(&self, buffer: &mut Vec<u8>) {
        *buffer = HeaderMap::encode(&self.request);
    }

    fn set_request_header(&self, name: &str, value: &[u8]) {
        let value = str::from_utf8(value).unwrap();
        if name == ROUTE_HEADER {
            let (_secret, cluster) = value.split_once('/').unwrap();
            self.cluster.replace(cluster.to_owned());
        }
        let mut edits = self.edits.borrow_mut();
        edits.insert(name.to_owned(), Some(value.to_owned()));
    }

    fn remove_request_header(&self, name: &str) {
        self.edits.borrow_mut().insert(name.to_owned(), None);
    }

    fn set_trace(&self, _: &str) {}

    fn route_cluster(&self, buffer: &mut Vec<u8>) {
        self.cluster.borrow().as_bytes().clone_into(buffer);
    }

    fn reply(&self, status: u32, _: Vec<(&str, &str)>, _: &[u8]) {
        self.refusal.set(status.try_into().ok());
    }
}

impl HttpResponse for Host {
    fn response_headers(&self, buffer: &mut Vec<u8>) {
        let response = self.response.as_ref().unwrap();
        let status = response.status.to_string();
        let head = [(":status", status.as_str())].into_iter();
        *buffer = HeaderMap::encode(&Vec::from_iter(head.chain(response.headers.clone())));
    }

    fn set_response_header(&self, _: &[u8], _: &[u8]) {}

    fn add_response_header(&self, name: &[u8], value: &[u8]) {
        if name == b"set-cookie" {
            let cookie = String::from_utf8_lossy(value).into_owned();
            self.set_cookies.borrow_mut().push(cookie);
        }
    }
}

impl Exchange for Host {
    fn text(&self, text: ExchangeText, buffer: &mut Vec<u8>) {
        buffer.clear();
        match (text, &self.response) {
            (ExchangeText::Cluster, _) => self.route_cluster(buffer),
            (ExchangeText::Header(name), _) => self.response_header(name, buffer),
            (ExchangeText::Trailer("grpc-status"), Some(response)) => {
                if let ResponseEnd::Trailers(status) = response.end {
                    buffer.extend(status.as_bytes());
                }
            }
            (ExchangeText::Trailer(_), _) => {}
        }
    }

    /// Envoy joins the values of a repeated header.
    fn response_header(&self, name: &str, buffer: &mut Vec<u8>) {
        let value = self.response.as_ref().map(|response| {
            if name == ":status" {
                return response.status.to_string();
            }
            let lines = response.headers.iter().filter(|it| it.0 == name);
            Vec::from_iter(lines.map(|it| it.1)).join(",")
        });
        *buffer = value.unwrap_or_default().into_bytes();
    }

    fn body_start(&self, bytes: usize, buffer: &mut Vec<u8>) {
        self.response.as_ref().unwrap().body[..bytes].clone_into(buffer);
    }

    fn number(&self, number: ExchangeNumber) -> u64 {
        match number {
            ExchangeNumber::ResponseFlags => self.flags,
            ExchangeNumber::Attempts => self.attempts,
        }
    }
}

impl Uploads for Host {
    fn upload(&self, cluster: &str, _: &[(&str, &str)], body: &[u8], _: Duration) -> Option<u32> {
        let mut calls = self.calls.borrow_mut();
        // Ticks are 100 ms apart, and none makes that many calls.
        let token = self.now as u32 + calls.len() as u32;
        calls.push((token, cluster.to_owned(), body.to_vec()));
        Some(token)
    }
}

impl ThreadState for Thread<'_> {
    fn has_xds(&self) -> bool {
        false
    }

    fn admit(&mut self, protection: &Protection, allowed: Passage) -> Option<Passage> {
        self.0.admit(self.1, protection, allowed)
    }

    fn count(&mut self, flow: FlowId<'_>) -> bool {
        self.0.census.count(flow)
    }

    fn now_ms(&self) -> Option<u64> {
        Some(self.1.now_ms())
    }
}

impl StateStore for Breakers {
    fn update(&self, service: u64, change: &mut dyn FnMut(&mut SharedState)) {
        change(self.0.lock().entry(service).or_default());
    }
}
