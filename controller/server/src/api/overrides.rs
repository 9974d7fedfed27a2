//! `GET` and `PATCH /v1/overrides`: what people decide beside the releases. A patch changes what it names.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::State;
use axum::extract::rejection::BytesRejection;
use axum::http::StatusCode;
use axum::{Extension, Json};
use ombre_access::Principal;
pub(crate) use ombre_api::messages::OverridesResponse;
use ombre_api::schemas;
use ombre_delivery::policies::overrides;
use ombre_language::decisions::{self, OverridesPatch, RouteOverride, ServicePatch, TimedOverride};
use ombre_language::similar::did_you_mean;
use ombre_runtime::clock::wall;
use ombre_store::OverrideEntry;
use serde::Deserialize;
use serde_json::Value;
use tokio::task::spawn_blocking;
use tracing::info;
use utoipa::ToSchema;

use super::audit::record_unstored;
use super::auth::scoped::Scoped;
use super::commands::{request_key, signature};
use super::errors::{ApiError, Conflict, Invalid, NotFound, TooLarge, Unavailable};
use super::services::unknown_service;
use super::{App, body};

/// A change of overrides.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct OverridesRequest {
    /// The person who decides, when that is another one than the principal.
    actor: Option<String>,
    /// The reason.
    reason: String,
    /// Any text that the caller draws. The same body with an id is carried out once, however often it is sent.
    id: Option<String>,
    /// What changes, by service. `null` ends an override, or all of a service.
    #[serde(default)]
    #[schema(schema_with = schemas::overrides_by_service)]
    services: BTreeMap<String, Option<ServicePatch>>,
    /// Routes of any service, by name, as in `disabled_routes`.
    #[serde(default)]
    #[schema(value_type = Option<Object>)]
    routes: BTreeMap<String, Option<RouteOverride>>,
    /// No release of any service goes forward until then: `{"until": 1767225600000}`. `null` ends that.
    #[serde(default, deserialize_with = "decisions::given")]
    #[schema(value_type = Option<Object>)]
    blackout: Option<Option<TimedOverride>>,
    /// With `blackout`: the `since` of the blackout that must hold now, or 0 for none. Otherwise the answer is 409.
    if_blackout_since: Option<u64>,
}

/// `GET /v1/overrides`.
#[utoipa::path(get, path = "/v1/overrides", operation_id = "overrides", tag = "policy",
    responses((status = 200, description = "lists all overrides", body = OverridesResponse), Conflict))]
pub(crate) async fn get(
    State(app): State<App>,
    Extension(principal): Extension<Arc<Principal>>,
) -> Result<Json<OverridesResponse>, ApiError> {
    let active = app.active()?;
    let now = wall();
    let visible = |entry: &&OverrideEntry| {
        entry.service == overrides::FLEET || principal.services.contain(&entry.service)
    };
    let visible = active.overrides.iter().filter(visible);
    let holding = visible.filter(|entry| overrides::holds(entry, now));
    Ok(Json(OverridesResponse {
        revision: active.decisions_revision,
        overrides: holding.cloned().collect(),
        without_effect: principal.without_effect(&active.decided),
    }))
}

/// `PATCH /v1/overrides`: answered when the change is stored and published.
#[utoipa::path(patch, path = "/v1/overrides", operation_id = "patch_overrides", tag = "policy",
    request_body = OverridesRequest,
    responses((status = 200, description = "stores and applies a change to the overrides", body = OverridesResponse), Invalid, NotFound, Conflict, TooLarge, Unavailable))]
pub(crate) async fn patch(
    State(app): State<App>,
    Extension(principal): Extension<Arc<Principal>>,
    body: Result<Bytes, BytesRejection>,
) -> Result<Json<OverridesResponse>, ApiError> {
    // A repetition may have its fields in another order.
    let mut content: Value =
        serde_json::from_slice(body.as_deref().unwrap_or_default()).unwrap_or_default();
    content.sort_all_objects();
    let OverridesRequest {
        id,
        actor,
        reason,
        mut services,
        routes,
        blackout,
        if_blackout_since,
    } = body::json(body, "an override change")?;
    add_routes(&app, &principal, &mut services, routes)?;
    let actor = signature(&principal, actor.as_deref(), &reason)?;
    let key = request_key(&principal, id.as_deref(), &content)?;
    // Before the checks: what the first request has ended is not there any more.
    let (publisher, known) = (app.publisher.clone(), key.clone());
    if spawn_blocking(move || publisher.has_patched(known.as_deref())).await?? {
        return get(State(app), Extension(principal)).await;
    }
    let change = async {
        for service in services.keys() {
            principal.check_service(service)?;
        }
        check_ends(&app, &principal, &services)?;
        if let Some(blackout) = blackout {
            principal.check_all_services()?;
            check_blackout(&app, blackout, if_blackout_since)?;
        }
        let publisher = app.publisher.clone();
        let patch = OverridesPatch { services, blackout };
        let (by, why) = (actor.clone(), reason.clone());
        let changed =
            spawn_blocking(move || publisher.patch_overrides(patch, &by, &why, key.as_deref()));
        Ok::<_, ApiError>(changed.await??)
    };
    let revision = change.await.inspect_err(|error| {
        record_unstored(&app, &principal, "override", None, error);
    })?;
    info!(%revision, %actor, %reason, "overrides changed");
    get(State(app), Extension(principal)).await
}

