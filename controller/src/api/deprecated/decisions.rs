//! `PUT /v1/decisions`, translated to overrides and commands. It recognises what it set earlier by the reason that it
//! gives, and replaces only that. What it may not change is listed in `without_effect`, and the rest takes effect.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use ombre_language::problem::{Problem, Problems};
use ombre_plan::share::Share;
use ombre_release::machine::{Command, MovedBy, PhaseName};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::Mutex;
use utoipa::ToSchema;

use super::TAG;
use super::fields::set;
use crate::access::Principal;
use crate::api::audit::record_unstored;
use crate::api::decisions::{self, DecisionsResponse};
use crate::api::errors::{ApiError, Conflict, Invalid, TooLarge, Unavailable};
use crate::api::{App, body, commands, overrides};
use crate::clock::wall;
use crate::policies::overrides::{holds, key};
use crate::policies::publish::ActivePolicy;
use crate::releases::ServiceView;
use crate::store::{FAR_AWAY, IMPORT_REASON, OverrideEntry};

/// The reason of its overrides and commands. Stores contain it, so it cannot change.
const REASON: &str = "PUT /v1/decisions";

/// Requests take turns, because each one replaces what the one before has set.
static TURN: Mutex<()> = Mutex::const_new(());

/// Everything that this route is to hold for the principal's services.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(in crate::api) struct DecisionsRequest {
    #[serde(default)]
    services: BTreeMap<String, RequestedDecisions>,
}

#[derive(Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
struct RequestedDecisions {
    /// The candidate's share in percent.
    #[schema(value_type = Option<f64>)]
    weight: Option<Share>,
    /// The candidate that the weight is for.
    candidate: Option<String>,
    degraded: BTreeMap<String, String>,
    frozen: BTreeMap<String, RequestedFreeze>,
    disabled_routes: BTreeSet<String>,
    /// Ignored, so that a client can send an edited answer of `GET` back.
    #[schema(value_type = Option<f64>)]
    share: Option<Share>,
    /// Ignored, like `share`.
    #[serde(rename = "shadow")]
    #[schema(value_type = Option<f64>)]
    _shadow: Option<Share>,
}

#[derive(Serialize, Deserialize, ToSchema)]
#[serde(untagged, deny_unknown_fields)]
enum RequestedFreeze {
    Object { retry_after: u32 },
    Seconds(u32),
}

/// `PUT /v1/decisions`: use `PATCH /v1/overrides` and the command `set_weight`.
#[utoipa::path(put, path = "/v1/decisions", operation_id = "put_decisions", tag = TAG,
    request_body = DecisionsRequest,
    responses((status = 200, description = "stores and publishes decisions, except those that the response lists in `without_effect`", body = DecisionsResponse), Invalid, Conflict, TooLarge, Unavailable))]
