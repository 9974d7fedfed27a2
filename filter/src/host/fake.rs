//! A host for tests, whose memory, queues, clock, calls, request and counters are public.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use std::time::Duration;

use ombre_plan::headers::HeaderMap;

use super::{
    Clock, Counters, Entropy, Exchange, ExchangeNumber, ExchangeText, HttpCalls, HttpResponse,
    HttpStream, Queues, SharedMemory, Timer, Uploads,
};

/// A call to the controller.
#[derive(Clone, Debug)]
pub(crate) struct SentCall {
    pub(crate) token: u32,
    pub(crate) body: String,
    pub(crate) headers: Vec<(String, String)>,
}

/// A value in shared memory and its version.
pub(crate) type StoredValue = (Vec<u8>, u32);

/// A response by the filter.
#[derive(Clone, Debug)]
pub(crate) struct Reply {
    pub(crate) status: u32,
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) body: String,
}

/// Clones share everything except the tick period and the request, like the roots of one Envoy.
#[derive(Clone, Debug, Default)]
pub(crate) struct FakeHost {
    /// Shared memory.
    pub(crate) memory: Rc<RefCell<HashMap<String, StoredValue>>>,
    /// The keys that were read, in order.
    pub(crate) reads: Rc<RefCell<Vec<String>>>,
    /// Queue names. The number of a queue is its position, from one.
    pub(crate) queues: Rc<RefCell<Vec<String>>>,
    /// The queues that were woken, in order.
    pub(crate) woken: Rc<RefCell<Vec<u32>>>,
    /// The clock in milliseconds.
    pub(crate) now: Rc<Cell<u64>>,
    /// The calls that were sent.
    pub(crate) sent: Rc<RefCell<Vec<SentCall>>>,
    /// The bodies of uploads. The token of each is its position.
    pub(crate) uploads: Rc<RefCell<Vec<Vec<u8>>>>,
    /// Whether sending calls fails.
    pub(crate) unreachable: Rc<Cell<bool>>,
    /// Names and counts of counters and histograms. The id is the position.
    pub(crate) counters: Rc<RefCell<Vec<(String, u64)>>>,
    /// The last tick period.
    pub(crate) period: Cell<Option<Duration>>,
    /// The request's headers, serialized.
    pub(crate) request: RefCell<Vec<u8>>,
    /// The request headers that were set, or removed (`None`).
    pub(crate) edits: RefCell<Vec<(String, Option<Vec<u8>>)>>,
    /// The headers of the response.
    pub(crate) response: RefCell<Vec<(String, String)>>,
    /// The trace for the response.
    pub(crate) trace: RefCell<Option<String>>,
    /// The responses by the filter.
    pub(crate) replies: RefCell<Vec<Reply>>,
    /// What Envoy knows of the answered request.
    pub(crate) texts: RefCell<Vec<(ExchangeText, &'static str)>>,
    /// The part of its body that has just come.
    pub(crate) body: Cell<&'static str>,
    /// Its response flags.
    pub(crate) flags: Cell<u64>,
    /// How often the router has tried an upstream, if not once.
    pub(crate) attempts: Cell<Option<u64>>,
    /// How often the request would have crossed the boundary of a wasm VM.
    pub(crate) crossings: Cell<u32>,
    /// Added to the entropy, so that two hosts differ.
    pub(crate) seed: u8,
}

impl FakeHost {
    /// A host with a current request.
    pub(crate) fn with_request(headers: &[(&str, &str)]) -> Self {
        let fake = Self::default();
        fake.request.replace(HeaderMap::encode(headers));
        fake
    }

    /// Counts a host call. To return data, Envoy also calls the VM's allocator.
    fn cross(&self, returns_data: bool) {
        self.crossings.update(|it| it + 1 + u32::from(returns_data));
    }

    /// Advances the clock.
    pub(crate) fn advance(&self, ms: u64) {
        self.now.set(self.now.get() + ms);
    }

    /// A counter's value.
    pub(crate) fn counter(&self, name: &str) -> u64 {
        self.counters
            .borrow()
            .iter()
            .filter(|(key, _)| key == name)
            .map(|(_, value)| value)
            .sum()
    }
}

impl SharedMemory for FakeHost {
    fn read(&self, key: &str) -> (Option<Vec<u8>>, Option<u32>) {
        self.reads.borrow_mut().push(key.to_owned());
        self.memory
            .borrow()
            .get(key)
            .map_or((None, None), |(value, cas)| {
                (Some(value.clone()), Some(*cas))
            })
    }

    fn write(&self, key: &str, value: &[u8], expected: Option<u32>) -> bool {
        let mut memory = self.memory.borrow_mut();
        let last = memory.get(key).map(|(_, cas)| *cas);
        if last.is_some() && expected.is_some() && last != expected {
            return false;
        }
        memory.insert(key.to_owned(), (value.to_vec(), last.unwrap_or(0) + 1));
        true
    }
}

impl Queues for FakeHost {
    fn register(&self, name: &str) -> u32 {
        let mut queues = self.queues.borrow_mut();
        queues.push(name.to_owned());
        queues.len() as u32
    }

