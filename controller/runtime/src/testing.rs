//! What tests of several crates share.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on must stop")]

pub mod log;
pub mod redirecting;
pub mod stores;
