//! The filter as a dynamic module of Envoy, `libombre.so` (`module/build`). Requests, polls and documents are handled by
//! the code of the wasm filter, `ombre_filter`. This crate adds what differs without VMs: Envoy's main thread decodes
//! a document once, and all workers read the same snapshot.
//!
//! Only `abi` has unsafe code, and no other file imports it.

mod abi;
mod bootstrap;
mod config;
mod filter;
mod host;
mod outcomes;
mod panics;
mod process;
mod shared_plan;
#[cfg(test)]
mod tests;
