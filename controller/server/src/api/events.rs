//! `GET /v1/events`: everything that happens to releases, as server-sent events.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::HeaderMap;
use axum::response::IntoResponse;
use axum::response::sse::{Event, KeepAlive, Sse};
use futures_util::stream::unfold;
use ombre_access::rules::AccessRules;
use ombre_access::{Access, Principal};
use ombre_listen::Peer;
use ombre_runtime::event_bus::BusEvent;
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use utoipa::IntoParams;

use super::App;
use super::auth::proof::{self, Lookup, SignIn};
use super::auth::scoped::Scoped;
use super::auth::verbs;
use super::errors::{ApiError, Invalid};

/// The time between two checks whether the session or the JWT of a stream has ended.
const RECHECK: Duration = Duration::from_secs(5);

/// The query of `GET /v1/events`.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct EventsQuery {
    /// Also the input of the release loop, which `ombre simulate` reads.
    #[serde(default)]
    recording: bool,
}

/// `GET /v1/events`.
#[utoipa::path(get, path = "/v1/events", operation_id = "events", tag = "releases",
    params(EventsQuery),
    responses((status = 200, description = "streams the server-sent events `begun`, `transition`, `promoted`, `gate`, `alert`, `command`, `refused`, `edit`, `breaker`, `takeover` and `recording`; `missed` counts the events that a slow client lost, which `GET /v1/history` still has", body = String, content_type = "text/event-stream"), Invalid))]
pub(crate) async fn stream(
    State(app): State<App>,
    Extension(principal): Extension<Arc<Principal>>,
    peer: Option<Extension<Peer>>,
    lookup: Option<Extension<Lookup>>,
    headers: HeaderMap,
    query: Result<Query<EventsQuery>, QueryRejection>,
) -> Result<impl IntoResponse, ApiError> {
    let Query(query) = query.map_err(|error| ApiError::bad_request(error.body_text()))?;
    if query.recording {
        principal.check_all_services()?;
    }
    let events = app.releases.events.subscribe();
    let recording = query
        .recording
        .then(|| app.releases.events.subscribe_recording());
    let first = query.recording.then(|| app.releases.first_line());
    let subscription = Subscription {
        queued: first,
        events,
        recording,
        rules: app.access.subscribe(),
        access: app.access,
        peer: peer.map_or(Peer::ANONYMOUS, |Extension(peer)| peer),
        headers,
        sign_in: app.sign_in,
        recheck: lookup.map(|_| Instant::now() + RECHECK),
        principal,
        stop: app.stop,
    };
    let events = unfold(subscription, async |mut subscription| {
        let event = subscription.next().await?;
        Some((Ok::<_, Infallible>(event), subscription))
    });
    // Without it nginx holds events back until its buffer is full.
    let unbuffered = [("x-accel-buffering", "no")];
    Ok((
        unbuffered,
        Sse::new(events).keep_alive(KeepAlive::default()),
    ))
}

/// One client of the stream.
struct Subscription {
    /// An event for this client alone, which goes out next.
    queued: Option<BusEvent>,
    events: Receiver<Arc<BusEvent>>,
    recording: Option<Receiver<Arc<BusEvent>>>,
    principal: Arc<Principal>,
    /// What proves who it is, for a change of the rules.
    peer: Peer,
    headers: HeaderMap,
    sign_in: Arc<SignIn>,
    /// When a proof that ends by itself is checked next.
    recheck: Option<Instant>,
    access: Arc<Access>,
    rules: watch::Receiver<Option<Arc<AccessRules>>>,
    stop: watch::Receiver<bool>,
}

impl Subscription {
    /// The next event that the principal may see. `None` when the controller stops, or the principal has lost its access.
    async fn next(&mut self) -> Option<Event> {
        if let Some(event) = self.queued.take() {
            return Some(sse(&event));
        }
        loop {
            let received = tokio::select! {
                biased;
                Ok(()) = self.rules.changed() => None,
                Some(()) = async { sleep_until(self.recheck?).await; Some(()) } => None,
                // Events come before the recording, so that none is lost behind it when the controller stops.
                received = self.events.recv() => Some(received),
                Some(received) = async { Some(self.recording.as_mut()?.recv().await) } => Some(received),
                _ = self.stop.wait_for(|stop| *stop) => return None,
            };
            let Some(received) = received else {
                if self.has_access().await {
                    continue;
                }
                return None;
            };
            match received {
                Ok(event) if self.is_visible(&event) => return Some(sse(&event)),
                Ok(_) => {}
                Err(RecvError::Lagged(missed)) => {
                    return Some(Event::default().event("missed").data(missed.to_string()));
                }
                Err(RecvError::Closed) => return None,
            }
        }
    }

    /// Whether the same proof still gives the same principal.
    async fn has_access(&mut self) -> bool {
        let wanted = async { Some(verbs::to_read(None)) };
        let lookup = Box::pin(self.sign_in.look_up(&self.access, &self.headers, wanted)).await;
        self.recheck = lookup.as_ref().map(|_| Instant::now() + RECHECK);
        let found = proof::identify(&self.access, &self.peer, &self.headers, lookup.as_ref());
        found.is_ok_and(|found| found == self.principal)
    }

    /// Events without a service, such as those of breakers, are for principals of all services.
    fn is_visible(&self, event: &BusEvent) -> bool {
        let services = &self.principal.services;
        let service = event.data.get("service").and_then(Value::as_str);
        services.are_all() || service.is_some_and(|service| services.contain(service))
    }
}

fn sse(event: &BusEvent) -> Event {
    Event::default().event(&event.kind).data(event.text())
}
