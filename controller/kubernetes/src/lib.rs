//! Releases in Kubernetes. [`objects`] holds what the API server has, [`reconcile`] turns it into policy documents, and
//! [`status`] describes the result. Only [`client`] does I/O.

pub mod binding;
#[cfg_attr(not(feature = "client"), path = "no_client.rs")]
pub mod client;
pub mod crd;
pub mod deployment;
mod document;
pub mod mesh;
pub mod names;
pub mod objects;
mod quota;
pub mod reconcile;
pub mod service;
pub mod settings;
mod spec;
pub mod status;
mod tenancy;
#[cfg(test)]
mod testing;
pub mod track;
