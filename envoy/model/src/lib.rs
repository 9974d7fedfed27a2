//! An Envoy's configuration: what it has of ombre, and how to add, update and remove it.
//!
//! A [`configuration::Configuration`] holds the documents, and a [`model::Model`] reads them. `changes::Changes` lists
//! what separates the model from a policy: `ombre init` applies that list, and `ombre doctor` prints it. Nothing here
//! knows files, clocks or sockets.

pub mod additions;
mod adjustments;
pub mod adoption;
pub mod api_version;
pub mod bootstrap;
mod bypass;
mod canary;
pub mod cap;
mod changes;
pub mod check;
pub mod configuration;
mod derived;
pub mod document;
pub mod dropped;
mod edits;
mod filters;
pub mod flags;
pub mod installation;
mod marks;
pub mod model;
mod paths;
pub mod placement;
pub mod policy;
mod references;
mod removal;
pub mod removed_setup;
pub mod requirements;
pub mod rescue;
mod rescue_safety;
pub mod routes;
pub mod services;
pub mod specifier;
mod statistics;
mod switches;
pub mod target;
#[cfg(test)]
mod tests;
mod text;
mod unmanaged;
mod version_path;

/// The usual name of the controller's cluster.
pub const CONTROLLER: &str = "ombre_controller";
