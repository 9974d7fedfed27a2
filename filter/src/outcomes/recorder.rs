//! Follows the counted requests of one thread from their start to their end.

use ombre_plan::experiments::Observer;
use ombre_plan::outcomes::{Batch, CountedRequest, Ending};

use super::destination::ClusterNaming;
use super::ending::{Body, Destination, Head, ending};
use crate::host::{Clock, Exchange, ExchangeNumber, ExchangeText};
use crate::request_table::RequestTable;

/// A stream that is open for this long counts as a success: some stay open for days.
const OPEN_STREAM_US: u64 = 5_000_000;
/// Any other request that is open for this long counts as abandoned. Envoy's default timeout is 15 s.
const WAITING_US: u64 = 20_000_000;
const SWEEP_US: u64 = 1_000_000;

/// The requests in flight, and those that have ended since the last [`Recorder::take`].
#[derive(Debug, Default)]
pub struct Recorder {
    /// What it has seen of experiments.
    pub observer: Observer,
    in_flight: RequestTable<InFlight>,
    ended: Batch,
    swept_us: u64,
    buffer: Vec<u8>,
}

#[derive(Debug)]
struct InFlight {
    request: CountedRequest,
    naming: ClusterNaming,
    started_us: u64,
    response: Option<Response>,
    /// Whether it was counted while it was still open. If it fails later, that counts as one more request.
    is_counted: bool,
}

#[derive(Clone, Copy, Debug)]
struct Response {
    destination: Destination,
    head: Head,
    /// When the head of a stream came. Reading the clock is a call of the host, which other responses do not need.
    stream_us: Option<u64>,
}

impl Recorder {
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
        let begun = InFlight {
            request,
            naming,
            started_us: host.now_us(),
            response: None,
            is_counted: false,
        };
        let parts = begun.request.experiments();
        self.observer.on_request(parts, begun.started_us / 1000);
        self.in_flight.insert(id, begun);
    }

    /// The head of a response has come, from the upstream or from Envoy.
    pub fn on_response_headers(&mut self, host: &impl Exchange, id: u64) {
        let Some(open) = self.in_flight.get_mut(&id) else {
            return;
        };
        let buffer = &mut self.buffer;
        let status = number(host, ExchangeText::Header(":status"), buffer);
        buffer.clear();
        // Only a 200 can be a stream or a gRPC call.
        if status == Some(200) {
            host.text(ExchangeText::Header("content-type"), buffer);
        }
        let mut head = Head::new(status.unwrap_or_default(), buffer);
        read_grpc_status(host, ExchangeText::Header, buffer, &mut head);
        open.response = Some(Response {
            destination: open.destination(host, Some(head), buffer),
            head,
            stream_us: (head.body != Body::Whole).then(|| host.now_us()),
        });
    }

    /// The trailers of a response have come.
    pub fn on_response_trailers(&mut self, host: &impl Exchange, id: u64) {
        let open = self.in_flight.get_mut(&id);
        if let Some(Response { head, .. }) = open.and_then(|open| open.response.as_mut()) {
            read_grpc_status(host, ExchangeText::Trailer, &mut self.buffer, head);
        }
    }

    /// A request has ended, in whichever way.
    pub fn on_end(&mut self, host: &impl Exchange, id: u64) {
        let Some(open) = self.in_flight.remove(&id) else {
            return;
        };
        let flags = host.number(ExchangeNumber::ResponseFlags);
        let destination = match open.response {
            Some(response) => response.destination,
            // An internal redirect: the cluster is already that of the new stream, which is counted by itself.
            None if flags == 0 => Destination::Nowhere,
            None => open.destination(host, None, &mut self.buffer),
        };
        let head = open.response.map(|response| response.head);
        let ending = ending(destination, head, flags);
        if destination.is_outside(flags) {
            open.request.count_elsewhere(&mut self.ended, ending);
        }
        let is_news = |it: &Ending| !open.is_counted || it.is_failure() && *it != Ending::Retried;
        if let Some(ending) = ending.filter(is_news) {
            open.count(&mut self.ended, &mut self.observer, ending, host.now_us());
        }
        if let Some(Response { head, .. }) = open.response {
            let (parts, route) = (open.request.experiments(), open.request.route());
            self.observer
                .on_status(parts, route, head.code, open.started_us / 1000);
        }
    }

    /// The requests that have ended since the last call, and those that have been open for too long to wait for.
    pub fn take(&mut self, now_us: u64) -> Batch {
        if now_us.abs_diff(self.swept_us) >= SWEEP_US {
            self.swept_us = now_us;
            for open in self.in_flight.values_mut().filter(|it| !it.is_counted) {
                if let Some(ending) = open.ending_so_far(now_us) {
                    open.count(&mut self.ended, &mut self.observer, ending, now_us);
                    open.is_counted = true;
                }
            }
        }
        std::mem::take(&mut self.ended)
    }
}

impl InFlight {
    fn destination(
        &self,
        host: &impl Exchange,
        head: Option<Head>,
        buffer: &mut Vec<u8>,
    ) -> Destination {
        self.naming.destination(host, &self.request, head, buffer)
    }

    fn count(&self, batch: &mut Batch, observer: &mut Observer, ending: Ending, now_us: u64) {
        let latency = self.latency(now_us);
        self.request.count(batch, ending, latency);
        observer.on_end(self.request.experiments(), ending, latency, now_us / 1000);
    }

    /// Up to the head of a stream, and up to the end of any other response.
    fn latency(&self, now_us: u64) -> u64 {
        let until = self.response.and_then(|it| it.stream_us).unwrap_or(now_us);
        until.saturating_sub(self.started_us)
    }

    /// A download counts as what its head says, because its version has answered. Without a head the client still waits.
    fn ending_so_far(&self, now_us: u64) -> Option<Ending> {
        let open_for = now_us.saturating_sub(self.started_us);
        let Some(Response {
            destination, head, ..
        }) = self.response
        else {
            return (open_for >= WAITING_US).then_some(Ending::Abandoned);
        };
        let is_due = open_for
            >= match head.body {
                Body::Whole => WAITING_US,
                Body::Stream | Body::Grpc | Body::Upgrade => OPEN_STREAM_US,
            };
        ending(destination, Some(head), 0).filter(|_| is_due)
    }
}

fn read_grpc_status(
    host: &impl Exchange,
    place: fn(&'static str) -> ExchangeText,
    buffer: &mut Vec<u8>,
    head: &mut Head,
) {
    if head.body == Body::Grpc
        && let Some(code) = number(host, place("grpc-status"), buffer)
    {
        head.set_grpc_status(code);
    }
}

fn number(host: &impl Exchange, text: ExchangeText, buffer: &mut Vec<u8>) -> Option<u64> {
    host.text(text, buffer);
    str::from_utf8(buffer).ok()?.parse().ok()
}
