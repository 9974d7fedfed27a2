//! The routes, each with the permission that it needs. The router, the OpenAPI document and the permissions come from
//! the same list, so that none has a route that another one lacks.

use ombre_access::Permission::{
    self, Administer, Deliver, Evaluate, Metrics, Open, Operate, Read, ReadSyncLog, Readiness,
    Track, WriteSyncLog,
};
use utoipa_axum::router::{OpenApiRouter, UtoipaMethodRouter};
use utoipa_axum::routes;

use super::auth::permissions::{Needs, Permissions, Scope};
use super::auth::{session, session_start};
use super::{
    App, audit, builds, command_preview, commands, console, decisions, delivery, endpoints, events,
    experiments, explain, fleet, goal_events, health, history, jobs, observations, ofrep, openapi,
    outcomes, overrides, policy, preview, recover, release_log, series, services, status, sync_log,
};

/// Handlers, with their paths and schemas.
type Route = UtoipaMethodRouter<App>;

/// Routes with their permissions.
pub(super) struct Routes {
    /// The routes that every controller answers, and their documentation.
    pub(super) router: OpenApiRouter<App>,
    /// Those that only the leader answers.
    pub(super) of_leader: OpenApiRouter<App>,
    /// What they need.
    pub(super) permissions: Permissions,
}

/// All routes.
pub(super) fn all() -> Routes {
    use Scope::{All, Any, Path};
    Routes::new(OpenApiRouter::with_openapi(openapi::head()))
        .add(Deliver, Any, routes!(delivery::long_poll))
        .add(Deliver, Any, routes!(outcomes::post))
        .add(Deliver, Any, routes!(observations::report))
        .add_to_leader(Administer, All, routes!(recover::post))
        .add_to_leader(Read, Any, routes!(status::status))
        .add_to_leader(Read, Any, routes!(status::envoys))
        .add_to_leader(Read, All, routes!(policy::get))
        .add_to_leader(Read, Any, routes!(preview::post))
        .add_to_leader(Read, Any, routes!(decisions::get))
        .add_to_leader(Read, Any, routes!(overrides::get))
        .add_to_leader(Operate, Any, routes!(overrides::patch))
        .add_to_leader(Read, Any, routes!(services::list))
        .add_to_leader(Read, All, routes!(services::clusters))
        .add_to_leader(Read, Path, routes!(services::one))
        .add_to_leader(Read, Any, routes!(fleet::get))
        .add_to_leader(Read, Path, routes!(series::get))
        .add_to_leader(Read, Path, routes!(endpoints::get))
        .add_to_leader(Read, Path, routes!(command_preview::list))
        .add_to_leader(Operate, Path, routes!(commands::post))
        .add_to_leader(Operate, Path, routes!(command_preview::post))
        .add_to_leader(Read, Path, routes!(builds::get))
        .add_to_leader(Operate, Path, routes!(builds::post))
        .add_to_leader(Operate, Path, routes!(jobs::cancel))
        .add_to_leader(ReadSyncLog, Path, routes!(sync_log::get))
        .add_to_leader(WriteSyncLog, Path, routes!(sync_log::post))
        .add_to_leader(Read, Any, routes!(experiments::list))
        .add(Read, Path, routes!(experiments::results))
        .add(Read, Path, routes!(experiments::as_csv))
        .add_to_leader(Operate, Path, routes!(experiments::command))
        .add(Track, Path, routes!(goal_events::add))
        .add(Track, Path, routes!(goal_events::amend))
        .add(Evaluate, Any, routes!(ofrep::one))
        .add(Evaluate, Any, routes!(ofrep::all))
        .add(Read, Any, routes!(history::get))
        .add(Read, Any, routes!(release_log::get))
        .add(Administer, All, routes!(audit::get))
        .add(Read, Any, routes!(events::stream))
        .add_to_leader(Read, Any, routes!(explain::explain))
        .add(Read, Any, routes!(explain::trace))
        .add(Open, Any, routes!(console::page))
        .add(Open, Any, routes!(console::file))
        .add(Open, Any, routes!(session::sign_in))
        .add(Read, Any, routes!(session::get, session::sign_out))
        .add(Read, Any, routes!(session_start::link))
        .add(Open, Any, routes!(session_start::provider))
        .add(Open, Any, routes!(health::alive))
        .add(Readiness, Any, routes!(health::readiness))
        .add(Metrics, All, routes!(health::metrics))
        .add(Read, Any, routes!(openapi::document))
}

/// The routes for Envoys.
pub(super) fn delivery() -> Routes {
    reports()
        .add(Deliver, Scope::Any, routes!(delivery::long_poll))
        .add(Open, Scope::Any, routes!(health::delivers))
}

/// The routes that Envoys need beside xDS.
pub(super) fn reports() -> Routes {
    Routes::new(OpenApiRouter::new())
        .add(Deliver, Scope::Any, routes!(outcomes::post))
        .add(Deliver, Scope::Any, routes!(observations::report))
}

impl Routes {
    fn new(router: OpenApiRouter<App>) -> Self {
        Self {
            router,
            of_leader: OpenApiRouter::new(),
            permissions: Permissions::default(),
        }
    }

    /// Adds routes that need this permission. There is no way to add one without.
    fn add(mut self, permission: Permission, scope: Scope, routes: Route) -> Self {
        let routes = self.with_permission(permission, scope, routes);
        self.router = self.router.routes(routes);
        self
    }

    /// The same for routes that only the leader answers.
    fn add_to_leader(mut self, permission: Permission, scope: Scope, routes: Route) -> Self {
        let routes = self.with_permission(permission, scope, routes);
        self.of_leader = self.of_leader.routes(routes);
        self
    }

    fn with_permission(
        &mut self,
        permission: Permission,
        scope: Scope,
        (schemas, mut paths, methods): Route,
    ) -> Route {
        let needs = Needs { permission, scope };
        for (path, item) in &mut paths.paths {
            self.permissions.add(path, item, needs);
        }
        (schemas, paths, methods)
    }
}
