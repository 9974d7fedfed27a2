//! The host traits for a wasm VM in Envoy. It uses the SDK's hostcalls where they return errors for what
//! can happen, but not the SDK's header map, which allocates per header and panics on text that is not
//! UTF-8.

mod callbacks;
mod header_buffer;

use std::cell::RefCell;
use std::time::{Duration, UNIX_EPOCH};

use proxy_wasm::hostcalls;
use proxy_wasm::types::{BufferType, MapType, MetricType, Status};

use super::{
    CallError, Clock, Counters, Entropy, Exchange, ExchangeNumber, ExchangeText, HttpCalls,
    HttpResponse, HttpStream, Queues, SharedMemory, Timer, Uploads,
};

/// Envoy prefixes this property: `%FILTER_STATE(wasm.ombre_trace:PLAIN)%` reads it.
const TRACE: &str = "ombre_trace";
const UPSTREAM_PATH: &str = "ombre_path";

/// The host of this VM.
#[derive(Clone, Copy, Debug)]
pub struct WasmHost;

#[expect(
    unsafe_code,
    reason = "the proxy-wasm ABI: called for every request, so without the SDK's wrappers and allocations"
)]
#[link(wasm_import_module = "env")]
unsafe extern "C" {
    fn proxy_get_header_map_pairs(map: u32, data: *mut *mut u8, size: *mut usize) -> u32;
    fn proxy_get_header_map_value(
        map: u32,
        name: *const u8,
        name_size: usize,
        data: *mut *mut u8,
        size: *mut usize,
    ) -> u32;
    fn proxy_get_buffer_bytes(
        kind: u32,
        start: usize,
        most: usize,
        data: *mut *mut u8,
        size: *mut usize,
    ) -> u32;
    fn proxy_get_property(
        path: *const u8,
        path_size: usize,
        data: *mut *mut u8,
        size: *mut usize,
    ) -> u32;
    fn proxy_replace_header_map_value(
        map: u32,
        name: *const u8,
        name_size: usize,
        value: *const u8,
        value_size: usize,
    ) -> u32;
    fn proxy_add_header_map_value(
        map: u32,
        name: *const u8,
        name_size: usize,
        value: *const u8,
        value_size: usize,
    ) -> u32;
}

type WriteHeader = unsafe extern "C" fn(u32, *const u8, usize, *const u8, usize) -> u32;

/// The status is ignored: the call fails only without a header map, and there is one during the callback.
#[inline(always)]
fn write_header(write: WriteHeader, map: MapType, name: &[u8], value: &[u8]) {
    #[expect(
        unsafe_code,
        reason = "an import of the ABI: it reads the two slices that it gets"
    )]
    // SAFETY: both are borrowed until it returns.
    let _ = unsafe {
        write(
            map as u32,
            name.as_ptr(),
            name.len(),
            value.as_ptr(),
            value.len(),
        )
    };
}

impl WasmHost {
    /// Removes a header of the current response.
    pub(crate) fn remove_response_header(self, name: &str) {
        let _ = hostcalls::remove_map_value(MapType::HttpResponseHeaders, name);
    }
}

impl SharedMemory for WasmHost {
    fn read(&self, key: &str) -> (Option<Vec<u8>>, Option<u32>) {
        hostcalls::get_shared_data(key).unwrap_or_default()
    }

    fn write(&self, key: &str, value: &[u8], expected: Option<u32>) -> bool {
        hostcalls::set_shared_data(key, Some(value), expected).is_ok()
    }
}

impl Queues for WasmHost {
    fn register(&self, name: &str) -> u32 {
        hostcalls::register_shared_queue(name).unwrap_or_default()
    }

    fn wake(&self, queue: u32) -> bool {
        hostcalls::enqueue_shared_queue(queue, Some(&[1])).is_ok()
    }

    fn drain(&self, queue: u32) {
        while let Ok(Some(_)) = hostcalls::dequeue_shared_queue(queue) {}
    }
}

