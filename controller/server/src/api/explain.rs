//! `POST /v1/explain`: which version would serve a request now, and why.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::State;
use axum::extract::rejection::BytesRejection;
use axum::{Extension, Json};
use ombre_access::Principal;
use ombre_api::schemas;
use ombre_api::timestamp::short;
use ombre_language::explain::{Explanation, Question, explain_visible, read_trace};
use ombre_plan::active::{ActivePlan, ApplyError};
use ombre_plan::document::{Kind, seal};
use ombre_plan::targeting::KnownClient;
use ombre_release::duration::Moment;
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;
use utoipa::ToSchema;

use super::auth::scoped::Scoped;
use super::errors::{ApiError, Conflict, Invalid, TooLarge, Unavailable};
use super::explain_past::Past;
use super::explain_request::ExplainRequest;
use super::store_queue::QUERIES;
use super::{App, body};

/// The explanation as text and as JSON.
#[derive(Serialize, ToSchema)]
pub(crate) struct ExplainResponse {
    text: String,
    #[schema(value_type = schemas::Explanation)]
    explanation: Explanation,
}

/// The decision about a request that went through Envoy.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct TraceRequest {
    /// The value of the response header `x-ombre-trace`.
    trace: String,
}

/// A valid request, with what Envoy would know of it.
#[derive(Clone)]
struct Asked {
    question: Question,
    client: KnownClient,
    cluster: Option<String>,
    principal: Arc<Principal>,
}

/// `POST /v1/explain/trace`. The answer has only what the trace has, so any service may be in it.
#[utoipa::path(post, path = "/v1/explain/trace", operation_id = "explain_trace", tag = "policy",
    request_body = TraceRequest,
    responses((status = 200, description = "decodes an `x-ombre-trace` value to explain which version served a request, and why", body = ExplainResponse), Invalid, TooLarge))]
pub(crate) async fn trace(
    body: Result<Bytes, BytesRejection>,
) -> Result<Json<ExplainResponse>, ApiError> {
    let TraceRequest { trace } = body::json(body, "a trace")?;
    let explanation =
        read_trace(&trace).map_err(|error| ApiError::bad_request(error.to_string()))?;
    let text = explanation.to_string();
    Ok(Json(ExplainResponse { text, explanation }))
}

/// `POST /v1/explain`.
#[utoipa::path(post, path = "/v1/explain", operation_id = "explain", tag = "policy",
    request_body = ExplainRequest,
    responses((status = 200, description = "explains which version would serve a request, and why", body = ExplainResponse), Invalid, Conflict, TooLarge, Unavailable))]
pub(crate) async fn explain(
    State(app): State<App>,
    Extension(principal): Extension<Arc<Principal>>,
    body: Result<Bytes, BytesRejection>,
) -> Result<Json<ExplainResponse>, ApiError> {
    let request: ExplainRequest = body::json(body, "a request")?;
    let question = request.question().and_then(|question| {
        Ok(Asked {
            question,
            client: request.client()?,
            cluster: request.cluster.clone(),
            principal: Arc::clone(&principal),
        })
    });
    let question = question.map_err(|error| ApiError::bad_request(error.to_string()))?;
    let published = app.publisher.documents().subscribe(Kind::Policy);
    let document = published.borrow().clone().ok_or_else(ApiError::no_policy)?;
    let asked = question.clone();
    let explained = spawn_blocking(move || answer(&document.bytes, &asked)).await?;
    let mut explanation = explained.map_err(|error| ApiError::internal(&error))?;
    if explanation.service.is_none()
        && let Some(at) = request.at
    {
        let at = short(at);
        explanation.doubt(&[format!(
            "this is the current policy, and a different one may have been active at {at}"
        )]);
    }
    if let Some(service) = &explanation.service {
        principal.check_service(service)?;
        if let Some(at) = request.at {
            let (document, note, doubts) = document_at(&app, service.clone(), at).await?;
            let explained = spawn_blocking(move || answer(&document, &question));
            let explained = explained.await?;
            explanation = explained.map_err(|error| ApiError::internal(&error))?;
            explanation.add_step("at", note);
            explanation.doubt(&doubts);
        }
    }
    Ok(Json(ExplainResponse {
        text: explanation.to_string(),
        explanation,
    }))
}

/// The policy document of a past time, what it is based on, and why it may be wrong.
async fn document_at(
    app: &App,
    service: String,
    at: Moment,
) -> Result<(Vec<u8>, String, Vec<String>), ApiError> {
    let active = app.active()?;
    let (compiled, revision) = (Arc::clone(&active.compiled), active.revision);
    let past = QUERIES.run(app, move |store| {
        store.read(|store| Past::of(store, &service, compiled, at))
    });
    let Past {
        compiled,
        deciders,
        note,
        doubts,
    } = past.await?;
    let body = spawn_blocking(move || compiled.plan.encode(&compiled.decide(&deciders, at).table));
    Ok((
        seal(Kind::Policy, revision, revision, &body.await?),
        note,
        doubts,
    ))
}

/// Decides by the very bytes that the filters run. The policy document contains the decisions too: it is sealed again
/// when they change.
fn answer(policy: &[u8], asked: &Asked) -> Result<Explanation, ApplyError> {
    let mut active = ActivePlan::default();
    active.apply(policy)?;

    Ok(explain_visible(
        active.snapshot(),
        &asked.question,
        &asked.client,
        asked.cluster.as_deref(),
        &|service| asked.principal.services.contain(service),
    ))
}
