//! `GET /v1/services`, `GET /v1/services/{service}` and `GET /v1/clusters`: releases and breakers as they are now.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Path, State};
use axum::{Extension, Json};
use ombre_access::Principal;
use ombre_api::findings::DetailView;
use ombre_api::messages::Running;
use ombre_api::ramp::RampView;
use ombre_api::services::{ClusterList, ReleaseList, ReleaseView, ServiceDetail};
use ombre_api::stages::Stages;
use ombre_delivery::envoys::AppliedDecisions;
use ombre_delivery::policies::publish::ActivePolicy;
use ombre_engine::{ReleaseSnapshot, ServiceView};
use ombre_language::similar::similar;
use ombre_release::builds::Slots;
use ombre_status::details;
use ombre_store::Backlog;
use tokio::time::timeout;

use super::App;
use super::errors::{ApiError, NotFound, Unavailable};
use super::store_queue::SYNC_LOGS;

/// How long a request waits for the release loop to begin.
const START: Duration = Duration::from_secs(3);

/// `GET /v1/services`.
#[utoipa::path(get, path = "/v1/services", operation_id = "services", tag = "releases",
    responses((status = 200, description = "lists the releases of the principal's services, and all breakers if the principal has access to all services", body = ReleaseList)))]
pub(crate) async fn list(
    State(app): State<App>,
    Extension(principal): Extension<Arc<Principal>>,
) -> Result<Json<ReleaseList>, ApiError> {
    let snapshot = app.releases.snapshot();
    let applied = AppliedDecisions::of(&app.envoys.list());
    let services = snapshot.services.iter();
    let services = services
        .filter(|view| principal.services.contain(&view.service))
        .map(|view| shown(view.clone(), &applied));
    Ok(Json(ReleaseList {
        has_begun: snapshot.has_begun,
        services: services.collect::<Result<_, _>>()?,
        // A breaker can be that of several services.
        clusters: match principal.services.are_all() {
            true => snapshot.clusters.clone(),
            false => Vec::new(),
        },
        sources: snapshot.sources.clone(),
        unseen: snapshot.unseen.clone(),
    }))
}

/// `GET /v1/clusters`.
#[utoipa::path(get, path = "/v1/clusters", operation_id = "clusters", tag = "releases",
    responses((status = 200, description = "lists the breakers of all clusters", body = ClusterList)))]
pub(crate) async fn clusters(State(app): State<App>) -> Json<ClusterList> {
    let clusters = app.releases.snapshot().clusters.clone();
    Json(ClusterList { clusters })
}

/// `GET /v1/services/{service}`.
#[utoipa::path(get, path = "/v1/services/{service}", operation_id = "service", tag = "releases",
    params(("service" = String, Path, description = "the service")),
    responses((status = 200, description = "returns the release of one service in detail", body = ServiceDetail), NotFound, Unavailable))]
pub(crate) async fn one(
    State(app): State<App>,
    Extension(principal): Extension<Arc<Principal>>,
    Path(name): Path<String>,
) -> Result<Json<ServiceDetail>, ApiError> {
    let release = find(&app, &principal, &name).await?;
    let active = app.publisher.status().active;
    let policy = active.as_ref().map(|active| &active.compiled.policy);
    let spec = policy.and_then(|policy| policy.release_of(&name));
    let audiences = policy.and_then(|policy| {
        let mut all = policy.services().zip(policy.audiences());
        all.find_map(|((service, _), audiences)| (service == name).then(|| audiences.to_vec()))
    });
    let slots = active
        .as_ref()
        .and_then(|it| it.compiled.slots.builds.get(&name));
    let names = slots.map_or_else(|| release.attempt(), Slots::names);
    let stages = active.as_ref().and_then(|it| stages(&app, it, &name));
    let rule = app.releases.rules.read().get(&name).cloned();
    let sync_log = backlog(&app, name).await?;
    let judgement = release.judgement.as_ref();
    let mut details = judgement.map_or_else(Vec::new, |it| details(it, &names));
    details.extend(rule.map(|text| DetailView {
        topic: "rule".into(),
        text,
        holds: false,
    }));
    let detail = ServiceDetail {
        release: shown(release, &AppliedDecisions::of(&app.envoys.list()))?,
        details,
        sync_log,
        audiences: audiences.unwrap_or_default(),
        ramp: spec.as_ref().map(|spec| RampView::from(&spec.rules)),
        stages: stages.unwrap_or_default(),
        has_sync_log: spec.is_some_and(|spec| spec.rules.sync_log),
    };
    Ok(Json(detail))
}

