//! The first move of a failover. Where the stable version may lack the failing one's paths, or the room for its
//! requests, a few clients go ahead.

use ombre_plan::share::Share;

use super::Health;
use super::ceiling::LOAD_WINDOW;
use super::fault::Cause;
use super::moves::Pair;
use super::stable_users::Baseline;
use super::stage::Stage;
use super::tries::MIN_ANSWERS;
use super::window::Span;
use crate::duration::{Millis, Moment};
use crate::timing::{HANG, ROUND_TRIP};

/// The shares of the clients that stay while the first ones are moved.
const STAYING: [Share; 2] = [Share::whole_percent(80), Share::whole_percent(50)];
/// The first moved requests of a partial fault are watched for this long, or until there are enough.
const WATCHED: Millis = Millis::from_secs(4);
const ENOUGH_MOVED: u64 = 20;
/// A move is heavy if it brings more than this multiple of the stable version's own requests.
const HEAVY_FACTOR: f64 = 2.0;
/// Any server has room for this many concurrent requests.
const SPARE_WORKERS: f64 = 4.0;

/// Whether a few seconds of the whole move could fill a queue that then takes minutes to drain.
pub(super) fn is_heavy(pair: Pair<'_>, baseline: Baseline, now: Moment) -> bool {
    let [own, moved, stable] = [&pair.own.users, pair.moved, &pair.stable.users].map(|it| {
        let arrived = it.since(now.before(LOAD_WINDOW)).arrived();
        arrived as f64 / LOAD_WINDOW.as_secs_f64()
    });
    let demand = own + moved;
    demand > HEAVY_FACTOR * (stable - moved) && baseline.concurrency(demand) > SPARE_WORKERS
}

pub(super) const fn first_stage(cause: Cause, stable: Health, is_heavy: bool) -> Stage {
    match (cause, stable) {
        // Even the wrong API does little harm in an outage, whereas it would multiply a partial fault.
        (Cause::Outage, Health::Serving) if !is_heavy => Stage::Degraded,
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
    let is_pending = moved.arrived() > ended && waited < HANG;
    if waited < ROUND_TRIP || is_pending || ended > 0 && waited < WATCHED {
        return None;
    }
    Some(stage_after(staying))
}

/// The same for a heavy move, which takes every step, and gives each the time to show a queue.
pub(super) fn next_heavy_stage(staying: Share, waited: Millis) -> Option<Stage> {
    (waited >= WATCHED).then(|| stage_after(staying))
}

fn stage_after(staying: Share) -> Stage {
    let fewer = STAYING.into_iter().find(|share| *share < staying);
    fewer.map_or(Stage::Degraded, Stage::Moving)
}
