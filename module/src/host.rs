//! What the module needs of Envoy beside the traits of `ombre_filter::host`.

use std::time::UNIX_EPOCH;

use ombre_filter::host::{Counters, Entropy, HttpCalls, HttpStream, Timer, Uploads};
use ombre_filter::outcomes::StreamCloser;

/// Envoy during a request.
pub(crate) trait RequestHost: HttpStream + Counters + Entropy {
    /// Makes Envoy select the route again. For wasm Envoy does that by itself, after any change of a header.
    fn clear_route_cache(&self);
    /// Makes Envoy ask the route's cluster specifier again. The route stays, whatever the headers are now.
    fn clear_route_cluster_cache(&self);
    /// Names the request until it ends.
    fn id(&self) -> u64;

    /// What can close this request later, if this Envoy allows that.
    fn closer(&self) -> Option<Box<dyn StreamCloser>>;
}

/// Envoy's main thread.
pub(crate) trait BootstrapHost: Timer + HttpCalls + Uploads + Counters + Entropy {
    /// The number of worker threads.
    fn concurrency(&self) -> usize;
    /// Whether this Envoy tells a module how a request ended.
    fn tells_endings(&self) -> bool;
    /// Lets Envoy open its listeners. Call it once.
    fn start_serving(&self);
}

/// The wall clock, which the module reads without Envoy.
pub(crate) fn unix_us() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64
}
