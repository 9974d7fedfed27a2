//! A deterministic simulation of the whole system, which judges changes of the release logic.
//!
//! The engine, the store, the jobs and their runners, the plan and the filter are the real ones, with pins, rescue and
//! the local breaker. They run on a virtual clock. Only Envoy's I/O, the upstreams, the clients and the deploy command are
//! models.
//!
//! A seed draws a [`Scenario`](scenario::Scenario). The [`world`] plays it and keeps a [`trace`] of what clients and
//! upstreams saw, against which the [`guarantees`] are checked. Each run leaves an [`outcome`], and a [`comparison`] of
//! those shows what a commit has changed. A seed that breaks a guarantee is written out in `cases`. The cases of verdicts
//! bring an [`application`], whose responses have headers and bodies. A [`Run`](world::Run) is played step by step instead,
//! with a [`population`] that its caller changes, as the [`scoreboard`] does.
#![expect(missing_docs, reason = "only its own program and tests use it")]
#![expect(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "a simulation that cannot go on must stop"
)]

pub mod application;
#[cfg(test)]
mod cases;
pub mod clients;
pub mod comparison;
pub mod envoy;
pub mod generator;
pub mod guarantees;
pub mod host;
pub mod operator;
pub mod outcome;
pub mod peers;
pub mod pipeline;
mod policy;
pub mod population;
pub mod queues;
pub mod random;
#[cfg(test)]
mod replay;
pub mod request;
pub mod scenario;
pub mod scoreboard;
mod slot;
pub mod statistics;
pub mod sweep;
#[cfg(test)]
mod tests;
pub mod trace;
pub mod upstreams;
pub mod warmth;
pub mod world;
