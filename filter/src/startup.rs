//! The start of an Envoy, when it has no policy yet. A request that passed then would miss rollbacks, rules and disabled
//! routes. So Envoy waits briefly, and without a controller it takes the documents that the controller last published.

use std::time::Duration;

use ombre_plan::routing::LAST_KNOWN_PATH;

use crate::config::authority;
use crate::host::HttpCalls;

/// The longest time that a starting Envoy waits for its first policy.
pub const LONGEST_WAIT: Duration = Duration::from_secs(2);
/// A controller that has not answered for this long is taken to be down.
const PATIENCE_MS: u64 = 300;

/// The one call for the last-known documents. Wasm cannot read files, so an upstream filter of the controller's cluster
/// answers it from the file beside the socket. Without that filter the call fails, which does no harm.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum LastKnown {
    /// The poller has not ticked yet.
    Wanted,
    /// It waits for the controller since this time.
    Waiting(u64),
    /// The token of the call.
    Asked(u32),
    #[default]
    Done,
}

impl LastKnown {
    /// Whether it is time to ask. `has_failed`: a poll has failed.
    pub(crate) fn is_due(&mut self, now: u64, has_failed: bool) -> bool {
        if *self == Self::Wanted {
            *self = Self::Waiting(now);
        }
        matches!(*self, Self::Waiting(since) if has_failed || now.abs_diff(since) >= PATIENCE_MS)
    }

    /// Envoy drops a response that an upstream filter gives during the call. So that filter answers the second attempt,
    /// and the first may end in any way.
    pub(crate) fn ask(host: &impl HttpCalls, cluster: &str) -> Self {
        let headers = [
            (":method", "GET"),
            (":path", LAST_KNOWN_PATH),
            (":authority", authority(cluster)),
            ("x-envoy-retry-on", "5xx,retriable-status-codes"),
            ("x-envoy-retriable-status-codes", "401,403,404"),
            ("x-envoy-max-retries", "1"),
            ("x-envoy-upstream-rq-per-try-timeout-ms", "100"),
        ];
        let token = host.send(cluster, &headers, "", LONGEST_WAIT);
        token.map_or(Self::Done, Self::Asked)
    }
}
