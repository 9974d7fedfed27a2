//! The filter's host traits, for one stream or one tick of the simulated Envoy.

use std::cell::RefCell;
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

/// The Unix time at which every run starts, in milliseconds.
pub(super) const EPOCH: u64 = 1_767_225_600_000;

#[derive(Default)]
pub(super) struct Host {
    /// Milliseconds since the start.
    pub(super) now: u64,
    pub(super) request: Vec<u8>,
    /// The cluster that the route leads to.
    pub(super) cluster: RefCell<String>,
    pub(super) response: Vec<u8>,
    pub(super) flags: u64,
    pub(super) attempts: u64,
    pub(super) set_cookies: RefCell<Vec<String>>,
    /// The token, the cluster and the body of each call that the filter has made.
    pub(super) calls: RefCell<Vec<(u32, String, Vec<u8>)>>,
}

pub(super) struct Thread<'a>(pub(super) &'a mut Recorder, pub(super) &'a Host);

/// The workers of one Envoy share these.
#[derive(Clone, Debug, Default)]
pub(super) struct Breakers(Arc<Mutex<BTreeMap<u64, SharedState>>>);

impl Host {
    pub(super) fn at(now: u64) -> Self {
        Self {
            now,
            ..Self::default()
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
        buffer.clone_from(&self.request);
    }

    fn set_request_header(&self, name: &str, value: &[u8]) {
        if name == ROUTE_HEADER {
            let (_secret, cluster) = str::from_utf8(value).unwrap().split_once('/').unwrap();
            self.cluster.replace(cluster.to_owned());
        }
    }

    fn remove_request_header(&self, _: &str) {}

    fn set_trace(&self, _: &str) {}

    fn route_cluster(&self, buffer: &mut Vec<u8>) {
        self.cluster.borrow().as_bytes().clone_into(buffer);
    }

    fn reply(&self, status: u32, _: Vec<(&str, &str)>, _: &[u8]) {
        panic!("the filter has refused a request with {status}");
    }
}

impl HttpResponse for Host {
    fn response_headers(&self, buffer: &mut Vec<u8>) {
        buffer.clone_from(&self.response);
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
        match text {
            ExchangeText::Cluster => self.route_cluster(buffer),
            ExchangeText::Trailer(_) => buffer.clear(),
            ExchangeText::Header(name) => {
                let value = HeaderMap::new(&self.response).single(name.as_bytes());
                value.value().unwrap_or_default().clone_into(buffer);
            }
        }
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
