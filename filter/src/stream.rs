//! One request: reads its headers once, decides, and writes the result. [`crate::outcomes`] sees how
//! it ends; Envoy does the rest.

use ombre_plan::active::{PlanSnapshot, Scratch};
use ombre_plan::headers::HeaderMap;
use ombre_plan::outcomes::CountedRequest;
use ombre_plan::trace::TraceWriter;
use ombre_plan::verdict::{Edit, Refusal, Routed, Verdict};

use crate::host::{Counters, Entropy, HttpStream};
use crate::metrics::{FilterEvent, FilterMetrics};

/// The headers by which every configuration finds the route of a request.
pub const DESTINATION: [&str; 2] = ["x-ombre-cluster", ":path"];

/// Whether the request goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flow {
    /// It goes to the upstream.
    Continue(Edited),
    /// The filter answered it.
    Answered,
}

/// How much of a request has changed, from least to most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Edited {
    /// No header.
    Nothing,
    /// Headers, but none of [`DESTINATION`].
    Headers,
    /// Its cluster or its path.
    Destination,
}

/// The memory that the requests of one thread reuse, so that none allocates.
#[derive(Debug, Default)]
pub struct RequestBuffers {
    headers: Vec<u8>,
    scratch: Scratch,
    counted: Option<CountedRequest>,
}

impl RequestBuffers {
    /// The headers of the last request, before the filter changed them.
    pub fn headers(&self) -> HeaderMap<'_> {
        HeaderMap::new(&self.headers)
    }

    /// The last request, if it went to a version of a counted service.
    pub const fn take_counted(&mut self) -> Option<CountedRequest> {
        self.counted.take()
    }
}

/// Decides the current request of the host.
pub fn decide(
    host: &(impl HttpStream + Counters + Entropy),
    plan: &PlanSnapshot,
    metrics: &FilterMetrics,
    buffers: &mut RequestBuffers,
) -> Flow {
    let RequestBuffers {
        headers,
        scratch,
        counted,
    } = buffers;
    let meter = metrics.on(host);
    host.request_headers(headers);
    if headers.is_empty() {
        // Not seen in practice. The request goes to the stable cluster, which the listener has set.
        meter.event(FilterEvent::HeadersUnreadable);
        return Flow::Continue(Edited::Nothing);
    }
    let headers = HeaderMap::new(headers);
    let is_traced = plan.is_traced(headers);
    let mut verdict = plan.decide(headers, scratch, || host.entropy());
    for count in verdict.counts() {
        meter.count(count);
    }
    let mut trace = is_traced.then(|| TraceWriter::new(&verdict));
    let edited = match verdict {
        Verdict::Pass => remove_tokens(host, plan, headers),
        Verdict::Route(ref mut routed) => {
            let edited = write(host, routed, trace.as_mut());
            *counted = routed.counted();
            edited
        }
        Verdict::Refuse(refusal) => {
            remove_tokens(host, plan, headers);
            refuse(host, headers, &refusal, trace);
            return Flow::Answered;
        }
    };
    if let Some(trace) = trace {
        host.set_trace(&trace.into_text());
    }
    Flow::Continue(edited)
}

fn write(
    host: &impl HttpStream,
    routed: &mut Routed<'_>,
    mut trace: Option<&mut TraceWriter>,
) -> Edited {
    let mut edited = Edited::Headers;
    routed.write(|edit| {
        if let Some(trace) = &mut trace {
            trace.header(edit);
        }
        match edit {
            Edit::Set(name, value) => {
                if DESTINATION.contains(&name) {
                    edited = Edited::Destination;
                }
                host.set_request_header(name, value);
            }
            Edit::Remove(name) => host.remove_request_header(name),
        }
    });
    edited
}

/// Removes tokens from a request that has no other edits, for upstreams and Envoy's access log.
pub fn remove_tokens(
    host: &impl HttpStream,
    plan: &PlanSnapshot,
    headers: HeaderMap<'_>,
) -> Edited {
    let mut edited = Edited::Nothing;
    for header in plan.sent_tokens(headers) {
        host.remove_request_header(&header);
        edited = Edited::Headers;
    }
    edited
}

/// Envoy adds `x-ombre-trace` only to responses of upstreams, so this one carries it itself.
fn refuse(
    host: &impl HttpStream,
    sent: HeaderMap<'_>,
    refusal: &Refusal<'_>,
    trace: Option<TraceWriter>,
) {
    let trace = trace.map(TraceWriter::into_text);
    let retry_after = refusal.retry_after.map(|seconds| seconds.to_string());
    // Some caches store errors by default, and a refusal may depend on the headers of one client.
    let mut headers = vec![
        ("content-type", "application/json"),
        ("cache-control", "no-store"),
    ];
    for (name, value) in [
        ("retry-after", retry_after.as_deref()),
        ("grpc-status", grpc_status(sent, refusal.status)),
        ("x-ombre-trace", trace.as_deref()),
    ] {
        headers.extend(value.map(|value| (name, value)));
    }
    host.reply(refusal.status, headers, refusal.body().as_bytes());
}

/// What a refusal says to a gRPC call, by gRPC's mapping of HTTP statuses. Envoy would say OK for a module.
pub fn grpc_status(sent: HeaderMap<'_>, status: u32) -> Option<&'static str> {
    let kind = sent.single(b"content-type").value()?;
    kind.starts_with(b"application/grpc")
        .then_some(match status {
            400 => "13",
            404 => "12",
            503 => "14",
            _ => "2",
        })
}

#[cfg(test)]
mod tests;
