//! What the filter needs of Envoy, as small traits. `host/wasm.rs` implements them with Envoy,
//! `host/fake.rs` for tests, and `module/src/abi.rs` those that the dynamic module needs.

use std::time::Duration;

#[cfg(test)]
pub(crate) mod fake;
#[cfg(target_arch = "wasm32")]
pub mod wasm;

/// Changes of shared values are rare and short.
const ATTEMPTS: usize = 100;

/// Key-value memory shared by all VMs with one `vm_id`. It lives until the last of them ends.
pub trait SharedMemory {
    /// The value, and its version for a compare-and-swap. Both are `None` for a new key.
    fn read(&self, key: &str) -> (Option<Vec<u8>>, Option<u32>);
    /// Writes the value. With `expected` it writes only if the key still has that version, and returns
    /// whether it did. Creating a key is not atomic: the host compares only existing keys.
    fn write(&self, key: &str, value: &[u8], expected: Option<u32>) -> bool;
    /// Creates an empty key unless it exists. Call this while Envoy configures, which it does on one thread first.
    fn create(&self, key: &str) {
        if self.read(key).1.is_none() {
            self.write(key, &[], None);
        }
    }
    /// Changes a value that others change too, starting again when one of them was faster. `None`: too many
    /// write at once.
    fn update<T>(&self, key: &str, mut change: impl FnMut(&[u8]) -> (Vec<u8>, T)) -> Option<T> {
        for _ in 0..ATTEMPTS {
            let (before, seen) = self.read(key);
            let (after, result) = change(&before.unwrap_or_default());
            if self.write(key, &after, seen) {
                return Some(result);
            }
        }
        None
    }
}

/// Queues by which one VM wakes another.
pub trait Queues {
    /// Makes the calling root the only consumer of the queue with this name.
    fn register(&self, name: &str) -> u32;
    /// Wakes the queue's consumer. False: there is no such queue.
    fn wake(&self, queue: u32) -> bool;
    /// Empties the queue.
    fn drain(&self, queue: u32);
}

/// The wall clock.
pub trait Clock {
    /// Unix microseconds.
    fn now_us(&self) -> u64;
    /// Unix milliseconds.
    fn now_ms(&self) -> u64 {
        self.now_us() / 1000
    }
}

/// The one timer that each root has.
pub trait Timer: Clock {
    /// Ticks every `period`; zero stops the timer.
    fn tick_every(&self, period: Duration);
}

/// HTTP calls to the controller.
pub trait HttpCalls {
    /// Sends a request. `headers` has the pseudo-headers too. The response comes as a callback with the returned token. `None`: it was not sent.
    fn send(
        &self,
        cluster: &str,
        headers: &[(&str, &str)],
        body: &str,
        timeout: Duration,
    ) -> Option<u32>;
}

/// HTTP calls with a binary body.
pub trait Uploads: Clock {
    /// As [`HttpCalls::send`].
    fn upload(
        &self,
        cluster: &str,
        headers: &[(&str, &str)],
        body: &[u8],
        timeout: Duration,
    ) -> Option<u32>;
    /// The same, with the reason for a failure.
    ///
    /// # Errors
    /// When the call was not sent.
    fn call(
        &self,
        cluster: &str,
        headers: &[(&str, &str)],
        body: &[u8],
        timeout: Duration,
    ) -> Result<u32, CallError> {
        self.upload(cluster, headers, body, timeout)
            .ok_or(CallError::Failed)
    }
}

/// Why a call was not sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallError {
    /// This Envoy has no such cluster.
    NoCluster,
    /// It failed at once, as it does for a cluster without hosts.
    Failed,
}

/// What Envoy knows of the current request once it is answered.
pub trait Exchange: Clock {
    /// Replaces the content of the buffer. It stays empty when there is no such text.
    fn text(&self, text: ExchangeText, buffer: &mut Vec<u8>);
    /// Zero when there is no such number.
    fn number(&self, number: ExchangeNumber) -> u64;
    /// As [`ExchangeText::Header`], for a name from the policy. By default there is no such header.
    fn response_header(&self, _name: &str, buffer: &mut Vec<u8>) {
        buffer.clear();
    }
    /// Reads all headers of the response as [`HttpStream::request_headers`] does, if that is cheaper than three single
    /// reads. By default the buffer stays empty.
    fn response_head(&self, buffer: &mut Vec<u8>) {
        buffer.clear();
    }
    /// As [`HttpStream::route_property`], for the route that Envoy chose in the end.
    fn final_route_property(&self, _path: &str, buffer: &mut Vec<u8>) {
        buffer.clear();
    }
    /// Replaces the content of the buffer by the first bytes of the part of the response's body that has just come. By
    /// default there are none.
    fn body_start(&self, _bytes: usize, buffer: &mut Vec<u8>) {
        buffer.clear();
    }
}