pub(in crate::api) async fn put(
    State(app): State<App>,
    Extension(principal): Extension<Arc<Principal>>,
    body: Result<Bytes, BytesRejection>,
) -> Result<Json<Value>, ApiError> {
    let request: DecisionsRequest = body::json(body, "decisions")?;
    let _turn = TURN.lock().await;
    let active = app.active()?;
    let releases = app.releases.snapshot();
    let checked = request.check(&active, &releases.services, &principal);
    checked.inspect_err(|error| record_unstored(&app, &principal, REASON, None, error))?;
    let caller = || Extension(Arc::clone(&principal));
    let body = |json: Value| Ok(json.to_string().into());

    let (services, mut ignored) = request.patch(&active, &principal);
    let patch = json!({ "reason": REASON, "services": services });
    drop(overrides::patch(State(app.clone()), caller(), body(patch)).await?);

    let specs = active.compiled.policy.releases();
    for release in &releases.services {
        let service = &release.service;
        let Some(spec) = specs
            .get(service)
            .filter(|_| principal.services.contain(service))
        else {
            continue;
        };
        let command = match request.services.get(service).and_then(|it| it.weight) {
            Some(weight) if weight == release.share && release.phase != PhaseName::Ramping => {
                continue;
            }
            Some(weight) if undoes_fail_back(release, weight) => {
                let message = "the evidence or a rollback holds this release back; `ombre set-weight` overrides that";
                ignored.push(problem(format!("{service}.weight"), message));
                continue;
            }
            Some(weight) => Command::SetWeight(weight),
            None if !has_own_weight(release) => continue,
            // `FollowPolicy` would end the pause.
            None if release.state.paused.is_some() => Command::SetWeight(spec.rules.weight),
            None => Command::FollowPolicy,
        };
        // The conditions protect a fail-back that has begun since the snapshot.
        let command = json!({ "command": command, "reason": REASON, "if_phase": release.phase, "if_weight": release.share });
        match commands::post(
            State(app.clone()),
            Path(service.clone()),
            caller(),
            body(command),
        )
        .await
        {
            Err(error) if error.status() == StatusCode::CONFLICT => {
                ignored.push(problem(format!("{service}.weight"), error.detail()));
            }
            done => drop(done?),
        }
    }
    let Json(mut response) = decisions::get(State(app.clone()), caller()).await?;
    response.without_effect.extend(ignored);
    Ok(Json(answer(&app, &principal, &response)))
}

/// The answer of `GET` and `PUT`, with `released` and the weights that `PUT` has set.
pub(super) fn answer(app: &App, principal: &Principal, response: &DecisionsResponse) -> Value {
    let mut answer = json!(response);
    let active = app.publisher.status().active;
    let mut released = active.as_ref().map(released).unwrap_or_default();
    released.retain(|service, _| principal.services.contain(service));
    set(&mut answer, "released", json!({ "services": released }));
    for release in app
        .releases
        .snapshot()
        .services
        .iter()
        .filter(|it| has_own_weight(it))
    {
        let path = |field| format!("decisions/services/{}/{field}", release.service);
        set(
            &mut answer,
            &path("weight"),
            json!(release.share.as_percent()),
        );
        set(&mut answer, &path("candidate"), json!(release.candidate));
    }
    answer
}

/// What the releases have decided, by service.
fn released(active: &ActivePolicy) -> BTreeMap<String, Value> {
    let releases = active.deciders.releases.iter().map(|(service, release)| {
        let (candidate, decision) = (&release.attempt.candidate, release.decision);
        let mut decided = json!({ "weight": decision.share.as_percent(), "candidate": candidate });
        if decision.degraded {
            set(
                &mut decided,
                "degraded",
                json!({ candidate: release.attempt.stable }),
            );
        }
        if decision.frozen.is_some() {
            set(
                &mut decided,
                "frozen",
                json!({ candidate: { "retry_after": release.retry_after } }),
            );
        }
        (service.clone(), decided)
    });
    releases.collect()
}

/// Whether this route made the last move of a release. A weight that it set in 2df4c3a has no move in the history.
fn has_own_weight(release: &ServiceView) -> bool {
    let is_own = release.why.is_empty() || release.command_reason.as_deref() == Some(REASON);
    is_own && release.phase == PhaseName::Stable && release.state.moved_by == MovedBy::Command
}

/// Clients repeat their whole document, so a weight in it is no decision to overrule what has happened since.
fn undoes_fail_back(release: &ServiceView, weight: Share) -> bool {
    match release.phase {
        PhaseName::Stable => false,
        PhaseName::Ramping if release.state.trips.is_empty() => false,
        PhaseName::Ramping | PhaseName::Suspect => weight > release.share,
        _ => true,
    }
}

