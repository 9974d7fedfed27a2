//! What happened to a release, and what it needs, in sentences. The history, `ombre status`, `ombre why`, webhooks and the
//! API all show these, so that one thing has one sentence.

mod alerts;
pub(crate) mod builds;
pub(super) mod chains;
mod commands;
mod contract;
mod details;
mod evidence;
mod findings;
mod guardrails;
pub(super) mod health;
pub(super) mod history_entries;
mod holds;
mod hosts;
mod imported;
pub(crate) mod jobs;
mod milestones;
mod moves;
pub(super) mod next_step;
mod numbers;
pub(super) mod roll;
mod room;
pub(super) mod seen;
pub(super) mod slots;
pub(super) mod surroundings;
mod triggers;
mod verdict;

pub(super) use alerts::{alert, alert_in_full, asks, concerns};
pub(crate) use commands::given;
pub(super) use commands::refused;
pub(crate) use details::{DetailView, details};
pub(super) use evidence::lacking;
pub(super) use findings::test;
pub(crate) use guardrails::GuardrailView;
pub(super) use guardrails::guardrails;
pub(crate) use holds::HoldView;
pub(super) use holds::holds;
pub(crate) use imported::{add_sentences, state_after};
pub(super) use milestones::{began, edited, gate_answered, promoted};
pub(super) use moves::{LastMove, MoveContext};
pub(crate) use triggers::TriggerView;
pub(super) use triggers::triggers;
pub(super) use verdict::rule;

#[cfg(test)]
mod tests;

/// A command line that can be copied as it is.
fn command(name: &str, service: &str) -> String {
    format!("`ombre {name} {service} --reason WHY`")
}
