//! Everything that release 2df4c3a offered under another name: routes, JSON fields, events, metrics and recordings. Each
//! alias is computed from its replacement, so no other module knows the old names. `docs/upgrading.md` lists them.

pub(super) mod decisions;
pub mod evidence;
pub mod fields;
pub(super) mod metrics;

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::extract::{Path, State};
use axum::{Extension, Json};
use serde::Serialize;
use serde_json::{Value, json};
use utoipa::ToSchema;

use super::App;
use super::commands::{self, CommandRequest, CommandResponse};
use super::envoy_views::EnvoyView;
use super::errors::{ApiError, Conflict, Invalid, NotFound, TooLarge, Unavailable};
use crate::access::Principal;
use crate::releases::{BusEvent, ReleaseSnapshot};

/// The OpenAPI tag of the routes of this module.
const TAG: &str = "deprecated";

/// All known Envoys.
#[derive(Serialize, ToSchema)]
pub(super) struct NodeList {
    nodes: Vec<EnvoyView>,
}

/// `GET /v1/nodes`: use `GET /v1/envoys`.
#[utoipa::path(get, path = "/v1/nodes", operation_id = "nodes", tag = TAG,
    responses((status = 200, description = "what each Envoy runs", body = NodeList)))]
pub(super) async fn nodes(
    State(app): State<App>,
    Extension(principal): Extension<Arc<Principal>>,
) -> Json<NodeList> {
    let nodes = EnvoyView::all(&app, &principal);
    Json(NodeList { nodes })
}

/// `POST /v1/services/{service}/orders`: use `POST /v1/services/{service}/commands`.
#[utoipa::path(post, path = "/v1/services/{service}/orders", operation_id = "order", tag = TAG,
    params(("service" = String, Path, description = "the service")),
    request_body = CommandRequest,
    responses((status = 200, description = "carried out: the release as it is now", body = CommandResponse), Invalid, NotFound, Conflict, TooLarge, Unavailable))]
pub(super) async fn order(
    app: State<App>,
    service: Path<String>,
    principal: Extension<Arc<Principal>>,
    body: Result<Bytes, BytesRejection>,
) -> Result<Json<Value>, ApiError> {
    let Json(answer) = commands::post(app, service, principal, body).await?;
    Ok(Json(fields::RELEASE.added_to(&answer)))
}

/// The answer of `GET /v1/services`.
pub(super) fn releases(app: &App, releases: &ReleaseSnapshot) -> Value {
    let mut answer = fields::RELEASES.added_to(releases);
    fields::set(&mut answer, "store_error", json!(app.store.problem()));
    answer
}

/// The data of an event, for streams and webhooks.
pub fn event_text(data: &Value) -> String {
    fields::ENTRY.added_to(data).to_string()
}

/// The copy of an event that a stream also sends under its old name.
pub(super) fn renamed_event(event: &BusEvent) -> Option<BusEvent> {
    (event.data.get("kind")? == "command").then(|| BusEvent::event("order", event.data.clone()))
}

/// Marks the deprecated routes in the OpenAPI document, and adds the deprecated fields.
pub(super) fn document(document: &mut Value) {
    let paths = document.get_mut("paths").into_iter().flat_map(values);
    for operation in paths.flat_map(values) {
        if operation.get("tags") == Some(&json!([TAG])) {
            fields::set(operation, "deprecated", true.into());
        }
    }
    for (schema, aliases) in fields::SCHEMAS {
        let pointer = format!("/components/schemas/{schema}/properties");
        if let Some(properties) = document.pointer_mut(&pointer) {
            aliases.document(properties);
        }
    }
}

fn values(object: &mut Value) -> impl Iterator<Item = &mut Value> {
    let fields = object.as_object_mut().into_iter();
    fields.flat_map(|fields| fields.values_mut())
}
