//! What every part of the controller runs on: its clock, its store, its files, HTTP clients, the log and the metrics.
#![expect(missing_docs, reason = "only the crates of one program use it")]

pub mod audit;
pub mod clock;
pub mod event_bus;
pub mod files;
pub mod http_clients;
pub mod logging;
pub mod metrics;
pub mod signing;
pub mod store;
pub mod terminal;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod version;
