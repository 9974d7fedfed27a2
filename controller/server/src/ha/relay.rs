//! The leader's side of relayed API requests, and their encoding as rows of the database.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, StatusCode};
use axum::response::IntoResponse;
use ombre_access::Principal;
use ombre_runtime::store::access::StoreAccess;
use ombre_store::Question;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use tower::ServiceExt;
use tracing::error;

/// The time between two looks of the leader at what is asked.
const LOOK: Duration = Duration::from_millis(200);

/// A request as it is stored.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Asked {
    pub method: String,
    pub(crate) uri: String,
    pub headers: Vec<(String, Vec<u8>)>,
    pub body: Vec<u8>,
    pub principal: Option<Principal>,
}

impl Asked {
    /// Whether it has to be done after what was asked before. Reading and sync logs need no order, and may take long.
    fn is_ordered(&self) -> bool {
        let is_late = ["/sync-log", "/preview"]
            .iter()
            .any(|end| self.uri.ends_with(end));
        !["GET", "HEAD"].contains(&self.method.as_str()) && !is_late
    }
}

/// A response as it is stored.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Answer {
    pub status: u16,
    pub headers: Vec<(String, Vec<u8>)>,
    pub body: Vec<u8>,
}

/// Answers relayed requests whenever this controller leads. Commands and overrides keep their order.
pub(crate) async fn serve(store: Arc<StoreAccess>, router: Router) {
    loop {
        sleep(LOOK).await;
        for (id, asked) in store.questions(Question::Api).await {
            let Ok(asked) = postcard::from_bytes::<Asked>(&asked) else {
                error!(
                    "cannot parse a relayed request: the other controller may run a different ombre version"
                );
                continue;
            };
            let is_ordered = asked.is_ordered();
            let answering = answer(Arc::clone(&store), router.clone(), id, asked);
            match is_ordered {
                true => answering.await,
                false => drop(tokio::spawn(answering)),
            }
        }
    }
}

async fn answer(store: Arc<StoreAccess>, router: Router, id: String, asked: Asked) {
    let answer = match request(asked) {
        Ok(request) => router.oneshot(request).await.into_response(),
        Err(error) => (StatusCode::BAD_REQUEST, error.to_string()).into_response(),
    };
    let (parts, body) = answer.into_parts();
    let answer = Answer {
        status: parts.status.as_u16(),
        headers: stored(&parts.headers, |_| true),
        body: to_bytes(body, usize::MAX).await.unwrap_or_default().into(),
    };
    if let Ok(answer) = postcard::to_vec(&answer) {
        store.answer(id, answer).await;
    }
}

fn request(asked: Asked) -> axum::http::Result<Request> {
    let mut request = Request::builder().method(&*asked.method).uri(asked.uri);
    for (name, value) in asked.headers {
        request = request.header(name, value);
    }
    if let Some(principal) = asked.principal {
        request = request.extension(Arc::new(principal));
    }
    request.body(Body::from(asked.body))
}

pub(crate) fn stored(
    headers: &HeaderMap,
    is_kept: impl Fn(&HeaderName) -> bool,
) -> Vec<(String, Vec<u8>)> {
    let kept = headers.iter().filter(|(name, _)| is_kept(name));
    kept.map(|(name, value)| (name.to_string(), value.as_bytes().to_vec()))
        .collect()
}
