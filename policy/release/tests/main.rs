//! Releases in simulated worlds.
#![cfg(not(target_arch = "wasm32"))]

mod fingerprint;
mod random;
mod realistic_worlds;
mod release_simulation;
mod release_worlds;
mod standing_worlds;
mod user_worlds;
