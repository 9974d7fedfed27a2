//! The filter counts how requests end, and releases are judged by that.

mod accepting;
mod counting;
mod differences;
mod diversions;
mod exemplars;
pub(crate) mod judging;
mod successes;
mod unrouted;

use ombre_tests::stack::{NO_PUSHES, Setup};

/// An Envoy with a file, of which the controller has no statistics at all.
fn without_statistics(policy: &str) -> Setup {
    let setup = Setup::new(policy).admin(String::new());
    setup.edit(NO_PUSHES.0, NO_PUSHES.1)
}
