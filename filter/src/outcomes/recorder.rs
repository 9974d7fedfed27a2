//! Follows the counted requests of one thread from their start to their end.

use ombre_plan::experiments::Observer;
use ombre_plan::monitoring::Census;
use ombre_plan::outcomes::{
    Batch, BodySampler, CountedRequest, Handshake, Sampler, StreamOrders, Traffic,
};
use ombre_plan::protection::{Passage, Protection, Protector, StateStore};

use super::backlog::Backlog;
use super::closer::{Closable, Closers, StreamCloser};
use super::destination::ClusterNaming;
use super::graphql::MissStreaks;
use super::in_flight::{Finished, InFlight, Sinks, Uncacheable};
use super::origins::AllowedOrigins;
use super::served_hosts::ServedHosts;
use super::stall::StallWatch;
use super::streams::Streams;
use crate::entry::forbid_storing;
use crate::host::{Clock, Exchange, ExchangeText, HttpResponse};
use crate::request_table::RequestTable;

const SWEEP_US: u64 = 1_000_000;
/// Every report has a look at the open requests.
const LOOK_US: u64 = 250_000;

/// The requests in flight, and those that have ended since the last [`Recorder::take`].
#[derive(Debug, Default)]
pub struct Recorder {
    /// What it has seen of experiments.
    pub observer: Observer,
    /// Counts the requests of monitored services, and picks their sample.
    pub census: Census,
    /// Where probes can reach its services.
    pub hosts: ServedHosts,
    protector: Option<Protector>,
    in_flight: RequestTable<InFlight>,
    ended: Batch,
    sampler: Sampler,
    misses: MissStreaks,
    origins: AllowedOrigins,
    bodies: BodySampler,
    backlog: Backlog<Box<Finished>>,
    streams: Streams,
    closers: Closers,
    stalls: StallWatch,
    /// Of the current response.
    uncacheable: Option<Uncacheable>,
    swept_us: u64,
    looked_us: u64,
    buffer: Vec<u8>,
}

impl Recorder {
    /// One that also runs rescues and local breakers.
    pub fn protecting(store: impl StateStore + 'static) -> Self {
        Self {
            protector: Some(Protector::new(store)),
            ..Self::default()
        }
    }

    /// As [`Protector::admit`], if it has a protector.
    pub fn admit(
        &mut self,
        host: &impl Clock,
        protection: &Protection,
        allowed: Passage,
    ) -> Option<Passage> {
        Some(
            self.protector
                .as_mut()?
                .admit(protection, allowed, || host.now_us()),
        )
    }

    /// A request begins. `id` names it until it ends.
    pub fn on_request(&mut self, host: &impl Clock, id: u64, request: CountedRequest) {
        self.on_request_with(ClusterNaming::Envoy, host, id, request);
    }

    /// The same behind any listener.
    pub fn on_request_with(
        &mut self,
        naming: ClusterNaming,
        host: &impl Clock,
        id: u64,
        request: CountedRequest,
    ) {
        let (in_flight, _, mut sinks) = self.parts();
        in_flight.insert(
            id,
            InFlight::begin(request, naming, host.now_us(), &mut sinks),
        );
    }

    /// A request for a stream begins.
    pub fn on_handshake(&mut self, id: u64, handshake: Handshake) {
        self.streams.begin(id, handshake);
    }

    /// Keeps a way to close the response whose head has just come, if a release may need that.
    pub fn keep_closer(
        &mut self,
        host: &impl Clock,
        id: u64,
        closer: impl FnOnce() -> Option<Box<dyn StreamCloser>>,
    ) {
        let of_handshake = self.streams.build_key(id).zip(Some(Closable::Subscription));
        if let Some(stream) = of_handshake.or_else(|| self.in_flight.get(&id)?.closable())
            && let Some(closer) = closer()
        {
            self.closers.add(id, stream, closer, host.now_us());
        }
    }

    /// The head of a response has come, from the upstream or from Envoy.
    pub fn on_response_headers(&mut self, host: &impl Exchange, id: u64) {
        self.on_response_head(host, id, &mut Vec::new());
    }

    /// The same. Leaves the headers in `head` if it has read them all, and otherwise nothing.
    pub(crate) fn on_response_head(&mut self, host: &impl Exchange, id: u64, head: &mut Vec<u8>) {
        head.clear();
        self.streams.on_head(host, id, &mut self.buffer);
        let (in_flight, buffer, mut sinks) = self.parts();
        self.uncacheable = in_flight
            .get_mut(&id)
            .and_then(|open| open.on_head(host, head, buffer, &mut sinks));
    }

