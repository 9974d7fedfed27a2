//! `POST /v1/delivery/{kind}`: the long poll by which filters get documents. It is answered at once when there is a newer
//! one, else as soon as there is, else with 304 after half a minute.

use std::sync::Arc;
use std::time::Instant;

use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::extract::{Path, State};
use axum::http::{Extensions, HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use ombre_access::Principal;
use ombre_api::schemas;
use ombre_delivery::envoys::PendingPoll;
use ombre_delivery::envoys::identify;
use ombre_delivery::envoys::long_poll::{self, Poll};
use ombre_delivery::policies::published::PublishedDocument;
use ombre_listen::{Hangup, Peer};
use ombre_plan::document::{Kind, Revision};
use ombre_runtime::logging::LogLimit;
use ombre_runtime::metrics::PollResult;
use ombre_store::Freshness;
use serde::Deserialize;
use tracing::warn;
use utoipa::ToSchema;

use super::auth::proof::Credentials;
use super::errors::{ApiError, Forbidden, Invalid, NotFound};
use super::{App, body};

/// Polls under a wrong name, which their clients repeat every few seconds.
static REFUSED: LogLimit = LogLimit::new();

/// Polls of Envoys that are too far ahead, which are repeated as often.
static AHEAD: LogLimit = LogLimit::new();

/// What a client has.
#[derive(Clone, Copy, Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PollRequest {
    /// The revision of its document; 0 if it has none.
    pub after: u64,
}

/// `POST /v1/delivery/{policy|decisions}`. Not a GET, which any web page could send: a poll registers an Envoy, and can
/// raise revisions.
#[utoipa::path(post, path = "/v1/delivery/{kind}", operation_id = "poll", tag = "delivery",
    params(("kind" = String, Path, description = "`policy` or `decisions`")),
    request_body = inline(PollRequest),
    responses((status = 200, description = "long-polls for a newer policy or decisions document, and returns it", body = inline(schemas::Document), content_type = "application/octet-stream", headers(("x-ombre-revision" = u64, description = "its revision"))), (status = 304, description = "no newer document within 30 seconds"), Invalid, Forbidden, NotFound))]
pub(super) fn long_poll(
    State(app): State<App>,
    Path(kind): Path<String>,
    mut extensions: Extensions,
    headers: HeaderMap,
    body: Result<Bytes, BytesRejection>,
) -> impl Future<Output = Result<Response, ApiError>> + Send {
    if let Some(Ok(notes)) = headers.get("x-ombre-slots").map(|it| it.to_str()) {
        let principal = extensions.get::<Arc<Principal>>();
        app.publisher.hear_notes(notes, |service| {
            principal.is_none_or(|it| it.services.contain(service))
        });
    }
    // Not an `async fn`, which would keep all arguments in memory while the poll waits.
    let accepted = body::json(body, "`{\"after\": <revision>}`")
        .and_then(|request| accept(&app, &kind, request, extensions.get(), &headers));
    if let Some(principal) = extensions
        .get::<Arc<Principal>>()
        .filter(|_| accepted.is_ok())
    {
        app.envoys.note_scope(&headers, &principal.services);
    }
    let connection = extensions.remove::<Hangup>();
    let credentials = Credentials::of(extensions, &headers);
    let accepted = accepted.map(|(poll, pending)| {
        let pending = pending.map(|pending: PendingPoll| pending.over(connection));
        (poll, pending)
    });
    async move {
        let (poll, pending) = accepted?;
        let (kind, stop) = (poll.kind, app.stop.clone());
        // Outdated slots must neither be delivered nor be published above this Envoy's revision.
        let may_deliver = || {
            !app.publisher.knows_less()
                || poll.after == Revision::default() && app.store.freshness() != Freshness::Certain
        };
        let document = if may_deliver() {
            tokio::select! {
                document = long_poll::wait(&app.publisher, poll, app.patience, stop) => document.filter(|_| may_deliver()),
                // The next poll finds a controller that knows more.
                () = app.store.dismissal() => None,
            }
        } else {
            None
        };
        let document = match (
            document,
            credentials.map(|credentials| credentials.recheck(&app.access)),
        ) {
            // Its access has changed meanwhile. The guard decides about its next poll.
            (_, Some(None)) => None,
            (Some(whole), Some(Some(principal))) if !principal.services.are_all() => {
                // Boxed, because every pending poll would have its size.
                Box::pin(limited(&app, kind, whole, principal)).await
            }
            (document, _) => document,
        };
        // Not reached when the client disconnects first.
        if let Some(pending) = pending {
            pending.answered();
        }
        match document {
            Some(document) => {
                app.metrics.polls(kind, PollResult::Delivered).inc();
                Ok(answer(document))
            }
            None => {
                app.metrics.polls(kind, PollResult::NothingNew).inc();
                Ok(StatusCode::NOT_MODIFIED.into_response())
            }
        }
    }
}

