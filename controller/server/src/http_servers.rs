//! The addresses and sockets that speak HTTP, and what each serves.

use std::path::Path;

use axum::Router;
use ombre_listen::http::{self, HttpLimits};
use ombre_listen::{BoundListener, ListenerKind, SocketFolder};
use tokio_util::task::TaskTracker;
use tracing::warn;

use crate::api::{self, App};

/// The socket in the state directory that gives its owner and root access without any other proof.
const ADMIN_SOCKET: &str = "admin.sock";

/// The bound listeners.
pub struct HttpServers {
    /// The API.
    pub api: BoundListener,
    /// Delivery to Envoys on other machines.
    pub delivery: Option<BoundListener>,
    /// Delivery to Envoys on this machine.
    pub local: BoundListener,
    /// The API for the owner of the state directory.
    pub admin: Option<BoundListener>,
}

/// Binds the admin socket. Without it everything else goes on.
pub fn admin_socket(state_dir: &Path) -> Option<BoundListener> {
    let folder = SocketFolder::for_owner(state_dir);
    let name = Path::new(ADMIN_SOCKET);
    let bound = folder.and_then(|folder| BoundListener::local(ListenerKind::Admin, &folder, name));
    bound
        .inspect_err(|error| warn!(%error, "there is no admin socket"))
        .ok()
}

impl HttpServers {
    /// Serves at all of them until the controller stops. `statistics` is served where Envoys get their documents.
    pub fn start(self, app: &App, statistics: &Router, servers: &TaskTracker) {
        let stop = &app.stop;
        let serve = |listener: BoundListener, router: &dyn Fn(App) -> Router| {
            let app = App {
                loopback: is_loopback(&listener),
                ..app.clone()
            };
            let limits = HttpLimits::default();
            servers.spawn(http::serve(listener, router(app), limits, stop.clone()));
        };
        let for_envoys = |app| api::delivery_router(app).merge(statistics.clone());
        serve(self.api, &api::router);
        serve(self.local, &for_envoys);
        if let Some(delivery) = self.delivery {
            serve(delivery, &for_envoys);
        }
        if let Some(admin) = self.admin {
            serve(admin, &api::router);
        }
    }
}

/// Whether web pages on this machine can reach it under a name of their own. No page reaches a Unix socket, and with TLS
/// the certificate proves the name.
fn is_loopback(listener: &BoundListener) -> bool {
    let address = listener.address();
    listener.tls.is_none() && address.is_ok_and(|address| address.ip().is_loopback())
}
