//! `/v1/experiments` and the routes of one experiment: its results, and commands to it.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::extract::{Path, RawQuery, State};
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::{Extension, Json};
use ombre_access::Principal;
use ombre_api::error::ErrorCode;
use ombre_api::experiments::{
    Experiment, ExperimentAction, ExperimentCommand, ExperimentList, ExperimentResults,
    ExperimentVerdict,
};
use ombre_delivery::policies::publish::InterveneError;
use ombre_experiments::{csv, intervene};
use ombre_language::experiments::ExperimentSpec;
use ombre_language::interventions::{Intervention, InterventionError, Signature};
use ombre_language::policy::is_name;
use ombre_runtime::clock::wall;
use tokio::task::spawn_blocking;
use tracing::info;

use super::audit::record_unstored;
use super::commands::signature;
use super::errors::{ApiError, Conflict, Invalid, NotFound, Unavailable};
use super::services::{services_of, unknown_service};
use super::{App, body};

/// `GET /v1/experiments`. Health is about a second old; the verdict of a large experiment up to a minute.
#[utoipa::path(get, path = "/v1/experiments", operation_id = "experiments", tag = "experiments",
    responses((status = 200, description = "lists the experiments of the principal's services", body = ExperimentList)))]
pub(super) async fn list(
    State(app): State<App>,
    Extension(principal): Extension<Arc<Principal>>,
) -> Json<ExperimentList> {
    let experiments = app.experiments_of(&principal);
    Json(ExperimentList { experiments })
}

/// `GET /v1/services/{service}/experiments/{experiment}`: analyzes everything that is stored now. A removed experiment
/// has its last results.
#[utoipa::path(get, path = "/v1/services/{service}/experiments/{experiment}", operation_id = "experiment_results", tag = "experiments",
    params(("service" = String, Path), ("experiment" = String, Path), ("previous" = Option<bool>, Query, description = "the last experiment that had this name before")),
    responses((status = 200, description = "returns the results of an experiment", body = ExperimentResults), NotFound, Conflict, Unavailable))]
pub(super) async fn results(
    State(app): State<App>,
    Extension(principal): Extension<Arc<Principal>>,
    Path(names): Path<(String, String)>,
    RawQuery(query): RawQuery,
) -> Result<Json<ExperimentResults>, ApiError> {
    let found = find(&app, &principal, &names).and_then(|spec| match query.as_deref() {
        Some("previous=true") => Err(ApiError::new(
            StatusCode::NOT_FOUND,
            format!("no earlier experiment was named `{}`", spec.name),
        )),
        _ => Ok(spec),
    });
    match found {
        Ok(spec) => Ok(Json(app.experiments.results(&app.publisher, &spec).await?)),
        Err(error) if error.status() == 404 && is_name(&names.0) && is_name(&names.1) => {
            let read = move || app.experiments.archived(&app.publisher, &names.0, &names.1);
            spawn_blocking(read).await??.map(Json).ok_or(error)
        }
        Err(error) => Err(error),
    }
}

/// `GET /v1/services/{service}/experiments/{experiment}/csv`.
#[utoipa::path(get, path = "/v1/services/{service}/experiments/{experiment}/csv", operation_id = "experiment_csv", tag = "experiments",
    params(("service" = String, Path), ("experiment" = String, Path)),
    responses((status = 200, description = "returns the results of an experiment as CSV, with one row per goal and group", body = String, content_type = "text/csv"), NotFound, Conflict, Unavailable))]
pub(super) async fn as_csv(
    app: State<App>,
    principal: Extension<Arc<Principal>>,
    names: Path<(String, String)>,
    query: RawQuery,
) -> Result<impl IntoResponse, ApiError> {
    let Json(found) = results(app, principal, names, query).await?;
    Ok((
        [(header::CONTENT_TYPE, "text/csv; charset=utf-8")],
        csv::text(&found),
    ))
}

/// `POST /v1/services/{service}/experiments/{experiment}/commands`: answered when the change is stored and published.
#[utoipa::path(post, path = "/v1/services/{service}/experiments/{experiment}/commands", operation_id = "experiment_command", tag = "experiments",
    params(("service" = String, Path), ("experiment" = String, Path)), request_body = ExperimentCommand,
    responses((status = 200, description = "stops, ships or resumes an experiment, and returns the updated experiment", body = Experiment), Invalid, NotFound, Conflict, Unavailable))]
pub(super) async fn command(
    State(app): State<App>,
    Extension(principal): Extension<Arc<Principal>>,
    Path(names): Path<(String, String)>,
    body: Result<Bytes, BytesRejection>,
) -> Result<Json<Experiment>, ApiError> {
    let given: ExperimentCommand = body::json(body, "an experiment command")?;
    let action = format!("experiment_{}", <&str>::from(given.command));
    let done = carry_out(&app, &principal, &names, given).await;
    done.inspect_err(|error| record_unstored(&app, &principal, &action, Some(&names.0), error))?;
    info!(
        service = names.0,
        experiment = names.1,
        action,
        "experiment changed"
    );
    Ok(Json(
        app.experiments.summary(&find(&app, &principal, &names)?),
    ))
}

