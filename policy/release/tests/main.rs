//! Releases in simulated worlds.
#![cfg(not(target_arch = "wasm32"))]

mod healthy_days;
mod moved_requests;
mod random;
mod triggers;
mod user_worlds;
