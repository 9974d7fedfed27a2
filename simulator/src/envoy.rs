//! One Envoy: the real filter, and a model of the router. Times are milliseconds.

use std::collections::BTreeMap;
use std::sync::Arc;

use ombre_filter::config::Token;
use ombre_filter::entry::{Form, PendingResponses};
use ombre_filter::host::Clock;
use ombre_filter::metrics::FilterMetrics;
use ombre_filter::outcomes::{Prober, Recorder, Reporter, Uplink};
use ombre_filter::stream::{RequestBuffers, decide_recorded};
use ombre_plan::active::PlanSnapshot;
use ombre_plan::protection::RescuePair;
use parking_lot::Mutex;

use super::application::{Delivery, Response, ResponseEnd};
use super::host::{Breakers, Host, Thread};
use super::peers;
use super::request::{Client, Request};
use super::scenario::{Service, Slot};
use super::statistics::{End, Statistics};
use super::trace::Exchange;
use super::upstreams::{Reply, Upstreams};

const ROUTE_TIMEOUT: u64 = 15_000;
const PROBE_TIMEOUT: u64 = 5000;
const CONNECT_TIMEOUT: u64 = 5000;
// Envoy's response flags UT, UF, UC and DC.
const TIMED_OUT: u64 = 1 << 2;
const UNREACHABLE: u64 = 1 << 5;
const RESET: u64 = 1 << 6;
const CLIENT_GONE: u64 = 1 << 14;

pub struct Envoy {
    form: Form,
    uplink: Uplink,
    metrics: FilterMetrics,
    workers: Vec<Worker>,
    reporter: Reporter,
    prober: Prober,
    /// By their end and their ID.
    streams: BTreeMap<(u64, u64), Stream>,
    last_id: u64,
    /// Only the clusters that it has are counted.
    pub statistics: Arc<Mutex<Statistics>>,
}

struct Worker {
    buffers: RequestBuffers,
    responses: PendingResponses,
    recorder: Recorder,
}

pub struct Stream {
    pub service: String,
    pub client: Client,
    pub host: Host,
    end: End,
}

/// How the router's attempt ends.
#[derive(Clone, Copy)]
struct Attempt {
    status: u16,
    flags: u64,
    after: u64,
    is_overloaded: bool,
}

impl Envoy {
    pub fn new(number: usize, workers: usize) -> Self {
        let host = Host::default();
        let breakers = Breakers::default();
        let workers = (0..workers).map(|_| Worker {
            buffers: RequestBuffers::default(),
            responses: PendingResponses::default(),
            recorder: Recorder::protecting(breakers.clone()),
        });
        Self {
            form: Form::Specifier(Token("secret".to_owned())),
            uplink: Uplink {
                cluster: "controller".to_owned(),
                token: None,
                node: peers::node(number),
                instance: 1,
            },
            metrics: FilterMetrics::define(&host),
            workers: workers.collect(),
            reporter: Reporter::new(&host),
            prober: Prober::default(),
            streams: BTreeMap::new(),
            last_id: 0,
            statistics: Arc::default(),
        }
    }

    pub fn node(&self) -> &str {
        &self.uplink.node
    }

