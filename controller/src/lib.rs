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

mod access;
mod api;
mod audit;
pub mod cli;
mod client;
mod clock;
mod envoy_files;
mod envoys;
mod event_file;
mod evidence;
mod experiments;
mod files;
mod ha;
mod http_clients;
mod kubernetes;
mod logging;
mod metrics;
mod notify;
mod policies;
mod release_log;
mod releases;
mod runner;
mod server;
mod store;
mod terminal;
#[cfg(test)]
mod testing;
mod timestamp;
pub mod version;

pub use access::token::TokenHash;
use ombre_api::schemas;
pub use releases::recording;
