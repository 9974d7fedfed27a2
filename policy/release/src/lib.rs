//! How a release is judged and moved. Samples and the time come in, decisions go out; the controller
//! collects, stores and publishes. `docs/rollouts.md` explains the phases.
//! Pure: no clock, socket, file or log.

mod availability;
pub mod breaker;
pub mod builds;
pub mod calendar;
mod check;
mod checks;
pub mod duration;
pub mod evidence;
pub mod finding;
pub mod fleet;
pub mod guardrail;
pub mod health;
mod jitter;
pub mod jobs;
pub mod judge;
pub mod lane;
pub mod machine;
pub mod ppm;
pub mod samples;
pub mod schema;
pub mod settings;
mod slowness;
mod step_back;
mod table;
mod tick;
pub mod triggers;
mod unbounded;
pub mod verdict;
pub mod wilson;
