//! Releases in simulated worlds.
#![cfg(not(target_arch = "wasm32"))]

mod healthy_days;
mod moved_requests;
mod random;
mod realistic_worlds;
mod release_simulation;
mod release_worlds;
mod user_worlds;