impl DecisionsRequest {
    /// Checks services and weights before anything changes. The patch checks the overrides.
    fn check(
        &self,
        active: &ActivePolicy,
        releases: &[ServiceView],
        principal: &Principal,
    ) -> Result<(), ApiError> {
        let policy = &active.compiled.policy;
        let specs = policy.releases();
        let mut problems = Vec::new();
        for (service, wanted) in &self.services {
            principal.check_service(service)?;
            let candidate = specs.get(service).map(|spec| &spec.attempt.candidate);
            let is_running =
                |it: &ServiceView| it.service == *service && Some(&it.candidate) == candidate;
            if !policy.services().any(|(name, _)| name == service) {
                problems.push(problem(service.clone(), "is not a service of the policy"));
            } else if wanted.weight.is_some() && candidate.is_none() {
                problems.push(problem(
                    format!("{service}.weight"),
                    "the service has no `rollout`",
                ));
            } else if wanted.candidate.is_some() && wanted.candidate.as_ref() != candidate {
                problems.push(problem(
                    format!("{service}.candidate"),
                    "is not the candidate of the policy",
                ));
            } else if wanted.weight.is_some() && !releases.iter().any(is_running) {
                return Err(ApiError::unavailable(format!(
                    "the release of `{service}` is starting; try again"
                )));
            }
        }
        Problems::none_of(problems)
            .map_err(|all| ApiError::invalid("the decisions are not valid", &all))
    }

    /// The `services` of a patch of overrides, and the requested overrides that would replace somebody else's.
    fn patch(&self, active: &ActivePolicy, principal: &Principal) -> (Value, Vec<Problem>) {
        let released = released(active);
        let mut changes = BTreeMap::new();
        for (service, wanted) in &self.services {
            // An answer of `GET` also has what the release decided. As an override, that would outlast the fail-back.
            let echoed = wanted.share.and(released.get(service));
            for (field, name, value) in wanted.overrides() {
                let is_set = |it: &OverrideEntry| key(it) == [service, field, name];
                let is_echo = echoed.and_then(|it| it.get(field)?.get(name)).is_some();
                if !is_echo || active.overrides.iter().any(is_set) {
                    changes.insert([service.as_str(), field, name.as_str()], value);
                }
            }
        }
        let mut ignored = Vec::new();
        let visible = active
            .overrides
            .iter()
            .filter(|it| principal.services.contain(&it.service));
        for entry in visible.filter(|entry| holds(entry, wall())) {
            if [REASON, IMPORT_REASON].contains(&entry.reason.as_str()) {
                changes.entry(key(entry)).or_insert(Value::Null);
            } else if changes
                .remove(&key(entry))
                .is_some_and(|it| it != entry.value)
            {
                let message = format!(
                    "{} has set an override; change it with `PATCH /v1/overrides`",
                    entry.actor
                );
                ignored.push(problem(key(entry).join("."), &message));
            }
        }
        let mut services: BTreeMap<_, BTreeMap<_, BTreeMap<_, _>>> = BTreeMap::new();
        for ([service, field, name], value) in changes {
            let fields = services.entry(service).or_default();
            fields.entry(field).or_default().insert(name, value);
        }
        (json!(services), ignored)
    }
}

impl RequestedDecisions {
    /// Field, name and value of each override.
    fn overrides(&self) -> impl Iterator<Item = (&'static str, &String, Value)> {
        let degraded = self.degraded.iter();
        let degraded = degraded.map(|(version, to)| ("degraded", version, json!(to)));
        let frozen = self.frozen.iter().map(|(version, freeze)| {
            let (RequestedFreeze::Object { retry_after } | RequestedFreeze::Seconds(retry_after)) =
                freeze;
            (
                "frozen",
                version,
                json!({ "until": FAR_AWAY, "retry_after": retry_after }),
            )
        });
        let routes = self.disabled_routes.iter();
        let routes = routes.map(|route| ("disabled_routes", route, json!(true)));
        degraded.chain(frozen).chain(routes)
    }
}

fn problem(path: String, message: &str) -> Problem {
    Problem::of_field("decisions", format!("services.{path}"), message)
}
