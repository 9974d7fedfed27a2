//! Stores for tests that need no database.

use std::path::Path;
use std::sync::Arc;

use ombre_store::{PostgresServer, StoreSettings};

use crate::http_clients::Clients;
use crate::store::access::StoreAccess;

/// A store that several controllers share, and that this one has not reached.
pub fn unopened_postgres() -> StoreAccess {
    let clients = Clients::new(None).unwrap();
    let address = "postgres://ombre@db.example.com/ombre";
    let server = PostgresServer::new(address, None, clients.tls().clone()).unwrap();
    let (dir, settings) = (Path::new("none"), StoreSettings::default());
    StoreAccess::with_settings(dir, Some(server), settings, Arc::default())
}
