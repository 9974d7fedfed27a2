//! The controller in Kubernetes: Releases are a source of its policy and get their status from it, and RBAC says who may
//! command them.

pub(crate) mod commands;
mod inspector;
pub mod rbac;
pub(crate) mod reporter;
pub(crate) mod source;
pub(crate) mod workloads;
