//! ombre's controller: it watches the policy files, decides how releases move, and delivers policy and decisions to the
//! filters in Envoy.
//!
//! Folders import in one direction:
//!
//! ```text
//! cli -> client, server -> api -> ha, kubernetes -> releases -> experiments -> evidence, notify -> envoys -> access, policies -> audit, files -> store
//! ```
//!
//! The files beside them (`clock`, `http_clients`, `logging`, `metrics`, `runner`, `terminal`, `timestamp`) may be imported
//! by all folders and import none.

pub mod access;
pub mod api;
pub mod audit;
pub mod cli;
mod client;
pub mod clock;
mod envoy_files;
pub mod envoys;
mod event_file;
pub mod evidence;
pub mod experiments;
pub mod files;
pub mod ha;
pub mod http_clients;
mod kubernetes;
pub mod logging;
pub mod metrics;
pub mod notify;
pub mod policies;
mod release_log;
pub mod releases;
mod runner;
mod server;
pub mod store;
pub mod terminal;
#[cfg(test)]
mod testing;
pub mod timestamp;
pub mod version;

pub use ombre_api::schemas;
