//! `GET /v1/fleet`: all releases at a glance. It has no evidence, so that an open console can ask for it after every event.

use std::sync::Arc;

use axum::extract::State;
use axum::{Extension, Json};
use ombre_access::Principal;
use ombre_api::builds::SlotsView;
use ombre_api::experiments::Experiment;
use ombre_api::findings::HoldView;
use ombre_api::health::ServiceHealth;
use ombre_api::schemas;
use ombre_engine::{Detail, ServiceView};
use ombre_release::machine::PhaseName;
use serde::Serialize;
use utoipa::ToSchema;

use super::attention::{self, Attention};
use super::chains::{self, ChainService};
use super::envoy_views::ComparedEnvoy;
use super::{App, builds};

/// All releases, and what needs a person.
#[derive(Serialize, ToSchema)]
pub(super) struct FleetView {
    /// Whether the release loop has begun. Before that there are no releases.
    has_begun: bool,
    /// The most urgent first.
    needs_person: Vec<Attention>,
    releases: Vec<ReleaseSummary>,
    experiments: Vec<Experiment>,
    /// The services with `rollout.slots`.
    #[schema(required = false)]
    slots: Vec<SlotsView>,
    /// The versions of the services with `degrade`, with their last five minutes. What needs attention among them is in
    /// `needs_person` too.
    #[schema(required = false)]
    health: Vec<ServiceHealth>,
    /// The services in call chains.
    #[schema(required = false)]
    chains: Vec<ChainService>,
}

/// Some fields of `ServiceView`.
#[derive(Serialize, ToSchema)]
pub(super) struct ReleaseSummary {
    service: String,
    candidate: String,
    build_id: Option<String>,
    stable: String,
    /// The stable version and the candidate in messages. Slots are named for their builds.
    #[schema(required = false)]
    names: [String; 2],
    #[schema(value_type = schemas::PhaseName)]
    phase: PhaseName,
    share: f64,
    since: u64,
    why: String,
    next: String,
    holds: Vec<HoldView>,
    needs_person: Vec<String>,
}

/// `GET /v1/fleet`.
#[utoipa::path(get, path = "/v1/fleet", operation_id = "fleet", tag = "releases",
    responses((status = 200, description = "summarizes the releases and experiments of the principal's services, and what needs attention", body = FleetView)))]
pub(super) async fn get(
    State(app): State<App>,
    Extension(principal): Extension<Arc<Principal>>,
) -> Json<FleetView> {
    let snapshot = app.releases.snapshot();
    let own = snapshot
        .services
        .iter()
        .filter(|it| principal.services.contain(&it.service));
    let active = app.active().ok();
    let slots = active
        .iter()
        .flat_map(|active| builds::all(&active.compiled, &snapshot, &principal));
    let summary = |view: &ServiceView| {
        let mut summary = ReleaseSummary::from(view);
        if let Some(slots) = active
            .as_ref()
            .and_then(|it| it.compiled.slots.builds.get(&view.service))
        {
            let names = slots.names();
            summary.names = [names.stable, names.candidate];
        }
        summary
    };
    let health = app.health(Detail::WithHistory, |it| principal.services.contain(it));
    let mut needs_person = Vec::from_iter(health.iter().flat_map(ServiceHealth::attention));
    needs_person.extend(attention::all(
        &app,
        &principal,
        &ComparedEnvoy::all(&app, &principal),
    ));
    Json(FleetView {
        chains: active
            .as_ref()
            .map_or_else(Vec::new, |active| chains::all(active, &principal)),
        health,
        slots: slots.collect(),
        has_begun: snapshot.has_begun,
        needs_person,
        experiments: app.experiments_of(&principal),
        releases: own.map(summary).collect(),
    })
}

impl From<&ServiceView> for ReleaseSummary {
    fn from(view: &ServiceView) -> Self {
        Self {
            service: view.service.clone(),
            candidate: view.candidate.clone(),
            build_id: view.build_id.clone(),
            stable: view.stable.clone(),
            names: [view.stable.clone(), view.candidate.clone()],
            phase: view.phase,
            share: view.share.as_percent(),
            since: view.since.unix_millis(),
            why: view.why.clone(),
            next: view.next.clone(),
            holds: view.holds.clone(),
            needs_person: view.needs_person.clone(),
        }
    }
}
