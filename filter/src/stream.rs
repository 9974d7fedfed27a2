//! One request: reads its headers once, decides, and writes the result. [`crate::outcomes`] sees how
//! it ends; Envoy does the rest.

use ombre_plan::active::{PlanSnapshot, Scratch};
use ombre_plan::headers::HeaderMap;
use ombre_plan::monitoring::FlowId;
use ombre_plan::outcomes::{CountedRequest, Handshake};
use ombre_plan::protection::{Passage, Protection};
use ombre_plan::routing::{MARKED_SUFFIX, ROUTE_HEADER, Routing, route_value, specifier_value};
use ombre_plan::targeting::Client;
use ombre_plan::trace::TraceWriter;
use ombre_plan::verdict::{Edit, HeaderEdit, Refusal, Routed, Verdict};

use crate::config::Token;
use crate::entry::{Form, ResponseHeaders};
use crate::host::{Counters, Entropy, HttpStream};
use crate::mark::{self, MarkedRule};
use crate::metrics::{FilterEvent, FilterMetrics};
use crate::outcomes::ThreadState;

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

/// What protects the requests of a thread.
pub struct Protecting<'p> {
    /// Whether the controller sends this Envoy its clusters.
    pub has_xds: bool,
    /// As [`Recorder::admit`](crate::outcomes::Recorder::admit).
    pub admit: &'p mut dyn FnMut(&Protection, Passage) -> Option<Passage>,
}

impl ThreadState for Protecting<'_> {
    fn has_xds(&self) -> bool {
        self.has_xds
    }

    fn admit(&mut self, protection: &Protection, allowed: Passage) -> Option<Passage> {
        (self.admit)(protection, allowed)
    }

    fn count(&mut self, _: FlowId<'_>) -> bool {
        false
    }

    fn now_ms(&self) -> Option<u64> {
        None
    }
}

/// The memory that the requests of one thread reuse, so that none allocates.
#[derive(Debug, Default)]
pub struct RequestBuffers {
    headers: Vec<u8>,
    cluster: Vec<u8>,
    /// In Envoy Gateway, the name of the marked rule.
    rule: Vec<u8>,
    /// Whether Envoy's clusters have other names than in the policy.
    pub(crate) has_other_names: bool,
    scratch: Scratch,
    counted: Option<CountedRequest>,
    handshake: Option<Handshake>,
    route: Vec<u8>,
    response: ResponseHeaders,
}

impl RequestBuffers {
    /// The headers of the last request, before the filter changed them.
    pub fn headers(&self) -> HeaderMap<'_> {
        HeaderMap::new(&self.headers)
    }

    /// Finds the cluster that the request's route leads to, and returns whether the route has a mark.
    fn read_route(&mut self, form: &Form, host: &impl HttpStream, plan: &PlanSnapshot) -> bool {
        self.cluster.clear();
        self.rule.clear();
        let may_have_marks = matches!(form, Form::Match(_));
        // Also for services that are not bound, so that a route can be converted before its Release.
        if may_have_marks && self.has_other_names {
            host.route_property(mark::OF_GATEWAY, &mut self.route);
            if let Some(rule) = MarkedRule::read(&self.route).map(MarkedRule::original) {
                rule.write_cluster(&mut self.cluster);
                rule.write_name(&mut self.rule);
                return true;
            }
        }
        if plan.binds_clusters() {
            host.route_cluster(&mut self.cluster);
        }
        let is_of_istio = may_have_marks && mark::is_of_istio(&self.cluster);
        if is_of_istio {
            host.route_property(mark::OF_ISTIO, &mut self.cluster);
        }
        is_of_istio && !self.cluster.is_empty()
    }

    /// The last request, if it went to a version of a counted service.
    pub const fn take_counted(&mut self) -> Option<CountedRequest> {
        self.counted.take()
    }

    /// The last request, if it asks a monitored service for a stream.
    pub const fn take_handshake(&mut self) -> Option<Handshake> {
        self.handshake.take()
    }

    /// The headers that the response to the last request is to get from the filter, if any.
    pub fn take_response(&mut self) -> Option<ResponseHeaders> {
        let ResponseHeaders(headers) = &mut self.response;
        // A copy has the right size at once, and the buffer keeps its capacity.
        let copy = (!headers.is_empty()).then(|| ResponseHeaders(headers.clone()));
        headers.clear();
        copy
    }
}