/// Refuses to end a blackout that is not there, and to change another one than the expected.
fn check_blackout(
    app: &App,
    blackout: Option<TimedOverride>,
    expected: Option<u64>,
) -> Result<(), ApiError> {
    let active = app.active()?;
    let holds = overrides::blackout(&active.overrides, wall()).is_some();
    let current = active
        .overrides
        .iter()
        .find(|it| holds && it.service == overrides::FLEET);
    if expected.is_some_and(|since| since != current.map_or(0, |it| it.since.unix_millis())) {
        let detail = "the blackout was changed concurrently; check it again";
        return Err(ApiError::new(StatusCode::CONFLICT, detail));
    }
    match blackout.is_some() || holds {
        true => Ok(()),
        false => {
            let detail = "there is no blackout: rollouts proceed as their policies allow";
            Err(ApiError::not_found(detail))
        }
    }
}

/// Refuses to end what neither the overrides nor the policy have: a misspelt name would end nothing, and say that it did.
fn check_ends(
    app: &App,
    principal: &Principal,
    services: &BTreeMap<String, Option<ServicePatch>>,
) -> Result<(), ApiError> {
    let active = app.active()?;
    for (service, patch) in services {
        let policy = &active.compiled.policy;
        let set = active.overrides.iter().filter(|it| it.service == *service);
        let set = set.map(|entry| entry.name.as_str());
        let mut defined = policy.services().filter(|(name, _)| name == service);
        let versions = defined.next().map(|(_, versions)| versions);
        let routes = policy.routes().filter(|(_, owner)| owner == service);
        let routes = routes.map(|(route, _)| route);
        let mut known: Vec<&str> = versions.into_iter().flatten().chain(routes).collect();
        known.extend(set);
        let ended = patch.as_ref().map(ended);
        if known.is_empty() && ended.as_ref().is_none_or(|names| !names.is_empty()) {
            return Err(unknown_service(&active, principal, service));
        }
        let mut ended = ended.into_iter().flatten();
        if let Some(name) = ended.find(|name| !known.contains(name)) {
            let hint = did_you_mean(name, &known);
            let detail = format!("`{service}` has no version and no override `{name}`{hint}");
            return Err(ApiError::not_found(detail));
        }
    }
    Ok(())
}

/// The versions and routes whose overrides this change ends.
fn ended(patch: &ServicePatch) -> Vec<&str> {
    fn nulls<T>(changes: &BTreeMap<String, Option<T>>) -> impl Iterator<Item = &str> {
        let ended = changes.iter().filter(|(_, change)| change.is_none());
        ended.map(|(name, _)| name.as_str())
    }
    let versions = nulls(&patch.degraded).chain(nulls(&patch.frozen));
    versions.chain(nulls(&patch.disabled_routes)).collect()
}

/// Adds changes of routes to those of their services.
fn add_routes(
    app: &App,
    principal: &Principal,
    services: &mut BTreeMap<String, Option<ServicePatch>>,
    routes: BTreeMap<String, Option<RouteOverride>>,
) -> Result<(), ApiError> {
    if routes.is_empty() {
        return Ok(());
    }
    let active = app.active()?;
    let known: BTreeMap<&str, &str> = active.compiled.policy.routes().collect();
    for (route, change) in routes {
        let Some(service) = known.get(route.as_str()) else {
            let own = known
                .iter()
                .filter(|(_, service)| principal.services.contain(service));
            let names: Vec<&str> = own.map(|(route, _)| *route).collect();
            let hint = did_you_mean(&route, &names);
            let detail = format!("`{route}` is not a route of the policy{hint}");
            return Err(ApiError::bad_request(detail));
        };
        let patch = services.entry((*service).to_owned()).or_default();
        let patch = patch.get_or_insert_default();
        patch.disabled_routes.insert(route, change);
    }
    Ok(())
}