    fn wake(&self, queue: u32) -> bool {
        self.woken.borrow_mut().push(queue);
        queue as usize <= self.queues.borrow().len()
    }

    fn drain(&self, _: u32) {}
}

impl Clock for FakeHost {
    fn now_us(&self) -> u64 {
        self.cross(false);
        self.now.get() * 1000
    }
}

impl Timer for FakeHost {
    fn tick_every(&self, period: Duration) {
        self.period.set(Some(period));
    }
}

impl HttpCalls for FakeHost {
    fn send(&self, _: &str, headers: &[(&str, &str)], body: &str, _: Duration) -> Option<u32> {
        if self.unreachable.get() {
            return None;
        }
        let mut sent = self.sent.borrow_mut();
        let token = sent.len() as u32 + 1;
        sent.push(SentCall {
            token,
            body: body.to_owned(),
            headers: owned(headers),
        });
        Some(token)
    }
}

impl Uploads for FakeHost {
    fn upload(&self, _: &str, _: &[(&str, &str)], body: &[u8], _: Duration) -> Option<u32> {
        self.uploads.borrow_mut().push(body.to_vec());
        Some(self.uploads.borrow().len() as u32 - 1)
    }
}

impl Exchange for FakeHost {
    fn text(&self, text: ExchangeText, buffer: &mut Vec<u8>) {
        let texts = self.texts.borrow();
        let found = texts.iter().find(|(known, _)| *known == text);
        *buffer = found.map_or("", |(_, value)| value).into();
        self.cross(!buffer.is_empty());
    }

    fn response_head(&self, buffer: &mut Vec<u8>) {
        self.response_headers(buffer);
    }

    fn body_start(&self, bytes: usize, buffer: &mut Vec<u8>) {
        *buffer = self.body.get().bytes().take(bytes).collect();
        self.cross(true);
    }

    fn number(&self, number: ExchangeNumber) -> u64 {
        self.cross(true);
        match number {
            ExchangeNumber::ResponseFlags => self.flags.get(),
            ExchangeNumber::Attempts => self.attempts.get().unwrap_or(1),
        }
    }
}

impl HttpStream for FakeHost {
    fn request_headers(&self, buffer: &mut Vec<u8>) {
        self.cross(true);
        buffer.clone_from(&self.request.borrow());
    }

    fn set_request_header(&self, name: &str, value: &[u8]) {
        self.cross(false);
        self.edits
            .borrow_mut()
            .push((name.to_owned(), Some(value.to_vec())));
    }

    fn remove_request_header(&self, name: &str) {
        self.cross(false);
        self.edits.borrow_mut().push((name.to_owned(), None));
        self.request.replace_with(|request| {
            let kept = HeaderMap::new(request).iter();
            HeaderMap::encode(&Vec::from_iter(kept.filter(|it| it.0 != name.as_bytes())))
        });
    }

    fn set_trace(&self, trace: &str) {
        self.trace.replace(Some(trace.to_owned()));
    }

    fn route_cluster(&self, buffer: &mut Vec<u8>) {
        self.text(ExchangeText::Cluster, buffer);
    }

    fn route_name(&self, buffer: &mut Vec<u8>) {
        self.cross(true);
        buffer.clear();
    }

    fn reply(&self, status: u32, headers: Vec<(&str, &str)>, body: &[u8]) {
        self.replies.borrow_mut().push(Reply {
            status,
            headers: owned(&headers),
            body: String::from_utf8_lossy(body).into_owned(),
        });
    }
}

impl HttpResponse for FakeHost {
    fn response_headers(&self, buffer: &mut Vec<u8>) {
        self.cross(true);
        let texts = self.texts.borrow();
        let headers = texts.iter().filter_map(|(text, value)| match text {
            ExchangeText::Header(name) => Some((name, value)),
            _ => None,
        });
        *buffer = HeaderMap::encode(&Vec::from_iter(headers));
    }

    fn set_response_header(&self, name: &[u8], value: &[u8]) {
        self.response
            .borrow_mut()
            .retain(|it| it.0.as_bytes() != name);
        self.add_response_header(name, value);
    }

    fn add_response_header(&self, name: &[u8], value: &[u8]) {
        self.cross(false);
        let texts = [name, value].map(|it| String::from_utf8_lossy(it).into_owned());
        self.response.borrow_mut().push(texts.into());
    }
}

impl Counters for FakeHost {
    fn define(&self, name: &str) -> Option<u32> {
        let mut counters = self.counters.borrow_mut();
        counters.push((name.to_owned(), 0));
        Some(counters.len() as u32 - 1)
    }

    fn increment(&self, id: u32) {
        self.cross(false);
        self.counters.borrow_mut()[id as usize].1 += 1;
    }

    fn define_histogram(&self, name: &str) -> Option<u32> {
        self.define(name)
    }

    fn record(&self, id: u32, _: u64) {
        // The clock stands still while a test runs, so only the number of values can be tested.
        self.increment(id);
    }
}

impl Entropy for FakeHost {
    fn entropy(&self) -> [u8; 16] {
        [7 + self.seed; 16]
    }
}

fn owned(headers: &[(&str, &str)]) -> Vec<(String, String)> {
    let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
    headers.iter().map(owned).collect()
}
