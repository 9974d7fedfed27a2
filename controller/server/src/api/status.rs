//! `GET /v1/status` and `GET /v1/envoys`: the active policy, the last error, and what each Envoy runs.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::State;
use axum::{Extension, Json};
use ombre_access::Principal;
use ombre_api::envoys::EnvoyList;
use ombre_api::messages::{PolicyStatus, Service, Traffic};
use ombre_api::status::{DecisionsStatus, RefusedFile, Status};
use ombre_api::timestamp;
use ombre_delivery::envoys::route_versions::RouteVersions;
use ombre_delivery::policies::overrides;
use ombre_delivery::policies::publish::{ActivePolicy, RejectedFile};
use ombre_engine::{Detail, ReleaseSnapshot};
use ombre_runtime::clock::wall;
use ombre_runtime::version;

use super::App;
use super::attention::{self, ServiceRequests};
use super::auth::scoped::Scoped;
use super::envoy_views::ComparedEnvoy;

/// `GET /v1/status`.
#[utoipa::path(get, path = "/v1/status", operation_id = "status", tag = "status",
    responses((status = 200, description = "returns the status of the active policy and the last error", body = Status)))]
pub(crate) async fn status(
    State(app): State<App>,
    Extension(principal): Extension<Arc<Principal>>,
) -> Json<Status> {
    let (status, snapshot) = (app.publisher.status(), app.releases.snapshot());
    let envoys = ComparedEnvoy::all(&app, &principal);
    let apis = status
        .active
        .iter()
        .flat_map(|it| it.compiled.policy.apis());
    Json(Status {
        apis: apis
            .filter(|it| principal.services.contain(&it.service))
            .collect(),
        version: version::NUMBER.to_owned(),
        commit: version::commit().map(str::to_owned),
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
            .map(|file| refused_file(file, &principal))
            .collect(),
        store_error: app.store.problem(),
        controllers: app.store.controllers(),
        envoys: envoys.into_iter().map(Into::into).collect(),
    })
}

/// `GET /v1/envoys`.
#[utoipa::path(get, path = "/v1/envoys", operation_id = "envoys", tag = "status",
    responses((status = 200, description = "lists the Envoys and what each one runs", body = EnvoyList)))]
pub(crate) async fn envoys(
    State(app): State<App>,
    Extension(principal): Extension<Arc<Principal>>,
) -> Json<EnvoyList> {
    let envoys = ComparedEnvoy::all(&app, &principal);
    let envoys = envoys.into_iter().map(Into::into).collect();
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
        .zip(policy.switched_traffic(
            &active.decided.decisions,
            &active.compiled.slots.health,
            route_versions.common(),
        ))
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

fn refused_file(file: &RejectedFile, principal: &Principal) -> RefusedFile {
    RefusedFile {
        file: file.path.clone(),
        since: timestamp::text(file.since),
        has_last_good: file.has_last_good,
        problems: principal.problems(file.problems.iter()),
    }
}