/// A text of an [`Exchange`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExchangeText {
    /// A header of the response.
    Header(&'static str),
    /// A trailer of the response.
    Trailer(&'static str),
    /// The cluster of the route that Envoy chose in the end.
    Cluster,
}

/// A number of an [`Exchange`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExchangeNumber {
    /// A bit for each of Envoy's response flags.
    ResponseFlags,
    /// How often the router has tried an upstream.
    Attempts,
}

/// The current request and its response.
pub trait HttpStream {
    /// Reads all request headers in the host's serialization into the buffer, replacing its content; it
    /// stays empty when they cannot be read. One call for all, because three single ones cost as much.
    fn request_headers(&self, buffer: &mut Vec<u8>);
    /// Replaces a request header.
    fn set_request_header(&self, name: &str, value: &[u8]);
    /// Removes a request header.
    fn remove_request_header(&self, name: &str);
    /// Stores the trace for the response header `x-ombre-trace`, which Envoy adds. The upstream does not get it.
    fn set_trace(&self, trace: &str);
    /// Stores a path for the `path_rewrite` of the request's route. By default it is dropped.
    fn set_upstream_path(&self, _path: &[u8]) {}
    /// As [`Client::address`](ombre_plan::targeting::Client::address). By default the client has none.
    fn client_address(&self, buffer: &mut Vec<u8>) {
        buffer.clear();
    }
    /// As [`Client::metadata`](ombre_plan::targeting::Client::metadata). By default the request has none.
    fn dynamic_metadata(&self, buffer: &mut Vec<u8>) {
        buffer.clear();
    }
    /// Replaces the content of the buffer by the cluster that the request's route leads to. By default there is none.
    fn route_cluster(&self, buffer: &mut Vec<u8>) {
        buffer.clear();
    }
    /// As [`Client::route_name`](ombre_plan::targeting::Client::route_name). By default the route has none.
    fn route_name(&self, buffer: &mut Vec<u8>) {
        buffer.clear();
    }
    /// Replaces the content of the buffer by an attribute of the request's route. `path` has a zero between its parts.
    /// By default there is none.
    fn route_property(&self, _path: &str, buffer: &mut Vec<u8>) {
        buffer.clear();
    }
    /// As [`Client::route_mark`](ombre_plan::targeting::Client::route_mark).
    fn route_mark(&self, buffer: &mut Vec<u8>) {
        self.route_property(crate::mark::OF_API, buffer);
    }
    /// Answers the request instead of the upstream.
    fn reply(&self, status: u32, headers: Vec<(&str, &str)>, body: &[u8]);
}

/// The head of the current response.
pub trait HttpResponse {
    /// As [`HttpStream::request_headers`]. By default there are none.
    fn response_headers(&self, buffer: &mut Vec<u8>) {
        buffer.clear();
    }
    /// Replaces a header.
    fn set_response_header(&self, name: &[u8], value: &[u8]);
    /// Adds a header beside those of the same name.
    fn add_response_header(&self, name: &[u8], value: &[u8]);
}

/// Envoy's counters and histograms.
pub trait Counters {
    /// Defines a counter and returns its id. Call it once for each name.
    fn define(&self, name: &str) -> Option<u32>;
    /// Adds one.
    fn increment(&self, id: u32);
    /// Defines a histogram and returns its id. Call it once for each name.
    fn define_histogram(&self, name: &str) -> Option<u32>;
    /// Adds a value to a histogram.
    fn record(&self, id: u32, value: u64);
    /// Sets a gauge, and returns what the old process of a hot restart has set it to. Envoy adds that while it runs.
    fn inherit_gauge(&self, _name: &str, _value: u64) -> Option<u64> {
        None
    }
}

/// The host's random number generator.
pub trait Entropy: Clock {
    /// Sixteen unpredictable bytes.
    fn entropy(&self) -> [u8; 16] {
        let mut bytes = [0; 16];
        if getrandom::fill(&mut bytes).is_err() {
            // The host may refuse random numbers. The time still differs between most requests.
            bytes = u128::from(self.now_us()).to_le_bytes();
        }
        bytes
    }
}

/// All of these traits.
pub trait EnvoyHost:
    SharedMemory + Queues + Timer + HttpCalls + HttpStream + Counters + Entropy + Clone
{
}

impl<T: SharedMemory + Queues + Timer + HttpCalls + HttpStream + Counters + Entropy + Clone>
    EnvoyHost for T
{
}
