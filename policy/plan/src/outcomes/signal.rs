//! What a report says about a slot beside its requests. Filters repeat a signal for as long as it holds.

use std::ops::RangeInclusive;

use super::build_tag;
use crate::probe::Shown;

/// A fact about one slot of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Signal {
    /// The last call of the probe with this ID has succeeded.
    Ready(u32),
    /// It has failed, or no call has ended yet.
    Unready(u32),
    /// The version with this tag has an open request that is no stream.
    Busy(u32),
    /// A pin has kept a request from the candidate.
    Pinned,
    /// The last call that failed for the probe with this ID got this status.
    ProbeStatus(u32, u16),
    /// A request of the smoke test with this ID has ended. Filters do not repeat this one.
    Smoke(u32, SmokeAnswer),
    /// The probe with this ID is unready only because some of its calls get no answer, as when one host is down.
    PartlyReady(u32),
    /// The version with this tag has a stream or a WebSocket that has been open for several seconds.
    Streaming(u32),
    /// The last answer to the probe with this ID has named the build that was deployed.
    Deployed(u32),
    /// It has come from another build.
    Stale(u32),
    /// The slot of that probe refuses more calls than the other slot, so some of its hosts have yet to start.
    Starting(u32),
}

/// How the canary has answered a request of a smoke test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SmokeAnswer {
    /// With a client error, or the request was a health check.
    Answered,
    /// With a success.
    Served,
    /// With a failure.
    Failed,
}

impl Signal {
    /// The statuses of a probe's call that no host has answered.
    pub const NO_ANSWER: RangeInclusive<u16> = 502..=504;

    /// Which build has answered the probe with this ID.
    pub const fn shown(shown: Shown, id: u32) -> Self {
        match shown {
            Shown::Deployed => Self::Deployed(id),
            Shown::Stale => Self::Stale(id),
        }
    }

    /// [`Self::Busy`] for the version with this name.
    pub fn busy(version: &str) -> Self {
        Self::Busy(build_tag(Some(version)))
    }

    /// [`Self::Streaming`] for the version with this name.
    pub fn streaming(version: &str) -> Self {
        Self::Streaming(build_tag(Some(version)))
    }
}
