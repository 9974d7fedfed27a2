//! The store of `ombre-store`, and how the running controller reaches it.

pub mod access;

pub use ombre_store::*;