impl Clock for WasmHost {
    fn now_us(&self) -> u64 {
        let now = hostcalls::get_current_time().ok();
        let since = now.and_then(|now| now.duration_since(UNIX_EPOCH).ok());
        since.unwrap_or_default().as_micros() as u64
    }
}

impl Timer for WasmHost {
    fn tick_every(&self, period: Duration) {
        // The host has no error for this call.
        let _ = hostcalls::set_tick_period(period);
    }
}

impl HttpCalls for WasmHost {
    fn send(
        &self,
        cluster: &str,
        headers: &[(&str, &str)],
        body: &str,
        timeout: Duration,
    ) -> Option<u32> {
        self.upload(cluster, headers, body.as_bytes(), timeout)
    }
}

impl Uploads for WasmHost {
    fn upload(
        &self,
        cluster: &str,
        headers: &[(&str, &str)],
        body: &[u8],
        timeout: Duration,
    ) -> Option<u32> {
        self.call(cluster, headers, body, timeout).ok()
    }

    fn call(
        &self,
        cluster: &str,
        headers: &[(&str, &str)],
        body: &[u8],
        timeout: Duration,
    ) -> Result<u32, CallError> {
        match hostcalls::dispatch_http_call(cluster, headers.to_vec(), Some(body), vec![], timeout)
        {
            Ok(token) => Ok(token),
            Err(Status::BadArgument) => Err(CallError::NoCluster),
            Err(_) => Err(CallError::Failed),
        }
    }
}

impl Exchange for WasmHost {
    fn text(&self, text: ExchangeText, buffer: &mut Vec<u8>) {
        match text {
            ExchangeText::Header(name) => self.response_header(name, buffer),
            ExchangeText::Trailer(name) => read_header(MapType::HttpResponseTrailers, name, buffer),
            ExchangeText::Cluster => read_property("xds\0cluster_name", buffer),
        }
    }

    fn response_header(&self, name: &str, buffer: &mut Vec<u8>) {
        read_header(MapType::HttpResponseHeaders, name, buffer);
    }

    fn response_head(&self, buffer: &mut Vec<u8>) {
        self.response_headers(buffer);
    }

    fn final_route_property(&self, path: &str, buffer: &mut Vec<u8>) {
        read_property(path, buffer);
    }

    fn body_start(&self, bytes: usize, buffer: &mut Vec<u8>) {
        header_buffer::fill(buffer, |data, size| {
            #[expect(unsafe_code, reason = "an import of the ABI")]
            // SAFETY: both addresses are valid for writes during the call.
            let status = unsafe {
                proxy_get_buffer_bytes(BufferType::HttpResponseBody as u32, 0, bytes, data, size)
            };
            status == 0
        });
    }

    fn number(&self, number: ExchangeNumber) -> u64 {
        let path = match number {
            ExchangeNumber::ResponseFlags => "response\0flags",
            ExchangeNumber::Attempts => "upstream\0request_attempt_count",
        };
        thread_local!(static BYTES: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) });
        BYTES.with_borrow_mut(|bytes| {
            read_property(path, bytes);
            bytes.as_slice().try_into().map_or(0, u64::from_le_bytes)
        })
    }
}

fn read_header(map: MapType, name: &str, buffer: &mut Vec<u8>) {
    header_buffer::fill(buffer, |data, size| {
        #[expect(unsafe_code, reason = "an import of the ABI")]
        // SAFETY: the name is borrowed, and both addresses are valid for writes, during the call.
        let status = unsafe {
            proxy_get_header_map_value(map as u32, name.as_ptr(), name.len(), data, size)
        };
        status == 0
    });
}

/// `path` has a zero between its parts. The SDK's wrapper allocates twice, and panics on some statuses.
fn read_property(path: &str, buffer: &mut Vec<u8>) {
    header_buffer::fill(buffer, |data, size| {
        #[expect(unsafe_code, reason = "an import of the ABI")]
        // SAFETY: the path is borrowed, and both addresses are valid for writes, during the call.
        let status = unsafe { proxy_get_property(path.as_ptr(), path.len(), data, size) };
        status == 0
    });
}