    /// Lets the filter choose the cluster of a request.
    pub fn route(
        &mut self,
        plan: &PlanSnapshot,
        headers: Vec<(&'static str, String)>,
        now: u64,
    ) -> Host {
        self.last_id += 1;
        let host = Host::of_request(self.last_id, now, headers);
        self.decide(plan, &host);
        host
    }

    /// Sends a request that it has routed for a client of `service`. Returns how it is going to end, and its response.
    pub fn forward(
        &mut self,
        mut host: Host,
        service: &Service,
        request: Request,
        upstreams: &mut Upstreams,
        callee: Option<&Response>,
    ) -> (Exchange, Response) {
        let (mut slot, rescuer) = slots_of(&host.cluster.borrow());
        let mut respond =
            |slot| upstreams.respond(slot, request, || host.upstream_headers(), callee);
        let (mut reply, mut response) = respond(slot);
        let mut attempt = Attempt::of(reply, ROUTE_TIMEOUT);
        if let Some(cluster) = host.shadow_cluster() {
            let (mirrored, _) = respond(Slot::named(&cluster));
            self.count_mirrored(&cluster, Attempt::of(mirrored, ROUTE_TIMEOUT));
        }
        // Other failures take next to no time.
        let waited = if reply == Reply::ConnectTimeout {
            CONNECT_TIMEOUT
        } else {
            0
        };
        let is_retried = host.retries(attempt.status) && waited <= request.patience_ms;
        let rescuer = rescuer.filter(|_| is_retried);
        if let Some(rescuer) = rescuer {
            (reply, response) = respond(rescuer);
            attempt = Attempt::of(reply, ROUTE_TIMEOUT - waited);
            attempt.after += waited;
            // A request that fails twice is lost at the slot that its user is on.
            if attempt.status == 200 {
                slot = rescuer;
            }
        }

        let patience = request.patience_ms;
        let status = (attempt.after <= patience).then_some(attempt.status);
        host.attempts = 1 + u64::from(rescuer.is_some());
        host.now += attempt.after.min(patience);
        host.flags = status.map_or(CLIENT_GONE, |_| attempt.flags);
        // A stream that hangs has sent its head. Envoy answers by itself if the upstream has sent nothing in time.
        let response = response
            .filter(|it| it.status == attempt.status || it.end == ResponseEnd::Hang)
            .unwrap_or_else(|| Response {
                is_faulty: attempt.status != 200,
                ..Response::page(attempt.status)
            });
        match response.delivery {
            Delivery::Direct | Delivery::Refused => {}
            Delivery::Retried => host.attempts += 1,
            Delivery::Reset => host.flags |= RESET,
            Delivery::Misrouted(cluster) => drop(host.cluster.replace(cluster.to_owned())),
        }
        let has_head = status.is_some() || response.end == ResponseEnd::Hang;
        host.response = has_head.then(|| response.clone());
        if let Some(cluster) = self
            .statistics
            .lock()
            .clusters
            .get_mut(&*host.cluster.borrow())
        {
            cluster.begin();
        }
        let stream = Stream {
            end: attempt.end(host.flags),
            service: service.name.clone(),
            client: request.client,
            host,
        };
        self.streams
            .insert((stream.host.now, stream.host.id), stream);
        let exchange = Exchange {
            request,
            slot,
            status,
            latency_ms: attempt.after.min(patience),
            is_overloaded: attempt.is_overloaded,
            is_faulty: response.is_faulty || status.is_none(),
        };
        (exchange, response.delayed(exchange.latency_ms))
    }

    /// Ends the next stream that is due.
    pub fn end_next(&mut self, now: u64) -> Option<Stream> {
        let due = self.streams.first_entry().filter(|it| it.key().0 <= now)?;
        let ((_, id), stream) = due.remove_entry();
        let position = id as usize % self.workers.len();
        let worker = &mut self.workers[position];
        let host = &stream.host;
        if let Some(response) = &host.response {
            worker.recorder.on_response_headers(host, id);
            worker.responses.on_response_headers(host, id);
            worker.recorder.mark_rescued(host);
            let (bytes, is_last) = (
                response.body.len(),
                response.end == ResponseEnd::EndOfStream,
            );
            worker.recorder.on_response_body(host, id, bytes, is_last);
            if let ResponseEnd::Trailers(_) = response.end {
                worker.recorder.on_response_trailers(host, id);
            }
        }
        worker.recorder.on_end(host, id);
        worker.responses.on_end(id);
        if let Some(cluster) = self
            .statistics
            .lock()
            .clusters
            .get_mut(&*host.cluster.borrow())
        {
            cluster.end(stream.end);
        }
        Some(stream)
    }

    /// Makes the probes that are due. `call` answers for a cluster.
    pub fn probe(&mut self, plan: &PlanSnapshot, now: u64, mut call: impl FnMut(&str) -> Reply) {
        let (host, probes) = (Host::at(now), plan.probes());
        self.prober.on_tick(&host, probes, self.reporter.open());
        let next_call = || host.calls.borrow_mut().pop();
        // One call stands for a tick's round, so that probes take neither a slot's capacity nor the world's random numbers.
        let mut statuses = std::collections::BTreeMap::new();
        while let Some((token, cluster, _)) = next_call() {
            let status = statuses
                .entry(cluster)
                .or_insert_with_key(|it| match call(it) {
                    Reply::ConnectTimeout => 504,
                    reply => Attempt::of(reply, PROBE_TIMEOUT).status,
                });
            self.prober
                .on_response(token, status.to_string().as_bytes(), &Vec::new);
            self.prober.continue_runs(&host);
        }
    }

    /// Sends a report if one is due. `deliver` returns whether the controller has got it.
    pub fn report(&mut self, plan: &PlanSnapshot, now: u64, deliver: impl Fn(&[u8]) -> bool) {
        let host = Host::at(now);
        for Worker { recorder, .. } in &mut self.workers {
            let mut counted = recorder.take(host.now_us());
            recorder.note_open(&mut counted, host.now_us());
            self.reporter.open().merge(&counted);
        }
        self.reporter.set_monitoring(plan.is_monitoring());
        if let Some(period) = plan.report_period() {
            self.reporter.on_tick(&host, &self.uplink, period);
        }
        self.statistics.lock().uptime = now / 1000;
        for (token, _, report) in host.calls.take() {
            let status = if deliver(&report) { b"204" } else { b"503" };
            self.reporter.on_response(&host, token, status);
        }
    }

    /// Only Envoy's statistics see a mirrored request.
    fn count_mirrored(&self, cluster: &str, attempt: Attempt) {
        if let Some(cluster) = self.statistics.lock().clusters.get_mut(cluster) {
            cluster.begin();
            cluster.end(attempt.end(attempt.flags));
        }
    }

    fn decide(&mut self, plan: &PlanSnapshot, host: &Host) {
        let position = host.id as usize % self.workers.len();
        let worker = &mut self.workers[position];
        let thread = (&self.form, Thread(&mut worker.recorder, host));
        decide_recorded(thread, host, plan, &self.metrics, &mut worker.buffers);
        if let Some(counted) = worker.buffers.take_counted() {
            worker.recorder.on_request(host, host.id, counted);
        }
        if let Some(headers) = worker.buffers.take_response() {
            worker.responses.keep(host.id, headers);
        }
    }
}

impl Attempt {
    const fn of(reply: Reply, timeout: u64) -> Self {
        let (status, flags, after) = match reply {
            Reply::Refused => (503, UNREACHABLE, 1),
            Reply::ConnectTimeout => (503, UNREACHABLE, CONNECT_TIMEOUT),
            Reply::Status { code, after } | Reply::Overloaded { code, after }
                if after < timeout =>
            {
                (code, 0, after)
            }
            Reply::Status { .. } | Reply::Overloaded { .. } | Reply::Never => {
                (504, TIMED_OUT, timeout)
            }
        };
        Self {
            status,
            flags,
            after,
            is_overloaded: matches!(reply, Reply::Overloaded { .. }),
        }
    }

    /// How Envoy's statistics count it, if its stream ends with these flags.
    const fn end(self, flags: u64) -> End {
        match flags {
            CLIENT_GONE => End::ClientGone,
            TIMED_OUT => End::TimedOut,
            UNREACHABLE => End::Unreachable,
            _ => End::Response {
                status: self.status,
                after_ms: self.after,
            },
        }
    }
}

/// The slot of a cluster's first attempt, and that of a composite cluster's second one.
fn slots_of(cluster: &str) -> (Slot, Option<Slot>) {
    let pair = cluster.strip_prefix(RescuePair::PREFIX);
    match pair.and_then(|pair| pair.split_once("_by_")) {
        Some((first, second)) => (Slot::named(first), Some(Slot::named(second))),
        None => (Slot::named(cluster), None),
    }
}