fn stages(app: &App, active: &ActivePolicy, name: &str) -> Option<Stages> {
    let policy = &active.compiled.policy;
    let (shares, has_watch) = policy.stages_of(name)?;
    let slots = active.compiled.slots.builds.get(name);
    Some(Stages {
        shares: shares.iter().map(|it| it.as_percent()).collect(),
        has_watch,
        has_home: policy.has_home(name),
        is_returning: slots.is_some_and(Slots::is_return),
        is_rolling: slots.is_some_and(Slots::is_rolling),
        left_ms: app.releases.time_left.read().get(name).map(|it| it.get()),
    })
}

/// A release, and how many Envoys run it.
pub(super) fn shown(
    view: ServiceView,
    applied: &AppliedDecisions,
) -> Result<ReleaseView, ApiError> {
    let (serving, running) = applied.count(view.published);
    let shown = view.into_api(Running { serving, running });
    shown.map_err(|error| ApiError::unavailable(format!("the release cannot be shown: {error}")))
}

/// All releases. A request that arrives while the controller starts waits for the release loop.
pub(super) async fn begun(app: &App) -> Result<Arc<ReleaseSnapshot>, ApiError> {
    let snapshot = timeout(app.patience.min(START), app.releases.begun()).await;
    snapshot.map_err(|_| ApiError::unavailable("the controller is starting; try again"))
}

/// The release of this service.
pub(super) async fn find(
    app: &App,
    principal: &Principal,
    name: &str,
) -> Result<ServiceView, ApiError> {
    let snapshot = begun(app).await?;
    let found = snapshot.service(name);
    found
        .cloned()
        .ok_or_else(|| no_release(app, principal, name))
}

/// Why a service has no release: it has no `rollout`, or there is no such service.
pub(super) fn no_release(app: &App, principal: &Principal, name: &str) -> ApiError {
    if let Err(unknown) = check_known(app, principal, name) {
        return unknown;
    }
    if let Ok(active) = app.active()
        && let Some(slots) = active
            .compiled
            .policy
            .slots_of(name, &active.compiled.slots)
    {
        return ApiError::not_found(format!(
            "`{name}` has no candidate: `ombre release {name} --build BUILD -- DEPLOY` releases one, and `{}` returns to the previous build",
            ombre_status::builds::undo_line(name, &slots)
        ));
    }
    ApiError::not_found(format!(
        "`{name}` has no `rollout`: to reroute its requests, run `ombre override send {name} VERSION --to OTHER --reason WHY`"
    ))
}

/// Refuses a name that is none of the principal's services in the active policy.
pub(super) fn check_known(app: &App, principal: &Principal, name: &str) -> Result<(), ApiError> {
    let detail = "there is no policy yet: see `ombre status`";
    let active = app.active().map_err(|_| ApiError::not_found(detail))?;
    match services_of(&active, principal).contains(&name) {
        true => Ok(()),
        false => Err(unknown_service(&active, principal, name)),
    }
}

/// The principal's services in the active policy.
pub(super) fn services_of<'p>(active: &'p ActivePolicy, principal: &Principal) -> Vec<&'p str> {
    let names = active.compiled.policy.services().map(|(name, _)| name);
    names
        .filter(|name| principal.services.contain(name))
        .collect()
}

/// Names what there is instead of a service that the policy does not have.
pub(super) fn unknown_service(
    active: &ActivePolicy,
    principal: &Principal,
    name: &str,
) -> ApiError {
    let hint = match similar(name, &services_of(active, principal)) {
        Some(similar) => format!("did you mean `{similar}`?"),
        None => "`ombre status` lists them".to_owned(),
    };
    ApiError::not_found(format!("`{name}` is not a service of the policy; {hint}"))
}

/// How far the sync log of this service is applied.
pub(super) async fn backlog(app: &App, name: String) -> Result<Backlog, ApiError> {
    SYNC_LOGS
        .run(app, move |store| store.read(|store| store.backlog(&name)))
        .await
}
