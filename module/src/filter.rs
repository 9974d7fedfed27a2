//! One configuration of the HTTP filter. All workers use it at once; what it keeps of a request is in their threads.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ombre_filter::entry::{Form, PendingResponses};
use ombre_filter::host::Counters;
use ombre_filter::metrics::FilterMetrics;
use ombre_filter::stream::{self, DESTINATION, Edited, Flow, RequestBuffers};
use ombre_plan::active::PlanSnapshot;
use ombre_plan::document::{Revision, open, split};
use ombre_plan::headers::HeaderMap;
use ombre_plan::routing::ROUTE_HEADER;

use crate::config::{FilterConfig, ModuleConfigError};
use crate::host::RequestHost;
use crate::outcomes;
use crate::panics::{self, PanicCounter};
use crate::process::{self, PlanSource};
use crate::shared_plan::SharedPlan;

/// The number of filters that decide by the poller's documents.
static POLLED: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static BUFFERS: RefCell<RequestBuffers> = RefCell::default();
    static RESPONSES: RefCell<PendingResponses> = RefCell::default();
}

/// A configured filter.
#[derive(Debug)]
pub(crate) struct ModuleFilter {
    plan: Arc<SharedPlan>,
    source: PlanSource,
    form: Form,
    metrics: FilterMetrics,
    panics: PanicCounter,
}

impl ModuleFilter {
    /// Applies the documents of the configuration, if it has any.
    pub(crate) fn new(host: &impl Counters, config: &[u8]) -> Result<Self, ModuleConfigError> {
        let config = FilterConfig::parse(config)?;
        let (source, form) = match &config {
            FilterConfig::Polled(secret) => (PlanSource::Poller, Form::Specifier(secret.clone())),
            FilterConfig::Documents(joined) => {
                (PlanSource::of_xds(policy_revision(joined)), Form::Listener)
            }
        };
        let plan = process::plan(source)?;
        let (metrics, panics) = (FilterMetrics::define(host), PanicCounter::define(host));
        if let FilterConfig::Documents(joined) = config {
            plan.change(|documents| documents.apply_joined(joined, &metrics.on(host)))?;
        } else {
            POLLED.fetch_add(1, Ordering::Relaxed);
        }
        Ok(Self {
            plan,
            source,
            form,
            metrics,
            panics,
        })
    }

    /// Whether any filter decides by the poller's documents.
    pub(crate) fn is_any_polled() -> bool {
        POLLED.load(Ordering::Relaxed) > 0
    }

    /// Calls the responses that this thread waits for.
    pub(crate) fn with_responses(call: impl FnOnce(&mut PendingResponses)) {
        RESPONSES.with_borrow_mut(call);
    }

    fn decide(
        &self,
        host: &impl RequestHost,
        plan: &PlanSnapshot,
        buffers: &mut RequestBuffers,
    ) -> Flow {
        let thread = outcomes::OwnRecorder {
            has_xds: self.source != PlanSource::Poller,
            clock: host,
        };
        stream::decide_recorded((&self.form, thread), host, plan, &self.metrics, buffers)
    }

    /// Decides the current request of the host. After a panic the request goes to the default cluster.
    pub(crate) fn on_request_headers(&self, host: &impl RequestHost) -> Flow {
        let flow = BUFFERS.with_borrow_mut(|buffers| {
            let flow = self.plan.read(|plan| {
                panics::catch(|| self.decide(host, plan, buffers)).unwrap_or_else(|| {
                    // They would name, and pin the client to, a version that does not answer.
                    drop(buffers.take_response());
                    restore(host, plan, buffers.headers())
                })
            });
            if let Some(counted) = buffers.take_counted() {
                outcomes::record(|recorder| recorder.on_request(host, host.id(), counted));
            }
            if let Some(handshake) = buffers.take_handshake() {
                outcomes::record(|it| it.on_handshake(host.id(), handshake));
            }
            let headers = buffers.take_response();
            Self::with_responses(|responses| {
                if let Some(headers) = headers {
                    responses.keep(host.id(), headers);
                }
                responses.follow_redirect(host, host.id());
            });
            flow
        });
        self.panics.update(host);
        match (flow, &self.form) {
            (Flow::Continue(Edited::Nothing) | Flow::Answered, _)
            | (Flow::Continue(Edited::Headers), Form::Specifier(_)) => {}
            (Flow::Continue(Edited::Destination), Form::Specifier(_)) => {
                host.clear_route_cluster_cache();
            }
            (Flow::Continue(_), _) => host.clear_route_cache(),
        }
        flow
    }
}

impl Drop for ModuleFilter {
    fn drop(&mut self) {
        if self.source == PlanSource::Poller {
            POLLED.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

/// Zero for damaged documents, which are rejected when they are applied.
fn policy_revision(joined: &[u8]) -> Revision {
    let policy = split(joined).and_then(|pair| open(pair.policy));
    policy.map(|policy| policy.revision).unwrap_or_default()
}

/// Takes back the part of a half-written decision that Envoy acts on.
#[cold]
fn restore(host: &impl RequestHost, plan: &PlanSnapshot, sent: HeaderMap<'_>) -> Flow {
    // Without a path the headers were never read, and so nothing was written.
    if sent.single(b":path").value().is_none() {
        return Flow::Continue(Edited::Nothing);
    }
    // The default cluster may be one that must not take this write.
    if plan.may_refuse_write(sent) {
        stream::remove_tokens(host, plan, sent);
        let status = stream::grpc_status(sent, 503).map(|code| ("grpc-status", code));
        let headers = [("content-type", "application/json")]
            .into_iter()
            .chain(status);
        let body = br#"{"error":"filter_failed","message":"try again"}"#;
        host.reply(503, headers.collect(), body);
        return Flow::Answered;
    }
    for name in DESTINATION
        .into_iter()
        .chain([ROUTE_HEADER, "x-ombre-decision", "x-ombre-shadow"])
    {
        match sent.single(name.as_bytes()).value() {
            Some(value) => host.set_request_header(name, value),
            None => host.remove_request_header(name),
        }
    }
    Flow::Continue(stream::remove_tokens(host, plan, sent))
}
