//! Counts how requests end, and reports that to the controller. Each thread has a [`Recorder`]; one [`Reporter`] for
//! each Envoy sends their sum. In wasm they meet in shared memory ([`SharedOutcomes`]). An [`Uploader`] sends what
//! recorders observe of experiments.

mod backlog;
mod body_readers;
mod closer;
mod decoder;
mod destination;
mod ending;
mod graphql;
mod in_flight;
mod leases;
mod origins;
mod prober;
mod recorder;
mod recording;
mod reporter;
mod response;
mod served_hosts;
mod shared;
mod stall;
mod status_frame;
mod streams;
mod uplink;
mod uploader;

use std::time::Duration;

pub use closer::StreamCloser;
pub use decoder::{DecodeError, Decoder, Encoding};
pub use destination::ClusterNaming;
pub use leases::Leases;
pub use prober::Prober;
pub use recorder::Recorder;
#[cfg(any(test, target_arch = "wasm32"))]
pub(crate) use recording::Recording;
pub use recording::ThreadState;
pub use reporter::Reporter;
pub use served_hosts::ServedHosts;
pub use shared::SharedOutcomes;
pub use uplink::Uplink;
pub use uploader::Uploader;

/// The time between two looks at what was counted. A burst of failures waits twice this at most.
pub const TICK: Duration = Duration::from_millis(50);

/// The time between two looks under a plan with this report period. Ticks are most of what an idle Envoy spends, so a plan
/// that only monitors needs fewer.
#[cfg(target_arch = "wasm32")]
pub(crate) fn tick_for(period: Duration) -> Duration {
    TICK.max(period / 20)
}

#[cfg(test)]
mod cost_tests;
#[cfg(test)]
mod monitoring_tests;
#[cfg(test)]
mod remark_tests;
#[cfg(test)]
mod rescue_tests;
#[cfg(test)]
mod tests;
