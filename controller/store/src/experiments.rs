//! What was observed of experiments, apart from everything that a release needs: in a SQLite file of its own, or in tables
//! of its own on PostgreSQL. It shares no connection and no lock with [`crate::Store`], so that no analysis can delay a
//! fail-back. Every controller writes it, whichever leads. Blocking: call it off the async threads.

mod archive;
mod assignment;
mod backup;
mod changes;
mod counters;
mod database;
mod duplicates;
mod facts;
mod health;
mod intake;
mod people;
mod pruning;
mod runs;
mod schema;

pub use changes::Cursor;
pub use counters::Counter;
use database::Database;
pub use facts::Event;
pub use health::GroupHealth;
pub use intake::{Delivery, EventStatus};
pub use ombre_analysis::{Fact, FactKind};
pub use runs::{Run, StoredStratum};

/// The store of experiments.
#[derive(Debug)]
pub struct ExperimentStore {
    database: Database,
}

#[cfg(test)]
mod tests;
