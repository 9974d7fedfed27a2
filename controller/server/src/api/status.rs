//! `GET /v1/status` and `GET /v1/envoys`: the active policy, the last error, and what each Envoy runs.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::State;
use axum::{Extension, Json};
use ombre_access::Principal;
use ombre_api::health::ServiceHealth;
use ombre_api::jobs::JobView;
use ombre_api::messages::{Controller, PolicyStatus, Service, Traffic};
use ombre_api::{schemas, timestamp};
use ombre_delivery::envoys::route_versions::RouteVersions;
use ombre_delivery::policies::overrides;
use ombre_delivery::policies::publish::{ActivePolicy, RejectedFile};
use ombre_engine::{Detail, ReleaseSnapshot};
use ombre_language::policy::ServiceApis;
use ombre_language::problem::Problem;
use ombre_plan::document::Revision;
use ombre_runtime::clock::wall;
use ombre_runtime::version;
use serde::Serialize;
use utoipa::ToSchema;

use super::App;
use super::attention::{self, Attention, ServiceRequests};
use super::auth::scoped::Scoped;
use super::envoy_views::EnvoyView;

/// The controller as a whole.
#[derive(Serialize, ToSchema)]
pub(crate) struct Status {
    version: &'static str,
    /// The abbreviated commit that the controller was built from. `null` if the build did not know it.
    commit: Option<&'static str>,
    started_at: String,
    uptime_seconds: u64,
    ready: bool,
    /// What needs a person, the most urgent first. Empty while all is well.
    needs_person: Vec<Attention>,
    policy: Option<PolicyStatus>,
    /// The versions of the services with `degrade`. A failing one needs attention there, and not in `needs_person`, for
    /// which `ombre doctor` fails.
    #[schema(required = false)]
    health: Vec<ServiceHealth>,
    /// The API versions and the slots of the services with `bind`, which `ombre doctor` compares with Envoy's routes.
    #[schema(required = false, value_type = Vec<Object>)]
    apis: Vec<ServiceApis>,
    /// The runs of `ombre release` that have not ended.
    #[schema(required = false)]
    jobs: Vec<JobView>,
    /// What the active policy says otherwise than its authors probably expect. No check fails because of a note.
    #[schema(value_type = Vec<schemas::Problem>)]
    notes: Vec<Problem>,
    decisions: Option<DecisionsStatus>,
    /// Policy files whose newest version is not active.
    refused_files: Vec<RefusedFile>,
    /// Why nothing can be stored, or that the disk is full, if that is so.
    store_error: Option<String>,
    /// The controllers that share a PostgreSQL database. Empty with SQLite, and while the database is unreachable.
    controllers: Vec<Controller>,
    envoys: Vec<EnvoyView>,
}

#[derive(Serialize, ToSchema)]
struct DecisionsStatus {
    #[schema(value_type = u64)]
    revision: Revision,
    #[schema(value_type = Vec<schemas::Problem>)]
    without_effect: Vec<Problem>,
}

/// A policy file whose newest version is refused.
#[derive(Serialize, ToSchema)]
struct RefusedFile {
    file: String,
    since: String,
    /// Whether its last good version is active.
    has_last_good: bool,
    #[schema(value_type = Vec<schemas::Problem>)]
    problems: Vec<Problem>,
}

/// All known Envoys.
#[derive(Serialize, ToSchema)]
pub(crate) struct EnvoyList {
    envoys: Vec<EnvoyView>,
}

/// `GET /v1/status`.
#[utoipa::path(get, path = "/v1/status", operation_id = "status", tag = "status",
    responses((status = 200, description = "returns the status of the active policy and the last error", body = Status)))]
pub(crate) async fn status(
    State(app): State<App>,
    Extension(principal): Extension<Arc<Principal>>,
) -> Json<Status> {
    let (status, snapshot) = (app.publisher.status(), app.releases.snapshot());
    let envoys = EnvoyView::all(&app, &principal);
    let apis = status
        .active
        .iter()
        .flat_map(|it| it.compiled.policy.apis());
    Json(Status {
        apis: apis
            .filter(|it| principal.services.contain(&it.service))
            .collect(),
        version: version::NUMBER,
        commit: version::commit(),
        started_at: timestamp::text_of(app.started),
        uptime_seconds: app.started.elapsed().as_secs(),
        ready: status.active.is_some() && app.store.problem().is_none(),
        needs_person: attention::all(&app, &principal, &envoys),
        notes: principal.problems(
            status
                .active
                .iter()
                .flat_map(|it| it.compiled.policy.notes()),
        ),
        policy: status
            .active
            .as_ref()
            .map(|active| policy_status(&app, active, &snapshot, &principal)),
        jobs: status.active.as_ref().map_or_else(Vec::new, |active| {
            super::jobs::all(&app, &active.compiled, |name| {
                principal.services.contain(name)
            })
        }),
        health: app.health(Detail::Current, |service| {
            principal.services.contain(service)
        }),
        decisions: status.active.as_ref().map(|active| DecisionsStatus {
            revision: active.decisions_revision,
            without_effect: principal.without_effect(&active.decided),
        }),
        refused_files: status
            .rejected
            .iter()
            .filter(|file| principal.sees(&file.path))
            .map(|file| RefusedFile::new(file, &principal))
            .collect(),
        store_error: app.store.problem(),
        controllers: app.store.controllers(),
        envoys,
    })
}

