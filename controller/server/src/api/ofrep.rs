//! The OpenFeature Remote Evaluation Protocol: jobs and browsers ask for the features that Envoy gives a unit. A flag is a
//! feature of an experiment.

mod context;
mod cors;

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use ombre_access::Principal;
use ombre_api::schemas;
use ombre_delivery::policies::compiled::Compiled;
use ombre_experiments::evaluation::{Membership, feature_value, features, memberships};
use ombre_runtime::clock::wall;
use serde::Serialize;
use serde_json::Value;
use utoipa::ToSchema;
use xxhash_rust::xxh64::xxh64;

use super::App;
use context::{Context, EvaluationRequest, FlagError, FlagErrorCode};
pub(super) use cors::allow_any_origin;

/// A flag that was evaluated.
#[derive(Serialize, ToSchema)]
pub(super) struct Flag {
    key: String,
    /// A text, a boolean or `null`. Absent if the unit's group does not set it: the caller's default applies.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(schema_with = schemas::any)]
    value: Option<Value>,
    /// `SPLIT` if the unit's hash chose the group, `STATIC` for another group, and `DEFAULT` for none.
    reason: &'static str,
    /// The group.
    #[serde(skip_serializing_if = "Option::is_none")]
    variant: Option<String>,
    /// The `service` and the `experiment`.
    metadata: BTreeMap<&'static str, String>,
}

/// All flags.
#[derive(Serialize, ToSchema)]
pub(super) struct Flags {
    flags: Vec<FlagResult>,
}

#[derive(Serialize, ToSchema)]
#[serde(untagged)]
enum FlagResult {
    Evaluated(Flag),
    Failed(FlagError),
}

/// By flag, the positions of the services that have it.
type Owners<'p> = BTreeMap<&'p str, Vec<usize>>;

/// `POST /ofrep/v1/evaluate/flags/{key}`. It counts as an exposure.
#[utoipa::path(post, path = "/ofrep/v1/evaluate/flags/{key}", operation_id = "evaluate_flag", tag = "experiments",
    params(("key" = String, Path)), request_body = EvaluationRequest,
    responses((status = 200, description = "evaluates one feature flag for a context", body = Flag), (status = 400, description = "the context is not valid", body = FlagError),
        (status = 404, description = "no experiment has this feature", body = FlagError),
        (status = 413, description = "the body is larger than 1 MiB", body = FlagError), (status = 500, description = "there is no policy yet", body = FlagError)))]
pub(super) async fn one(
    State(app): State<App>,
    Extension(principal): Extension<Arc<Principal>>,
    Path(key): Path<String>,
    body: Result<Bytes, BytesRejection>,
) -> Result<Json<Flag>, FlagError> {
    let evaluate = || {
        let (context, policy) = (Context::read(body)?, policy(&app)?);
        let missing = || {
            FlagError::new(
                FlagErrorCode::TargetingKeyMissing,
                "set `targetingKey` to the id of the unit",
            )
        };
        let unit = context.subject.unit.as_deref().ok_or_else(missing)?;
        let find = |service| owners(&policy, &principal, service).remove(key.as_str());
        let service = owner(
            &find(context.service.as_deref())
                .or_else(|| find(None))
                .unwrap_or_default(),
        )?;
        let groups = memberships(&policy, service, &context.subject);
        let found = membership(&groups, &key);
        if let Some(exposure) = found.and_then(|it| it.exposure(unit, wall().unix_millis())) {
            app.experiments.intake.store_later(exposure);
        }
        Ok(Json(flag(&key, found)))
    };
    evaluate().map_err(|error: FlagError| error.of(&key))
}

/// `POST /ofrep/v1/evaluate/flags`. It counts as no exposure, because the unit may never see any of them.
/// Without a `targetingKey` it returns the default groups.
#[utoipa::path(post, path = "/ofrep/v1/evaluate/flags", operation_id = "evaluate_flags", tag = "experiments",
    params(("If-None-Match" = Option<String>, Header)), request_body = EvaluationRequest,
    responses((status = 200, description = "evaluates all feature flags of the principal's services, and returns them with an `ETag`", body = Flags), (status = 304, description = "the flags have not changed"),
        (status = 400, description = "the context is not valid", body = FlagError),
        (status = 413, description = "the body is larger than 1 MiB", body = FlagError), (status = 500, description = "there is no policy yet", body = FlagError)))]