fn read_headers(map: MapType, buffer: &mut Vec<u8>) {
    header_buffer::fill(buffer, |data, size| {
        #[expect(
            unsafe_code,
            reason = "an import of the ABI: it writes to the two addresses that it gets"
        )]
        // SAFETY: both addresses are valid for writes during the call.
        let status = unsafe { proxy_get_header_map_pairs(map as u32, data, size) };
        status == 0
    });
}

impl HttpStream for WasmHost {
    fn request_headers(&self, buffer: &mut Vec<u8>) {
        read_headers(MapType::HttpRequestHeaders, buffer);
    }

    fn set_request_header(&self, name: &str, value: &[u8]) {
        let map = MapType::HttpRequestHeaders;
        write_header(proxy_replace_header_map_value, map, name.as_bytes(), value);
    }

    fn remove_request_header(&self, name: &str) {
        let _ = hostcalls::remove_map_value(MapType::HttpRequestHeaders, name);
    }

    fn set_upstream_path(&self, path: &[u8]) {
        let _ = hostcalls::set_property(vec![UPSTREAM_PATH], Some(path));
    }

    fn set_trace(&self, trace: &str) {
        let _ = hostcalls::set_property(vec![TRACE], Some(trace.as_bytes()));
    }

    fn client_address(&self, buffer: &mut Vec<u8>) {
        read_property("source\0address", buffer);
    }

    /// All of it: Envoy serializes a part of it without the types of its values.
    fn dynamic_metadata(&self, buffer: &mut Vec<u8>) {
        read_property("metadata", buffer);
    }

    fn route_cluster(&self, buffer: &mut Vec<u8>) {
        self.text(ExchangeText::Cluster, buffer);
    }

    fn route_name(&self, buffer: &mut Vec<u8>) {
        read_property("xds\0route_name", buffer);
    }

    fn route_property(&self, path: &str, buffer: &mut Vec<u8>) {
        read_property(path, buffer);
    }

    fn reply(&self, status: u32, headers: Vec<(&str, &str)>, body: &[u8]) {
        let _ = hostcalls::send_http_response(status, headers, Some(body));
    }
}

impl HttpResponse for WasmHost {
    fn response_headers(&self, buffer: &mut Vec<u8>) {
        read_headers(MapType::HttpResponseHeaders, buffer);
    }

    fn set_response_header(&self, name: &[u8], value: &[u8]) {
        let map = MapType::HttpResponseHeaders;
        write_header(proxy_replace_header_map_value, map, name, value);
    }

    fn add_response_header(&self, name: &[u8], value: &[u8]) {
        let map = MapType::HttpResponseHeaders;
        write_header(proxy_add_header_map_value, map, name, value);
    }
}

impl Counters for WasmHost {
    fn define(&self, name: &str) -> Option<u32> {
        hostcalls::define_metric(MetricType::Counter, name).ok()
    }

    fn increment(&self, id: u32) {
        // It fails only for an unknown id, and then a count is lost, nothing else.
        let _ = hostcalls::increment_metric(id, 1);
    }

    fn define_histogram(&self, name: &str) -> Option<u32> {
        hostcalls::define_metric(MetricType::Histogram, name).ok()
    }

    fn record(&self, id: u32, value: u64) {
        let _ = hostcalls::record_metric(id, value);
    }

    fn inherit_gauge(&self, name: &str, value: u64) -> Option<u64> {
        let id = hostcalls::define_metric(MetricType::Gauge, name).ok()?;
        hostcalls::record_metric(id, value).ok()?;
        let sum = hostcalls::get_metric(id).ok()?;
        (sum != value).then(|| sum.wrapping_sub(value))
    }
}

impl Entropy for WasmHost {}

/// The context of a request.
#[derive(Debug)]
pub(crate) struct RequestContext(pub(crate) u32);

impl crate::outcomes::StreamCloser for RequestContext {
    /// It leaves this context in effect.
    fn close(self: Box<Self>) {
        if hostcalls::set_effective_context(self.0).is_ok() {
            let _ = hostcalls::reset_http_response();
        }
    }
}
