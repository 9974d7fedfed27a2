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

#[cfg(test)]
mod tests;
