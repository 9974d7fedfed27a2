//! The store of `ombre-store`, and how the running controller reaches it.

pub mod access;
mod role;

pub use ombre_store::*;
pub use role::Role;
