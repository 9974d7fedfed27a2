//! The filter counts how requests end, and releases are judged by that.

mod counting;
mod differences;
mod exemplars;
pub(crate) mod judging;
mod successes;
mod unrouted;

use ombre_tests::stack::Setup;

/// An Envoy with a file, of which the controller has no statistics at all.
fn without_statistics(policy: &str) -> Setup {
    Setup::new(policy).admin(String::new())
}
