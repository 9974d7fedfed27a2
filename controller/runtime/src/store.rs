//! How the running controller reaches its store.

pub mod access;
mod role;

pub use role::Role;
