//! Releases in simulated worlds.
#![cfg(not(target_arch = "wasm32"))]

mod release_simulation;
mod release_worlds;
