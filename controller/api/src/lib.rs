//! The types of the controller's HTTP API. The server writes them and the CLI reads them. Unknown fields are ignored, so
//! a client works with later controllers.

pub mod builds;
pub mod envoys;
pub mod error;
pub mod experiments;
pub mod findings;
pub mod health;
pub mod history;
pub mod jobs;
pub mod messages;
pub mod new_entry;
pub mod ramp;
pub mod records;
pub mod releases;
pub mod runner;
pub mod schemas;
pub mod services;
mod slots;
pub mod sources;
pub mod stages;
pub mod status;
pub mod timestamp;
pub mod whole;
pub mod xds;
