//! The store of `ombre-store`, and how the running controller reaches it.

pub(crate) mod access;
mod role;

pub(crate) use ombre_store::*;
pub(crate) use role::Role;
