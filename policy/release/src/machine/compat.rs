//! Released names that ombre no longer uses.

use super::*;

/// The state after `event`, and the actions that follow. Without findings, nothing is tested or accepted.
#[must_use]
#[deprecated = "use `Fleet::step`, which also passes the findings"]
pub fn step(before: &Release, event: &Event, context: &Context<'_>) -> (Release, Vec<Action>) {
    step_by(before, event, context, Evidence::default())
}
