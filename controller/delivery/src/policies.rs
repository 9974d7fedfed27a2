//! The policy: its files are watched, loaded and compiled, and the last good version of each is published together
//! with the decisions.

mod active;
pub mod automation;
pub mod compiled;
pub mod hosts;
pub mod load;
pub mod overrides;
pub mod preview;
mod propose;
pub(crate) mod provisional;
pub mod publish;
pub mod published;
pub mod restore_changes;
pub mod selection;
pub mod source;