/// [`decide_recorded`] without a census.
pub fn decide_protected(
    protected: (&Form, Protecting<'_>),
    host: &(impl HttpStream + Counters + Entropy),
    plan: &PlanSnapshot,
    metrics: &FilterMetrics,
    buffers: &mut RequestBuffers,
) -> Flow {
    decide_recorded(protected, host, plan, metrics, buffers)
}

/// Decides the current request of the host.
pub fn decide_recorded(
    (form, mut thread): (&Form, impl ThreadState),
    host: &(impl HttpStream + Counters + Entropy),
    plan: &PlanSnapshot,
    metrics: &FilterMetrics,
    buffers: &mut RequestBuffers,
) -> Flow {
    let meter = metrics.on(host);
    let is_marked = buffers.read_route(form, host, plan);
    // A request of no service stays as it is: after an edit, Envoy would select its route again.
    let is_foreign = plan.passes(&buffers.cluster);
    if is_foreign && !plan.has_tokens() {
        return Flow::Continue(Edited::Nothing);
    }
    host.request_headers(&mut buffers.headers);
    let has_specifier = matches!(form, Form::Specifier(_));
    let mut edited = Edited::Nothing;
    if !is_foreign && form.remove_forged(host, buffers.headers()) {
        // The specifier may have followed a forged header.
        edited = if has_specifier {
            Edited::Destination
        } else {
            Edited::Headers
        };
        host.request_headers(&mut buffers.headers);
    }
    if buffers.headers.is_empty() {
        // Not seen in practice. The request goes where it goes without the filter.
        meter.event(FilterEvent::HeadersUnreadable);
        return Flow::Continue(edited);
    }
    let headers = HeaderMap::new(&buffers.headers);
    let is_traced = plan.is_traced(headers);
    let (cluster, rule) = (&buffers.cluster, &buffers.rule);
    let (client, entropy) = (
        HostClient {
            host,
            thread: &thread,
            cluster,
            rule,
        },
        || host.entropy(),
    );
    let mut verdict = plan.decide_for(
        form.routing(),
        headers,
        &client,
        &mut buffers.scratch,
        entropy,
    );
    if let Verdict::Route(routed) = &mut verdict {
        // The route of an unbound service may be one of Envoy's own, which must not get retries.
        let can_rescue = thread.has_xds() || has_specifier && routed.is_bound();
        let admit = |protection: &Protection, allowed| thread.admit(protection, allowed);
        if routed.protect(can_rescue, admit) == Some(Passage::ShortCircuited) {
            meter.event(FilterEvent::ShortCircuited);
        }
    }
    for count in verdict.counts() {
        meter.count(count);
    }
    let mut writer = Writer {
        host,
        form,
        fallback: (is_marked || has_specifier && edited == Edited::Nothing).then_some(cluster),
        rule,
        has_api_mark: matches!(&verdict, Verdict::Route(routed) if routed.has_marked_route()),
        trace: is_traced.then(|| TraceWriter::new(&verdict)),
        route: &mut buffers.route,
        response: &mut buffers.response,
    };
    let written = match verdict {
        Verdict::Pass => remove_tokens(host, plan, headers),
        Verdict::Route(ref mut routed) => {
            buffers.counted = routed.followed(|flow| thread.count(flow));
            buffers.handshake = routed.handshake(|| host.entropy());
            // Envoy would select the route again by the new path, and skip the checks of the first one.
            match form.routing() == Routing::Match && routed.is_rewritten() {
                true => remove_tokens(host, plan, headers),
                false => writer.write(routed),
            }
        }
        Verdict::Refuse(refusal) => {
            remove_tokens(host, plan, headers);
            refuse(host, headers, &refusal, writer.trace);
            return Flow::Answered;
        }
    };
    writer.finish();
    if let Verdict::Route(routed) = &verdict {
        routed.chain_events(|event| meter.chain_event(event));
    }
    if let Some(counted) = &mut buffers.counted {
        counted.keeps_cluster = has_specifier
            && edited.max(written) < Edited::Destination
            && counted.is_served_by(cluster) == Some(true);
    }
    Flow::Continue(edited.max(written))
}

/// The client of the host's current request.
struct HostClient<'h, H, T> {
    host: &'h H,
    thread: &'h T,
    cluster: &'h [u8],
    rule: &'h [u8],
}

impl<H: HttpStream, T: ThreadState> Client for HostClient<'_, H, T> {
    fn address(&self, buffer: &mut Vec<u8>) {
        self.host.client_address(buffer);
    }

    fn metadata(&self, buffer: &mut Vec<u8>) {
        self.host.dynamic_metadata(buffer);
    }

    fn cluster(&self) -> &[u8] {
        self.cluster
    }

    fn route_name(&self, buffer: &mut Vec<u8>) {
        if self.rule.is_empty() {
            self.host.route_name(buffer);
        } else {
            // Envoy Gateway's own names change with the position of a rule.
            self.rule.clone_into(buffer);
        }
    }

    fn route_mark(&self, buffer: &mut Vec<u8>) {
        self.host.route_mark(buffer);
    }

    fn now_ms(&self) -> Option<u64> {
        self.thread.now_ms()
    }
}

