//! How long it takes until requests show something. Every rule of a release or a failover waits by these.

use crate::duration::Millis;

/// A change has reached the filters, and their first reports have come back. It is just under two ticks, so that a tick
/// that comes a little early counts.
pub(crate) const ROUND_TRIP: Millis = Millis::new(1800);
/// A round trip and one more tick, after which the newest reports have only requests from after a move.
pub(crate) const MOVE_SHOWN: Millis = ROUND_TRIP.saturating_add(Millis::from_secs(1));
/// A request that hangs has been reported. Filters look once a second for those that have been open for 20 s.
pub(crate) const HANG: Millis = Millis::from_secs(21);
/// A failure that is over within this time may have been a restart.
pub(crate) const RESTART: Millis = Millis::from_secs(10);
/// Older failures say nothing about a version that has had no request since, because it may have been repaired.
pub(crate) const EXPIRY: Millis = Millis::from_secs(60);
