//! Follows the counted requests of one thread from their start to their end.

use ombre_plan::experiments::Observer;
use ombre_plan::outcomes::{Batch, CountedRequest, Ending};

use super::destination::ClusterNaming;
use super::ending::{Body, Destination, Head, ending, flag_names};
use super::response::Response;
use crate::host::{Clock, Exchange, ExchangeNumber};
use crate::request_table::RequestTable;

/// A stream that is open for this long counts as a success if it has had data, else as stalled: some stay open for days.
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
    response: Option<(Destination, Response)>,
    /// How it was counted while it was still open. If it fails or stalls later, that counts as one more request.
    counted: Option<Ending>,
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
            counted: None,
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
        let response = Response::new(host, &open.request, &mut self.buffer);
        let head = response.head(&open.request);
        open.response = Some((
            open.destination(host, Some(head), &mut self.buffer),
            response,
        ));
    }

    /// So many bytes of a response's body have come. A response that ends with its head has a last part without any.
    pub fn on_response_body(&mut self, host: &impl Exchange, id: u64, bytes: usize, is_last: bool) {
        if let Some((_, response)) = self
            .in_flight
            .get_mut(&id)
            .and_then(|open| open.response.as_mut())
        {
            response.on_data(host, bytes, is_last, &mut self.buffer);
        }
    }

    /// The trailers of a response have come.
    pub fn on_response_trailers(&mut self, host: &impl Exchange, id: u64) {
        if let Some((_, response)) = self
            .in_flight
            .get_mut(&id)
            .and_then(|open| open.response.as_mut())
        {
            response.on_trailers(host, &mut self.buffer);
        }
    }

    /// A request has ended, in whichever way.
    pub fn on_end(&mut self, host: &impl Exchange, id: u64) {
        let Some(open) = self.in_flight.remove(&id) else {
            return;
        };
        let flags = host.number(ExchangeNumber::ResponseFlags);
        let destination = match open.response {
            Some((destination, _)) => destination,
            // An internal redirect: the cluster is already that of the new stream, which is counted by itself.
            None if flags == 0 => Destination::Nowhere,
            None => open.destination(host, None, &mut self.buffer),
        };
        let head = open.head();
        let ending = ending(destination, head, flags);
        if destination.is_outside(flags) {
            open.request.count_elsewhere(&mut self.ended, ending);
        }
        let is_news = |ending: &Ending| match (open.counted, *ending) {
            (None, _) => true,
            (Some(counted), Ending::Stalled) => counted == Ending::Ok,
            (Some(counted), ending) => {
                ending.is_failure() && ending != Ending::Retried && ending != counted
            }
        };
        if let Some(ending) = ending.filter(is_news) {
            open.count(
                &mut self.ended,
                &mut self.observer,
                ending,
                flags,
                host.now_us(),
            );
        }
        if let Some(head) = head {
            let (parts, route) = (open.request.experiments(), open.request.route());
            self.observer
                .on_status(parts, route, head.code, open.started_us / 1000);
        }
    }

    /// The requests that have ended since the last call, and those that have been open for too long to wait for.
    pub fn take(&mut self, now_us: u64) -> Batch {
        if now_us.abs_diff(self.swept_us) >= SWEEP_US {
            self.swept_us = now_us;
            for open in self
                .in_flight
                .values_mut()
                .filter(|it| it.counted.is_none())
            {
                if let Some(ending) = open.ending_so_far(now_us) {
                    open.count(&mut self.ended, &mut self.observer, ending, 0, now_us);
                    open.counted = Some(ending);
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

    fn head(&self) -> Option<Head> {
        let (_, response) = self.response.as_ref()?;
        Some(response.head(&self.request))
    }

    /// The latency runs to the first data of a stream, and to the end of any other response.
    fn count(
        &self,
        batch: &mut Batch,
        observer: &mut Observer,
        ending: Ending,
        flags: u64,
        now_us: u64,
    ) {
        let response = self.response.as_ref().map(|(_, response)| response);
        let until = response.and_then(Response::answered_us).unwrap_or(now_us);
        let latency = until.saturating_sub(self.started_us);
        self.request
            .count_shaped(batch, ending, latency, response.and_then(Response::shape));
        let status = response.map_or(0, Response::http_status);
        self.request
            .offer_exemplar(batch, ending, status, || flag_names(flags));
        observer.on_end(self.request.experiments(), ending, latency, now_us / 1000);
    }

    /// A download counts as what its head says, because its version has answered. Without a head the client still waits.
    fn ending_so_far(&self, now_us: u64) -> Option<Ending> {
        let open_for = now_us.saturating_sub(self.started_us);
        if open_for < OPEN_STREAM_US {
            return None;
        }
        let Some((destination, response)) = &self.response else {
            return (open_for >= WAITING_US).then_some(Ending::Abandoned);
        };
        let mut head = response.head(&self.request);
        if head.body == Body::Whole && open_for < WAITING_US {
            return None;
        }
        // An open call has no status yet.
        if head.body == Body::Grpc {
            head.body = Body::Stream;
        }
        ending(*destination, Some(head), 0)
    }
}
