//! What has happened.

pub(crate) mod availability;
pub mod evidence;
pub mod lane;
pub mod samples;
pub(crate) mod slowness;
pub(crate) mod table;