/// Carries out the edits of a decision in the form that the listener expects.
struct Writer<'w, H> {
    host: &'w H,
    form: &'w Form,
    /// The cluster that the route leads to without a header, if it is known.
    fallback: Option<&'w [u8]>,
    /// The marked rule, whose twins match its name in place of the service's. Empty without one.
    rule: &'w [u8],
    has_api_mark: bool,
    trace: Option<TraceWriter>,
    route: &'w mut Vec<u8>,
    response: &'w mut ResponseHeaders,
}

impl<H: HttpStream> Writer<'_, H> {
    fn write(&mut self, routed: &mut Routed<'_>) -> Edited {
        let (service, mut edited) = (routed.service(), Edited::Headers);
        routed.edits(|edit| edited = edited.max(self.apply(service, edit)));
        edited
    }

    #[inline(never)] // Every edit of a plan calls it.
    fn apply(&mut self, service: &str, edit: Edit<'_>) -> Edited {
        if let Some(trace) = &mut self.trace {
            trace.header(edit.into());
        }
        let is_listener = *self.form == Form::Listener;
        match edit {
            Edit::Cluster(cluster) if self.fallback == Some(cluster) => {}
            Edit::Cluster(cluster) => {
                self.set_cluster(service, cluster);
                return Edited::Destination;
            }
            Edit::UpstreamPath(target) if !is_listener => {
                // Envoy keeps the query.
                let path = target.split(|byte| *byte == b'?').next();
                self.host.set_upstream_path(path.unwrap_or(target));
            }
            Edit::Path(target) | Edit::UpstreamPath(target) => {
                self.host.set_request_header(":path", target);
                return Edited::Destination;
            }
            Edit::Pin(pin, cookie) => self.response.push_pin(pin, cookie),
            Edit::Response(name, value) => self.response.push(name.get(), value),
            // A route can add to the application's cache headers, but not replace them.
            Edit::NoStore => self.response.push("cache-control", b"no-store"),
            // The listener copies the others from the request to the response.
            _ if is_listener => self.edit_request(edit),
            Edit::Cookie(cookie) => self.response.push("set-cookie", cookie),
            Edit::Vary(names) => self.response.push("vary", names),
            Edit::Private => self.response.push("cache-control", b"private"),
            Edit::Decision(line) => {
                self.response.push("x-ombre-decision", line);
                self.edit_request(edit);
            }
            Edit::Set(..) | Edit::Remove(_) => self.edit_request(edit),
        }
        Edited::Headers
    }

    fn edit_request(&self, edit: Edit<'_>) {
        match edit.into() {
            HeaderEdit::Set(name, value) => self.host.set_request_header(name, value),
            HeaderEdit::Remove(name) => self.host.remove_request_header(name),
        }
    }

    fn set_cluster(&mut self, service: &str, cluster: &[u8]) {
        match self.form {
            Form::Listener => self.edit_request(Edit::Cluster(cluster)),
            Form::Match(Token(secret)) => {
                let rule = str::from_utf8(self.rule)
                    .ok()
                    .filter(|rule| !rule.is_empty());
                self.set_route(&route_value(secret, rule.unwrap_or(service), ""), cluster);
            }
            Form::Specifier(Token(secret)) if self.has_api_mark => {
                self.set_route(&[secret, MARKED_SUFFIX, "/"], cluster);
            }
            Form::Specifier(Token(secret)) => self.set_route(&specifier_value(secret, ""), cluster),
        }
    }

    fn set_route(&mut self, prefix: &[&str], cluster: &[u8]) {
        self.route.clear();
        for piece in prefix {
            self.route.extend_from_slice(piece.as_bytes());
        }
        self.route.extend_from_slice(cluster);
        self.host.set_request_header(ROUTE_HEADER, self.route);
    }

    fn finish(self) {
        match (self.trace.map(TraceWriter::into_text), self.form) {
            (None, _) => {}
            (Some(trace), Form::Listener) => self.host.set_trace(&trace),
            (Some(trace), _) => self.response.push("x-ombre-trace", trace.as_bytes()),
        }
    }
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
            404 | 410 => "12",
            503 => "14",
            _ => "2",
        })
}

#[cfg(test)]
mod tests;
