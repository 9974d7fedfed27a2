//! The policy: its files are watched, loaded and compiled, and the last good version of each is published together
//! with the decisions.

mod active;
pub(crate) mod automation;
pub(crate) mod compiled;
pub(crate) mod hosts;
pub(crate) mod load;
pub(crate) mod overrides;
pub(crate) mod preview;
mod propose;
pub(crate) mod provisional;
pub(crate) mod publish;
pub(crate) mod published;
pub(crate) mod restore_changes;
pub(crate) mod selection;
pub(crate) mod source;
