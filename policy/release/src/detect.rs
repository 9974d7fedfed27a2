//! The detectors. Each reads counts of both versions, and reports a difference as a [`Finding`](crate::finding::Finding)
//! or as a status of its own. None of them moves users, or knows what an operator has accepted. `docs/development/architecture.md`
//! lists their inputs, their windows and their readers.
//!
//! A new check is a function in [`checks`].

pub(crate) mod attribution;
pub mod breaker;
pub(crate) mod checks;
pub mod guardrail;
pub mod judge;
pub(crate) mod queue;
pub mod triggers;