async fn carry_out(
    app: &App,
    principal: &Principal,
    names: &(String, String),
    given: ExperimentCommand,
) -> Result<(), ApiError> {
    let actor = signature(principal, given.actor.as_deref(), &given.reason)?;
    let spec = find(app, principal, names)?;
    check_precondition(&given, &app.experiments.summary(&spec))?;
    // A stop must work while the store of experiments does not, so it takes the last verdict.
    let verdict = match (given.command, &given.group) {
        (ExperimentAction::Ship, None) => {
            app.experiments
                .results(&app.publisher, &spec)
                .await?
                .experiment
                .verdict
        }
        _ => app.experiments.summary(&spec).verdict,
    };
    let is_named = given.group.is_some();
    let change = intervention(given.command, given.group, verdict.as_ref())?;
    if let Intervention::Ship(winner) = &change
        && spec.interventions.stopped_groups.contains_key(winner)
        && !is_named
    {
        let detail = format!("the winner `{winner}` has been stopped: name it to ship it anyway");
        return Err(ApiError::new(StatusCode::CONFLICT, detail));
    }
    let by = Signature {
        actor: Some(actor),
        reason: given.reason,
        at: wall(),
    };
    let (publisher, events) = (Arc::clone(&app.publisher), app.releases.events.clone());
    let done =
        spawn_blocking(move || intervene((&publisher, &events), &spec, (change, by), verdict));
    done.await?.map_err(|error| refusal(&names.1, &error))
}

/// Of two operators who decide at the same time, the later one is refused.
fn check_precondition(given: &ExperimentCommand, now: &Experiment) -> Result<(), ApiError> {
    let stopped = now.groups.iter().filter(|it| it.stopped).map(|it| &it.name);
    let stopped = BTreeSet::from_iter(stopped);
    let fits = given.if_state.is_none_or(|it| it == now.state)
        && given
            .if_stopped
            .iter()
            .all(|it| BTreeSet::from_iter(it) == stopped);
    let detail = || {
        format!(
            "experiment `{}` has changed, and is {}: your command was not applied",
            now.name, now.text
        )
    };
    fits.then_some(())
        .ok_or_else(|| ApiError::new(StatusCode::CONFLICT, detail()))
}

fn intervention(
    action: ExperimentAction,
    group: Option<String>,
    verdict: Option<&ExperimentVerdict>,
) -> Result<Intervention, ApiError> {
    match (action, group) {
        (ExperimentAction::Stop, group) => {
            Ok(group.map_or(Intervention::Stop, Intervention::StopGroup))
        }
        (ExperimentAction::Resume, None) => Ok(Intervention::Resume),
        (ExperimentAction::Resume, Some(_)) => Err(ApiError::bad_request(
            "`resume` applies to all groups: remove `group`",
        )),
        (ExperimentAction::Ship, group) => {
            if let (None, Some(verdict)) = (&group, verdict.filter(|verdict| verdict.needs_review))
            {
                return Err(ApiError::new(
                    StatusCode::CONFLICT,
                    format!("{}: name the group to ship it anyway", verdict.text),
                ));
            }
            let group = group.or_else(|| verdict?.winner.clone());
            group.map(Intervention::Ship).ok_or_else(|| {
                let why = verdict.map_or("it has no goals", |it| &it.text);
                ApiError::new(
                    StatusCode::CONFLICT,
                    format!("there is no winner ({why}): name the group to ship"),
                )
            })
        }
    }
}

fn refusal(experiment: &str, error: &InterveneError) -> ApiError {
    let with = |status| ApiError::new(status, format!("experiment `{experiment}`: {error}"));
    match error {
        InterveneError::Gone | InterveneError::Refused(InterventionError::UnknownGroup(..)) => {
            with(StatusCode::NOT_FOUND)
        }
        InterveneError::Refused(InterventionError::AlreadyDone(_)) => {
            with(StatusCode::CONFLICT).with_code(ErrorCode::AlreadyDone)
        }
        InterveneError::Refused(_) | InterveneError::Changed => with(StatusCode::CONFLICT),
        InterveneError::Store(_) => with(StatusCode::SERVICE_UNAVAILABLE),
    }
}

fn find(
    app: &App,
    principal: &Principal,
    (service, name): &(String, String),
) -> Result<ExperimentSpec, ApiError> {
    let active = app.active()?;
    if let Some(found) = active.compiled.experiment(service, name) {
        return Ok(found.clone());
    }
    let own = active.compiled.experiments_of(service);
    let own = Vec::from_iter(own.map(|it| it.name.as_str())).join("`, `");
    if own.is_empty() && !services_of(&active, principal).contains(&service.as_str()) {
        return Err(unknown_service(&active, principal, service));
    }
    Err(ApiError::not_found(match own.is_empty() {
        true => format!("`{service}` has no experiment"),
        false => format!("`{service}` has no such experiment, only `{own}`"),
    }))
}
