//! A controller that does not lead passes requests to the leader, as rows of the database: people and programs may use any
//! controller, and get the same answer. Who asks is proven where the request arrives.

use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use ombre_access::Principal;
use ombre_runtime::store::Role;
use ombre_store::Question;
use tokio::sync::watch;

use super::errors::ApiError;
use super::{App, body, routes};
use crate::ha::relay::{Answer, Asked, serve, stored};

/// The headers that handlers read.
const HEADERS: [HeaderName; 2] = [header::CONTENT_TYPE, header::ACCEPT];

/// Handles a request here if this controller leads. Otherwise the leader does.
pub(super) async fn pass(State(app): State<App>, request: Request, next: Next) -> Response {
    if app.store.role() != Role::Follower {
        return next.run(request).await;
    }
    let answered = ask(&app, request).await;
    answered.unwrap_or_else(IntoResponse::into_response)
}

async fn ask(app: &App, request: Request) -> Result<Response, ApiError> {
    let (parts, body) = request.into_parts();
    let body = to_bytes(body, body::LIMIT).await;
    let body = body.map_err(|error| {
        ApiError::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            format!("the body cannot be read: {error}"),
        )
    })?;
    let principal = parts.extensions.get::<Arc<Principal>>();
    let asked = postcard::to_vec(&Asked {
        method: parts.method.to_string(),
        uri: parts.uri.to_string(),
        headers: stored(&parts.headers, |name| HEADERS.contains(name)),
        body: body.into(),
        principal: principal.map(|principal| Principal::clone(principal)),
    });
    let asked = asked.map_err(|error| ApiError::internal(&error))?;
    let answer = app.store.ask_leader(Question::Api, asked).await;
    response(&answer.map_err(|error| ApiError::unavailable(error.to_string()))?)
}

/// Answers what others ask while this controller leads, until `stop` becomes true.
pub(crate) async fn answer_others(app: App, mut stop: watch::Receiver<bool>) {
    if app.store.role() == Role::Standalone {
        return;
    }
    // Followers of earlier releases relay more routes than `of_leader` has.
    let routes = routes::all();
    let (router, _) = routes.router.merge(routes.of_leader).split_for_parts();
    tokio::select! {
        () = serve(Arc::clone(&app.store), router.with_state(app)) => {}
        _ = stop.wait_for(|stop| *stop) => {}
    }
}

fn response(answer: &[u8]) -> Result<Response, ApiError> {
    let unreadable =
        || ApiError::unavailable("the leader runs a different ombre version; contact it directly");
    let answer: Answer = postcard::from_bytes(answer).map_err(|_| unreadable())?;
    let mut response = Response::new(Body::from(answer.body));
    *response.status_mut() = StatusCode::from_u16(answer.status).map_err(|_| unreadable())?;
    for (name, value) in answer.headers {
        let name = HeaderName::from_bytes(name.as_bytes());
        if let (Ok(name), Ok(value)) = (name, HeaderValue::from_bytes(&value)) {
            response.headers_mut().append(name, value);
        }
    }
    Ok(response)
}
