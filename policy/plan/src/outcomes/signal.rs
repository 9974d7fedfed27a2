//! What a report says about a slot beside its requests. A signal travels as an empty tally under a name that no version
//! has, so earlier controllers skip it. Filters repeat it for as long as it holds.

use std::ops::RangeInclusive;

use super::{Batch, build_tag};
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

impl Batch {
    /// Adds a signal.
    pub fn signal(&mut self, service: &str, signal: Signal) {
        let name;
        self.tally(match signal {
            Signal::Ready(id) => (service, " ready", id),
            Signal::Unready(id) => (service, " unready", id),
            Signal::PartlyReady(id) => (service, " partly ready", id),
            Signal::Busy(tag) => (service, " busy", tag),
            Signal::Streaming(tag) => (service, " streaming", tag),
            Signal::Deployed(id) => (service, " deployed", id),
            Signal::Stale(id) => (service, " stale", id),
            Signal::Starting(id) => (service, " starting", id),
            Signal::Pinned => (service, " pinned", 0),
            Signal::ProbeStatus(id, status) => {
                name = format!(" status {status}");
                (service, &name, id)
            }
            Signal::Smoke(id, SmokeAnswer::Answered) => (service, " smoke answered", id),
            Signal::Smoke(id, SmokeAnswer::Served) => (service, " smoke served", id),
            Signal::Smoke(id, SmokeAnswer::Failed) => (service, " smoke failed", id),
        });
    }

    /// The signals of a service.
    pub fn signals(&self, service: &str) -> impl Iterator<Item = Signal> {
        self.service(service)
            .filter_map(|(name, id, _)| match name {
                " ready" => Some(Signal::Ready(id)),
                " unready" => Some(Signal::Unready(id)),
                " partly ready" => Some(Signal::PartlyReady(id)),
                " busy" => Some(Signal::Busy(id)),
                " streaming" => Some(Signal::Streaming(id)),
                " deployed" => Some(Signal::Deployed(id)),
                " stale" => Some(Signal::Stale(id)),
                " starting" => Some(Signal::Starting(id)),
                " pinned" => Some(Signal::Pinned),
                " smoke answered" => Some(Signal::Smoke(id, SmokeAnswer::Answered)),
                " smoke served" => Some(Signal::Smoke(id, SmokeAnswer::Served)),
                " smoke failed" => Some(Signal::Smoke(id, SmokeAnswer::Failed)),
                _ => {
                    let status = name.strip_prefix(" status ")?.parse().ok()?;
                    Some(Signal::ProbeStatus(id, status))
                }
            })
    }
}