/// The part of a document with the principal's services. Without one the filter polls again.
async fn limited(
    app: &App,
    kind: Kind,
    whole: PublishedDocument,
    principal: Arc<Principal>,
) -> Option<PublishedDocument> {
    let part = app.publisher.run(move |publisher| {
        let services = &principal.services;
        publisher.limited_document(kind, &whole, services.to_string(), |name| {
            services.contain(name)
        })
    });
    part.await.flatten()
}

/// Checks a poll and registers it.
fn accept(
    app: &App,
    kind: &str,
    PollRequest { after }: PollRequest,
    peer: Option<&Peer>,
    headers: &HeaderMap,
) -> Result<(Poll, Option<PendingPoll>), ApiError> {
    // The sealed copy is better than no policy, and may be older than any other.
    let gets_copy = after == 0
        && kind == Kind::Policy.name()
        && app.publisher.documents().revision(Kind::Policy).is_some();
    if app.store.freshness() == Freshness::Nothing && !gets_copy {
        return Err(ApiError::unavailable("this controller is starting"));
    }
    let kind = [Kind::Policy, Kind::Decisions]
        .into_iter()
        .find(|known| known.name() == kind)
        .ok_or_else(|| ApiError::not_found("unknown document; expected `policy` or `decisions`"))?;
    let node_id = || identify(headers).map_or_else(String::new, |id| id.name);
    check_node(peer, node_id).inspect_err(|_| {
        app.metrics.polls(kind, PollResult::Refused).inc();
    })?;
    let after = Revision::new(after);
    // Also one that is refused serves traffic.
    let poll = app.envoys.polled(headers, kind, after, Instant::now());
    if after > app.publisher.most_ahead(kind) {
        app.metrics.polls(kind, PollResult::Ahead).inc();
        let node_id = identify(headers).map_or_else(String::new, |id| id.to_string());
        let detail = format!(
            "this Envoy is more than a day ahead of the controller, and ignores what it publishes; run `ombre recover --above {after}`"
        );
        if AHEAD.pass(&node_id) {
            warn!(node_id, "poll refused: {detail}");
        }
        return Err(ApiError::bad_request(detail));
    }
    let pending = PendingPoll::begin(&app.envoys, headers);
    Ok((poll, pending))
}

/// Whether a client's certificate, if it has one, allows the `node.id` that it names.
pub(super) fn check_node<S: AsRef<str>>(
    peer: Option<&Peer>,
    node_id: impl FnOnce() -> S,
) -> Result<(), ApiError> {
    let Some(Peer::Network {
        certificate: Some(names),
    }) = peer
    else {
        return Ok(());
    };
    let node_id = node_id();
    let node_id = node_id.as_ref();
    if names.allow(node_id) {
        return Ok(());
    }
    if REFUSED.pass(node_id) {
        warn!(node_id, %names, "poll or report refused: the client certificate does not allow this node.id");
    }
    let detail = format!(
        "the client certificate does not allow `node.id` `{node_id}`, but {names}; set `node.id` to one of these"
    );
    Err(ApiError::forbidden(detail))
}

fn answer(document: PublishedDocument) -> Response {
    let headers = [
        (
            header::CONTENT_TYPE.as_str(),
            "application/octet-stream".to_owned(),
        ),
        ("x-ombre-revision", document.revision.to_string()),
    ];
    (headers, document.bytes).into_response()
}
