//! The HTTP API: what its handlers share, and the routers of its two addresses.

mod attention;
pub(crate) mod audit;
mod auth;
pub mod body;
mod builds;
mod chains;
mod command_preview;
pub(crate) mod commands;
mod console;
pub(crate) mod decisions;
pub(crate) mod delivery;
mod endpoints;
mod envoy_views;
pub(crate) mod errors;
pub(crate) mod events;
mod experiments;
pub(crate) mod explain;
mod explain_past;
pub mod explain_request;
mod fleet;
mod goal_events;
pub(crate) mod health;
pub(crate) mod history;
mod jobs;
pub(crate) mod metrics_page;
mod observations;
mod ofrep;
pub(crate) mod openapi;
pub(crate) mod outcomes;
pub(crate) mod overrides;
pub(crate) mod policy;
pub mod preview;
pub(crate) mod recover;
pub(crate) mod relay;
mod release_log;
pub(crate) mod routes;
mod series;
pub(crate) mod services;
pub(crate) mod status;
mod store_queue;
pub(crate) mod sync_log;

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::extract::{DefaultBodyLimit, Request};
use axum::{Extension, Router, middleware};
use ombre_access::{Access, Principal};
use ombre_api::experiments::Experiment;
use ombre_api::health::ServiceHealth;
use ombre_delivery::envoys::Envoys;
use ombre_delivery::envoys::config_watch::ConfigWatch;
use ombre_delivery::policies::publish::{ActivePolicy, Publisher};
use ombre_engine::{Detail, Handle};
use ombre_evidence::outcomes::OutcomeInbox;
use ombre_experiments::Experiments;
use ombre_listen::Tls;
use ombre_runtime::audit::Audit;
use ombre_runtime::metrics::Metrics;
use ombre_runtime::store::access::StoreAccess;
use ombre_store::StoreKind;
use ombre_xds::server::Client;
use tokio::sync::watch;
use tower_http::validate_request::ValidateRequestHeaderLayer;

use auth::guard::Guard;
use auth::proof;
pub use auth::proof::SignIn;
use errors::ApiError;
use routes::Routes;

/// What the handlers share.
#[derive(Clone)]
pub struct App {
    /// Publishes the policy and the decisions.
    pub publisher: Arc<Publisher>,
    /// The Envoys that are served.
    pub envoys: Arc<Envoys>,
    /// What their filters have reported.
    pub outcomes: Arc<OutcomeInbox>,
    /// What is measured of experiments.
    pub experiments: Arc<Experiments>,
    /// What the Envoys are configured with.
    pub configurations: ConfigWatch,
    /// The certificates of all addresses.
    pub certificates: Arc<[Tls]>,
    /// The release loop.
    pub releases: Handle,
    /// The store.
    pub store: Arc<StoreAccess>,
    /// Who may do what.
    pub access: Arc<Access>,
    /// What people sign in with.
    pub sign_in: Arc<SignIn>,
    /// Records refusals, and what people do beside commands and overrides.
    pub audit: Audit,
    /// The metrics.
    pub metrics: Arc<Metrics>,
    /// How long a poll waits for a new document.
    pub patience: Duration,
    /// Whether only this machine can connect.
    pub loopback: bool,
    /// When the controller was started.
    pub started: Instant,
    /// Becomes true when pending polls have to end.
    pub stop: watch::Receiver<bool>,
}

impl App {
    /// The health of the versions of the services that `is_shown` accepts.
    fn health(&self, detail: Detail, is_shown: impl Fn(&str) -> bool) -> Vec<ServiceHealth> {
        let active = self.publisher.status().active;
        active.map_or_else(Vec::new, |it| {
            self.releases.health(&it.compiled, detail, is_shown)
        })
    }

    /// The active policy, for a handler that cannot answer without one.
    fn active(&self) -> Result<ActivePolicy, ApiError> {
        let active = self.publisher.status().active;
        active.ok_or_else(ApiError::no_policy)
    }

    /// What is wrong with a store. The status, the metrics and their alert show this for every [`StoreKind`].
    fn store_problem(&self, store: StoreKind) -> Option<String> {
        match store {
            StoreKind::Releases => self.store.problem(),
            StoreKind::Experiments => self.experiments.problem(),
        }
    }

    /// The experiments of a principal's services, with the last findings.
    fn experiments_of(&self, principal: &Principal) -> Vec<Experiment> {
        let active = self.publisher.status().active;
        let all = active.iter().flat_map(|it| &it.compiled.experiments);
        let own = all.filter(|it| principal.services.contain(&it.service));
        own.map(|it| self.experiments.summary(it)).collect()
    }
}

/// The whole API.
pub(crate) fn router(app: App) -> Router {
    let routes = routes::all();
    let permissions = Arc::new(routes.permissions.clone());
    let lookup = (
        Arc::clone(&app.sign_in),
        Arc::clone(&app.access),
        permissions,
    );
    with_layers(routes, app).layer((
        middleware::map_response(console::forbid_caching),
        middleware::from_fn(ofrep::allow_any_origin),
        middleware::map_request_with_state(lookup, proof::add_lookup),
    ))
}

/// What Envoys on other machines may use: delivery, and whether the controller is alive.
pub(crate) fn delivery_router(app: App) -> Router {
    with_layers(routes::delivery(), app)
}

/// The route for reports of outcomes, for the addresses of xDS.
pub(crate) fn xds_router(app: App) -> Router {
    let add_peer = async |mut request: Request| {
        if let Some(client) = request.extensions_mut().remove::<Client>() {
            request.extensions_mut().insert(client.peer);
        }
        request
    };
    let router = with_layers(routes::reports(), app).reset_fallback();
    router.layer(middleware::map_request(add_peer))
}

/// Adds what both addresses have beside their routes.
fn with_layers(routes: Routes, app: App) -> Router {
    let relay = middleware::from_fn_with_state(app.clone(), relay::pass);
    let all = routes.router.merge(routes.of_leader.layer(relay));
    let (router, document) = all.split_for_parts();
    let console_url = app.sign_in.console_url.as_ref();
    let guard = Guard {
        access: Arc::clone(&app.access),
        audit: app.audit.clone(),
        permissions: Arc::new(routes.permissions),
        local_only: app.loopback,
        console_origin: console_url.map(|url| url.origin().ascii_serialization().into()),
    };
    router
        .fallback(async || ApiError::no_route())
        // One layer for all: each one costs every pending poll an allocation.
        .layer((
            ValidateRequestHeaderLayer::custom(guard),
            DefaultBodyLimit::max(body::LIMIT),
            Extension(Arc::new(document)),
        ))
        .with_state(app)
}

#[cfg(test)]
mod tests;