pub(super) async fn all(
    State(app): State<App>,
    Extension(principal): Extension<Arc<Principal>>,
    headers: HeaderMap,
    body: Result<Bytes, BytesRejection>,
) -> Result<Response, FlagError> {
    let (context, policy) = (Context::read(body)?, policy(&app)?);
    let mut by_service = BTreeMap::new();
    let flags = owners(&policy, &principal, context.service.as_deref())
        .into_iter()
        .map(|(key, owners)| match owner(&owners) {
            Ok(service) => {
                let groups = by_service
                    .entry(service)
                    .or_insert_with(|| memberships(&policy, service, &context.subject));
                FlagResult::Evaluated(flag(key, membership(groups, key)))
            }
            Err(error) => FlagResult::Failed(error.of(key)),
        });
    let flags = Flags {
        flags: flags.collect(),
    };
    // Over the answer, so that it is right for any unit and on any controller.
    let tag = format!(
        "\"{:016x}\"",
        xxh64(&serde_json::to_vec(&flags).unwrap_or_default(), 0)
    );
    let sent = headers
        .get_all(header::IF_NONE_MATCH)
        .iter()
        .flat_map(|it| it.to_str());
    let is_known = sent
        .flat_map(|it| it.split(','))
        .any(|it| it.trim().trim_start_matches("W/") == tag);
    let tag = [(header::ETAG, tag)];
    Ok(match is_known {
        true => (StatusCode::NOT_MODIFIED, tag).into_response(),
        false => (tag, Json(flags)).into_response(),
    })
}

fn policy(app: &App) -> Result<Arc<Compiled>, FlagError> {
    let active = app
        .active()
        .map_err(|error| FlagError::new(FlagErrorCode::General, error.detail()));
    active.map(|it| it.compiled)
}

/// A `service` without flags for this principal is the application's own attribute, and selects nothing.
fn owners<'p>(policy: &'p Compiled, principal: &Principal, service: Option<&str>) -> Owners<'p> {
    let mut owners = Owners::new();
    let visible = policy
        .experiments
        .iter()
        .filter(|spec| principal.services.contain(&spec.service));
    let service = service.filter(|name| visible.clone().any(|spec| spec.service == *name));
    for experiment in visible.filter(|spec| service.is_none_or(|name| name == spec.service)) {
        let [service, ..] = experiment.position;
        for key in features(experiment) {
            let known = owners.entry(key).or_default();
            known.extend((known.last() != Some(&service)).then_some(service));
        }
    }
    owners
}

fn owner(services: &[usize]) -> Result<usize, FlagError> {
    match services {
        [only] => Ok(*only),
        [] => Err(FlagError::new(
            FlagErrorCode::FlagNotFound,
            "no experiment of your services has this feature",
        )),
        _ => Err(FlagError::new(
            FlagErrorCode::InvalidContext,
            "several services have this feature: name one in the context's `service`",
        )),
    }
}

/// The unit's group in an experiment with this feature. Only one layer has such experiments.
fn membership<'m, 'p>(groups: &'m [Membership<'p>], key: &str) -> Option<&'m Membership<'p>> {
    groups
        .iter()
        .find(|it| features(it.experiment).contains(key))
}

fn flag(key: &str, found: Option<&Membership<'_>>) -> Flag {
    let names = found.iter().flat_map(|it| {
        [
            ("service", it.experiment.service.clone()),
            ("experiment", it.experiment.name.clone()),
        ]
    });
    Flag {
        key: key.to_owned(),
        value: found
            .and_then(|it| it.group.features.get(key))
            .map(feature_value),
        reason: match found {
            Some(found) if found.is_split() => "SPLIT",
            Some(_) => "STATIC",
            None => "DEFAULT",
        },
        variant: found.map(|it| it.group.name.clone()),
        metadata: names.collect(),
    }
}
