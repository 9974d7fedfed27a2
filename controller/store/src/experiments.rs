//! What was observed of experiments, apart from everything that a release needs: in a SQLite file of its own, or in tables
//! of its own on PostgreSQL. It shares no connection and no lock with [`crate::Store`], so that no analysis can delay a
//! fail-back. Every controller writes it, whichever leads. Blocking: call it off the async threads.

mod backup;
mod database;
mod facts;
mod health;
mod intake;
mod runs;
mod schema;

use std::path::Path;

use crate::{PostgresServer, StoreError};
use database::Database;
pub use facts::{Event, Fact, FactKind};
pub use health::GroupHealth;
pub use intake::Delivery;
pub use runs::{Run, StoredStratum};

/// The store of experiments.
#[derive(Debug)]
pub struct ExperimentStore {
    database: Database,
}

impl ExperimentStore {
    /// Opens the file in a state directory, created or brought up to date as needed.
    pub fn open(dir: &Path) -> Result<Self, StoreError> {
        Database::open(dir).map(|database| Self { database })
    }

    /// Whether a state directory has such a file.
    pub fn is_in(dir: &Path) -> bool {
        dir.join(database::FILE).exists()
    }

    /// Connects to a PostgreSQL database that [`ExperimentStore::migrate`] has prepared.
    pub fn connect(server: &PostgresServer) -> Result<Self, StoreError> {
        Database::connect(server).map(|database| Self { database })
    }

    /// Creates the tables in a PostgreSQL database, or brings them up to date.
    pub fn migrate(server: &PostgresServer) -> Result<(), StoreError> {
        Database::migrate(server)
    }
}

#[cfg(test)]
mod tests;
