//! Releases in Kubernetes. [`objects`] holds what the API server has, [`reconcile`] turns it into policy documents, and
//! [`status`] describes the result. [`workload`] runs the candidates of single Deployments. Only [`client`] does I/O.

pub mod awaited;
pub mod binding;
#[cfg_attr(not(feature = "client"), path = "no_client.rs")]
pub mod client;
pub mod command;
pub mod crd;
mod declaration;
mod deployment;
mod document;
pub mod endpoints;
mod json;
mod members;
pub mod mesh;
pub mod names;
pub mod objects;
mod quota;
pub mod reconcile;
mod record;
pub mod selector;
mod service;
pub mod settings;
mod spec;
pub mod status;
mod tenancy;
#[cfg(test)]
mod testing;
mod track;
pub mod workload;
