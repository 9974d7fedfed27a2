//! What the tests of several crates, and the simulator, drive releases with.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on must stop")]

pub mod fixture;
mod story;

pub use story::{BEGUN, Story, row};
