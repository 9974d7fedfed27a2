//! The types of the controller's HTTP API.

pub mod builds;
pub mod error;
pub mod experiments;
pub mod health;
pub mod history;
pub mod jobs;
pub mod messages;
pub mod new_entry;
pub mod records;
pub mod releases;
pub mod runner;
pub mod schemas;
mod slots;
pub mod stages;
pub mod timestamp;
pub mod views;
