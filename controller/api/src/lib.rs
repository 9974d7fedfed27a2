//! The types of the controller's HTTP API.

pub mod schemas;
