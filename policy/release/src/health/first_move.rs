//! The first move of a failover. Where the stable version may lack the failing one's paths, a few clients go ahead.

use ombre_plan::share::Share;

use super::Health;
use super::fault::Cause;
use super::stage::Stage;
use super::tries::{HANG_TIMEOUT, MIN_ANSWERS, ROUND_TRIP};
use super::window::Span;
use crate::duration::Millis;

/// The shares of the clients that stay while the first ones are moved.
const STAYING: [Share; 2] = [Share::whole_percent(80), Share::whole_percent(50)];
/// The first moved requests of a partial fault are watched for this long, or until there are enough.
const WATCHED: Millis = Millis::from_secs(4);
const ENOUGH_MOVED: u64 = 20;

pub(super) const fn first_stage(cause: Cause, stable: Health) -> Stage {
    match (cause, stable) {
        // Even the wrong API does little harm in an outage, whereas it would multiply a partial fault.
        (Cause::Outage, Health::Serving) => Stage::Degraded,
        _ => Stage::Moving(STAYING[0]),
    }
}

/// `None` while the moved requests have yet to show how they fare.
pub(super) fn next_stage(
    cause: Cause,
    staying: Share,
    moved: Span<'_>,
    waited: Millis,
) -> Option<Stage> {
    let ended = moved.ended();
    let is_checked = match cause {
        Cause::Outage => ended > 0 || waited >= ROUND_TRIP,
        _ => ended >= ENOUGH_MOVED || ended >= MIN_ANSWERS && waited >= WATCHED,
    };
    if is_checked {
        return Some(Stage::Degraded);
    }
    // Requests that hang there show only at their timeout.
    let is_pending = moved.arrived() > ended && waited < HANG_TIMEOUT.saturating_mul(2);
    if waited < ROUND_TRIP || is_pending || ended > 0 && waited < WATCHED {
        return None;
    }
    let fewer = STAYING.into_iter().find(|share| *share < staying);
    Some(fewer.map_or(Stage::Degraded, Stage::Moving))
}