/// `GET /v1/envoys`.
#[utoipa::path(get, path = "/v1/envoys", operation_id = "envoys", tag = "status",
    responses((status = 200, description = "lists the Envoys and what each one runs", body = EnvoyList)))]
pub(crate) async fn envoys(
    State(app): State<App>,
    Extension(principal): Extension<Arc<Principal>>,
) -> Json<EnvoyList> {
    let envoys = EnvoyView::all(&app, &principal);
    Json(EnvoyList { envoys })
}

/// By service, the lanes that are not simply served by their own hosts.
fn lanes<'a>(
    active: &'a ActivePolicy,
    snapshot: &ReleaseSnapshot,
) -> BTreeMap<&'a str, Vec<String>> {
    let mut found = BTreeMap::<_, Vec<_>>::new();
    for lane in active.compiled.policy.lanes() {
        let version = lane.version;
        let decided = active.decided.decisions.services.get(lane.service);
        let serving = decided.and_then(|decided| decided.degraded.get(version));
        let text = if let Some(serving) =
            serving.filter(|_| lane.falls_back(&active.deciders.hostless_clusters))
        {
            format!("{version} has no host, so {serving} serves its requests")
        } else if !snapshot.has_statistics() {
            format!(
                "{version} cannot fall back, because no Envoy's statistics are read: use `ombre serve --envoy-admin`"
            )
        } else {
            continue;
        };
        found.entry(lane.service).or_default().push(text);
    }
    found
}

fn policy_status(
    app: &App,
    active: &ActivePolicy,
    snapshot: &ReleaseSnapshot,
    principal: &Principal,
) -> PolicyStatus {
    let policy = &active.compiled.policy;
    let requests = ServiceRequests::new(policy, snapshot);
    let now = wall();
    let files: BTreeMap<&str, &str> = policy.files_of_services().collect();
    let bindings: BTreeMap<&str, &[String]> = policy.bindings().collect();
    let mut lanes = lanes(active, snapshot);
    let slots = super::builds::all(&active.compiled, snapshot, principal);
    let mut slots = BTreeMap::from_iter(slots.map(|slots| (slots.service.clone(), slots)));
    let mut experiments = BTreeMap::<_, Vec<_>>::new();
    for experiment in app.experiments_of(principal) {
        experiments
            .entry(experiment.service.clone())
            .or_default()
            .push(experiment);
    }
    let route_versions = RouteVersions::of(&app.envoys);
    let services = policy
        .services()
        .zip(policy.switched_traffic(&active.decided.decisions, route_versions.common()))
        .zip(policy.needs().zip(policy.audiences()))
        .filter(|(((name, _), _), _)| principal.services.contain(name));
    let services = services.map(|(((name, versions), (_, traffic)), (needs, audiences))| {
        let set = active.overrides.iter().filter(|it| it.service == name);
        let set = set.filter(|it| overrides::holds(it, now));
        let traffic = traffic.into_iter().map(|part| Traffic {
            version: part.version,
            share: part.share,
            by: part.by,
        });
        Service {
            name: name.to_owned(),
            file: files.get(name).copied().unwrap_or_default().to_owned(),
            versions: versions.into_iter().map(str::to_owned).collect(),
            traffic: traffic.collect(),
            overrides: set
                .map(|entry| overrides::sentence(entry, &active.decided.without_effect))
                .collect(),
            silence: requests.none_since(name),
            clusters: needs.clusters.into_iter().map(str::to_owned).collect(),
            bind: bindings.get(name).copied().unwrap_or_default().to_vec(),
            default_cluster: needs.default_cluster.to_owned(),
            reads_tag: needs.reads_tag,
            rescues: needs.rescues,
            reads_address: needs.reads_address,
            reads_claims: needs.reads_claims,
            claims: needs.claims.into_iter().map(str::to_owned).collect(),
            reads_statistics: needs.reads_statistics,
            audiences: audiences.to_vec(),
            lanes: lanes.remove(name).unwrap_or_default(),
            slots: slots.remove(name),
            experiments: experiments.remove(name).unwrap_or_default(),
        }
    });
    let loaded = active.files.iter().filter(|it| principal.sees(&it.path));
    PolicyStatus {
        files: loaded.map(|file| file.path.clone()).collect(),
        revision: active.revision,
        loaded_at: timestamp::text(active.loaded_at),
        routes: policy.size().2,
        services: services.collect(),
        warnings: principal.problems(&active.compiled.warnings),
    }
}

impl RefusedFile {
    fn new(file: &RejectedFile, principal: &Principal) -> Self {
        Self {
            file: file.path.clone(),
            since: timestamp::text(file.since),
            has_last_good: file.has_last_good,
            problems: principal.problems(file.problems.iter()),
        }
    }
}
