//! How a release is judged and moved. Samples and the time come in, decisions go out; the controller
//! collects, stores and publishes. `docs/reference/phases.md` explains the phases.
//! Pure: no clock, socket, file or log.
//!
//! A tick passes through the stages `observe` (which runs the detectors in `detect`), `diagnose`, `trial`, `decide` and
//! [`machine`]. Start reading at `fleet/member/tick.rs`, which calls them.

pub mod builds;
pub mod calendar;
pub mod caveats;
mod check;
mod decide;
mod detect;
mod diagnose;
pub mod duration;
pub mod finding;
pub mod fleet;
pub mod health;
mod jitter;
pub mod jobs;
pub mod machine;
mod observe;
pub mod ppm;
mod roll_state;
mod rule;
pub mod schema;
pub mod settings;
mod spec;
mod tick;
mod timing;
mod trial;
mod unbounded;
mod view;
pub mod wilson;

pub use decide::verdict;
use detect::checks;
pub use detect::{breaker, guardrail, judge, triggers};
pub use observe::{evidence, lane, samples};
use observe::{history, requests, slowness, table};
