//! Adds ombre to the routes of Istio and Envoy Gateway. [`init`] says which objects to write, and [`drift`] asks the same
//! code what it would change in a cluster. Nothing here reads or writes a file.

mod adoption;
pub mod args;
mod candidate;
mod catalog;
mod claim;
mod control_plane;
pub mod drift;
mod endpoints;
pub mod files;
mod gateway;
pub mod helm;
pub mod init;
mod input;
mod istio;
mod legacy;
mod manifest;
mod outcome;
mod plugins;
mod proposal;
mod removal;
mod route;
mod setup;
mod target;
#[cfg(test)]
mod testing;
