//! What happened to a release, and what it needs, in sentences. The history, `ombre status`, `ombre why`, webhooks and the
//! API all show these, so that one thing has one sentence.
#![expect(missing_docs, reason = "only the crates of one program use it")]

mod alerts;
pub mod builds;
pub mod chains;
mod commands;
mod contract;
mod details;
mod evidence;
mod findings;
mod guardrails;
pub mod health;
pub mod history_entries;
mod holds;
mod hosts;
pub mod jobs;
mod milestones;
mod moves;
pub mod next_step;
mod numbers;
pub mod roll;
mod room;
pub mod seen;
pub mod slots;
pub mod surroundings;
mod triggers;
mod verdict;

pub(crate) use alerts::alert_in_full;
pub use alerts::{alert, asks, concerns};
pub use commands::{given, refused};
pub use details::details;
pub(crate) use evidence::lacking;
pub(crate) use findings::test;
pub use guardrails::guardrails;
pub use holds::holds;
pub use milestones::began;
pub(crate) use milestones::{edited, gate_answered, promoted};
pub use moves::{LastMove, MoveContext};
pub use triggers::triggers;
pub use verdict::rule;

/// A command line that can be copied as it is.
fn command(name: &str, service: &str) -> String {
    format!("`ombre {name} {service} --reason WHY`")
}