    /// Says so if that response is a rescue, and keeps caches from storing a rescue or a missing hashed file. Call it
    /// after the filter's other headers are written.
    pub fn mark_rescued(&mut self, host: &(impl Exchange + HttpResponse)) {
        let Some(reason) = self.uncacheable.take() else {
            return;
        };
        if let Uncacheable::OtherVersion(decision) = reason {
            host.text(ExchangeText::Header("x-ombre-decision"), &mut self.buffer);
            if !self.buffer.is_empty() {
                let decision = amended(&self.buffer, decision);
                host.set_response_header(b"x-ombre-decision", decision.as_bytes());
            }
        }
        self.buffer.clear();
        forbid_storing(host, &mut self.buffer);
    }

    /// So many bytes of a response's body have come. A response that ends with its head has a last part without any.
    pub fn on_response_body(&mut self, host: &impl Exchange, id: u64, bytes: usize, is_last: bool) {
        if let Some(response) = self
            .in_flight
            .get_mut(&id)
            .and_then(|open| open.response.as_mut())
        {
            response.on_data(
                host,
                bytes,
                is_last,
                &mut self.buffer,
                &self.backlog.accounts,
            );
        }
    }

    /// The trailers of a response have come.
    pub fn on_response_trailers(&mut self, host: &impl Exchange, id: u64) {
        if let Some(response) = self
            .in_flight
            .get_mut(&id)
            .and_then(|open| open.response.as_mut())
        {
            response.on_trailers(host, &mut self.buffer);
        }
    }

    /// A request has ended, in whichever way.
    pub fn on_end(&mut self, host: &impl Exchange, id: u64) {
        self.streams.on_end(host, id);
        self.closers.remove(id);
        let (in_flight, buffer, mut sinks) = self.parts();
        if let Some(open) = in_flight.remove(&id) {
            open.end(host, buffer, &mut sinks);
        }
    }

    /// Notes that Envoy is running. Call it at every [`TICK`](super::TICK), and with `None` before the ticks stop.
    pub fn heartbeat(&mut self, now_us: Option<u64>) {
        self.stalls.tick(now_us);
    }

    /// Adds the streams of these releases to the next [`Self::take`], and returns those to close. Call it at every tick.
    pub fn follow_streams(
        &mut self,
        orders: &StreamOrders,
        now_us: u64,
    ) -> Vec<Box<dyn StreamCloser>> {
        let mut due = self.streams.follow(&orders.checks, &mut self.ended, now_us);
        due.extend(self.closers.due(&orders.refused, now_us));
        Vec::from_iter(due.into_iter().filter_map(|id| self.closers.remove(id)))
    }

    /// Counts the requests that wait for their bodies, because no tick follows.
    pub fn skip_backlog(&mut self) {
        for finished in self.backlog.drain() {
            finished.count(&mut self.parts().2);
        }
    }

    /// The requests that have ended since the last call, and those that have been open for too long to wait for. It
    /// decodes as many bodies as one [`TICK`](super::TICK) allows.
    pub fn take(&mut self, now_us: u64) -> Batch {
        for finished in self.backlog.work(now_us) {
            finished.count(&mut self.parts().2);
        }
        if now_us.abs_diff(self.swept_us) >= SWEEP_US {
            self.swept_us = now_us;
            let (in_flight, _, mut sinks) = self.parts();
            for open in in_flight.values_mut() {
                open.sweep(&mut sinks, now_us);
            }
        }
        let mut counted = Traffic::default();
        self.census.take(&mut counted, now_us);
        if !counted.is_empty() {
            self.ended.traffic_mut().merge(&counted);
        }
        std::mem::take(&mut self.ended)
    }

    /// Signals which versions have open requests, for which a deployment waits.
    pub fn note_open(&mut self, report: &mut Batch, now_us: u64) {
        if now_us.abs_diff(self.looked_us) >= LOOK_US {
            self.looked_us = now_us;
            for open in self.in_flight.values_mut() {
                open.note_open(report);
            }
        }
    }

    const fn parts(&mut self) -> (&mut RequestTable<InFlight>, &mut Vec<u8>, Sinks<'_>) {
        let sinks = Sinks {
            batch: &mut self.ended,
            sampler: &mut self.sampler,
            misses: &mut self.misses,
            origins: &mut self.origins,
            hosts: &mut self.hosts,
            bodies: &mut self.bodies,
            backlog: &mut self.backlog,
            stalls: &self.stalls,
            observer: &mut self.observer,
            protector: self.protector.as_mut(),
        };
        (&mut self.in_flight, &mut self.buffer, sinks)
    }
}

/// The `x-ombre-decision` after a rescue. A member's changes only the slot in the one that was `written`.
#[cold]
fn amended(written: &[u8], decision: String) -> String {
    let front = str::from_utf8(written).ok();
    let front = front.and_then(|it| it.split_once(";slot="));
    match front.zip(decision.split_once(";version=")) {
        Some(((front, _), (_, own))) => {
            [front, ";slot=", &own.replace(";reason=", ";slot_reason=")].concat()
        }
        None => decision,
    }
}
