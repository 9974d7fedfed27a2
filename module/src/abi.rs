//! Envoy's ABI for dynamic modules, and all unsafe code of this crate: the callbacks as host traits, and the hooks.
//! It links only to what Envoy 1.38 has (`module/imports.txt`), and looks up later and deprecated callbacks at run time.
//!
//! It relies on this contract. Envoy's buffers are valid until the hook returns or a header changes. Envoy copies the
//! module's buffers during a callback. A hook gets the pointer that its `_new` hook returned, and none comes after
//! `_destroy`. The hooks of the bootstrap extension that do something run on the main thread.

#![expect(unsafe_code, reason = "the C ABI of Envoy")]

mod closer;
mod hooks;
mod logger;

use std::cell::RefCell;
use std::ffi::{CStr, c_char, c_void};
use std::marker::PhantomData;
use std::time::Duration;
use std::{mem, ptr, slice};

use ombre_filter::host::{
    CallError, Clock, Counters, Entropy, Exchange, ExchangeNumber, ExchangeText, HttpCalls,
    HttpResponse, HttpStream, Timer, Uploads,
};
use ombre_filter::outcomes::StreamCloser;
use ombre_plan::claims;
use ombre_plan::headers::HeaderMap;

use crate::host::{BootstrapHost, RequestHost, unix_us};

const SUCCESS: u32 = 0;
const CLUSTER_NOT_FOUND: u32 = 2;
const REQUEST_HEADERS: u32 = 0;
const RESPONSE_HEADERS: u32 = 2;
const RESPONSE_TRAILERS: u32 = 3;
/// The part of the response's body that has just come.
const RECEIVED_BODY: u32 = 2;
/// The attributes `response.flags` and `upstream.request_attempt_count`.
const RESPONSE_FLAGS: u32 = 17;
const ATTEMPTS: u32 = 53;
/// The attribute `source.address`.
const SOURCE_ADDRESS: u32 = 24;
/// The attribute `xds.route_name`.
const ROUTE_NAME: u32 = 61;
/// The metadata of the request's route.
const ROUTE_METADATA: u32 = 1;
/// The filter state that has the metadata of `jwt_authn` as JSON. Modules cannot read nested metadata themselves.
const CLAIMS: &str = "ombre.claims";
/// Far more than Envoy lets a request have.
const MOST_HEADERS: usize = 1 << 20;
/// The name that Envoy gives the trace of the wasm filter, so that both work with the same routes.
const TRACE: &str = "wasm.ombre_trace";
const UPSTREAM_PATH: &str = "wasm.ombre_path";
const NO_LABELS: Opaque = ptr::null_mut();

type Opaque = *mut c_void;
type Header<'a> = [Buffer<'a>; 2];
type Define = unsafe extern "C" fn(Opaque, Buffer<'_>, Opaque, usize, &mut usize) -> u32;
type Record = unsafe extern "C" fn(Opaque, usize, Opaque, usize, u64) -> u32;

/// INVARIANT: null, or so many bytes that are valid for `'a`.
#[derive(Clone, Copy, Default)]
#[repr(C)]
struct Buffer<'a>(*const u8, usize, PhantomData<&'a [u8]>);

/// An object of Envoy. INVARIANT: it outlives this, is of the kind `K`, and takes these callbacks, which are for a
/// counter and for a histogram. Every callback below is sound by that and by the contract above.
struct Host<K> {
    envoy: Opaque,
    define: [Option<Define>; 2],
    record: [Option<Record>; 2],
    kind: K,
}

struct Request;
struct MainThread {
    timer: Opaque,
    /// Whether Envoy has the [`LATER`] callbacks.
    is_later: bool,
}

/// Declares callbacks without the prefix of their names.
macro_rules! callbacks {
    ($($name:ident($($argument:ty),*) $(-> $result:ty)?;)*) => {
        unsafe extern "C" {$(
            #[link_name = concat!("envoy_dynamic_module_callback_", stringify!($name))]
            fn $name($(_: $argument),*) $(-> $result)?;
        )*}
    };
}

callbacks! {
    get_concurrency() -> u32;
    http_get_headers_size(Opaque, u32) -> usize;
    http_get_headers(Opaque, u32, *mut Header<'_>) -> bool;
    http_get_header(Opaque, u32, Buffer<'_>, &mut Buffer<'_>, usize, Option<&mut usize>) -> bool;
    http_get_body_size(Opaque, u32) -> usize;
    http_get_body_chunks_size(Opaque, u32) -> usize;
    http_get_body_chunks(Opaque, u32, *mut Buffer<'_>) -> bool;
    http_get_cluster_name(Opaque, &mut Buffer<'_>) -> bool;
    http_filter_get_attribute_int(Opaque, u32, &mut u64) -> bool;
    http_filter_get_attribute_string(Opaque, u32, &mut Buffer<'_>) -> bool;
    http_get_filter_state_bytes(Opaque, Buffer<'_>, &mut Buffer<'_>) -> bool;
    http_get_metadata_string(Opaque, u32, Buffer<'_>, Buffer<'_>, &mut Buffer<'_>) -> bool;
    http_set_header(Opaque, u32, Buffer<'_>, Buffer<'_>) -> bool;
    http_add_header(Opaque, u32, Buffer<'_>, Buffer<'_>) -> bool;
    http_set_filter_state_bytes(Opaque, Buffer<'_>, Buffer<'_>) -> bool;
    http_send_response(Opaque, u32, *const Header<'_>, usize, Buffer<'_>, Buffer<'_>);
    http_clear_route_cache(Opaque);
    http_clear_route_cluster_cache(Opaque);
    http_filter_increment_counter(Opaque, usize, Opaque, usize, u64) -> u32;
    http_filter_config_define_counter(Opaque, Buffer<'_>, Opaque, usize, &mut usize) -> u32;
    http_filter_config_define_histogram(Opaque, Buffer<'_>, Opaque, usize, &mut usize) -> u32;
    bootstrap_extension_config_define_counter(Opaque, Buffer<'_>, Opaque, usize, &mut usize) -> u32;
    bootstrap_extension_config_define_histogram(Opaque, Buffer<'_>, Opaque, usize, &mut usize) -> u32;
    bootstrap_extension_config_increment_counter(Opaque, usize, Opaque, usize, u64) -> u32;
    bootstrap_extension_config_record_histogram_value(Opaque, usize, Opaque, usize, u64) -> u32;
    bootstrap_extension_config_signal_init_complete(Opaque);
    bootstrap_extension_http_callout(Opaque, &mut u64, Buffer<'_>, *const Header<'_>, usize, Buffer<'_>, u64) -> u32;
    bootstrap_extension_timer_new(Opaque) -> Opaque;
    bootstrap_extension_timer_enable(Opaque, u64);
    bootstrap_extension_timer_delete(Opaque);
}

/// Envoy 1.38 lacks these, and so does not count the documents that come over xDS.
const LATER: [&CStr; 2] = [
    c"envoy_dynamic_module_callback_http_filter_config_increment_counter",
    c"envoy_dynamic_module_callback_http_filter_config_record_histogram_value",
];

unsafe extern "C" {
    fn dlsym(library: Opaque, name: *const c_char) -> Opaque;
}

/// A callback that not every Envoy has.
///
/// # Safety
/// `F` is the type of a pointer to that function.
unsafe fn optional<F>(name: &CStr) -> Option<F> {
    // SAFETY: null searches Envoy itself.
    let found = unsafe { dlsym(ptr::null_mut(), name.as_ptr()) };
    (!found.is_null()).then(|| unsafe { mem::transmute_copy(&found) })
}

fn later() -> [Option<Record>; 2] {
    // SAFETY: both have the type `Record`.
    LATER.map(|name| unsafe { optional(name) })
}

/// # Safety
/// `start` is null, or so many items there are valid for `'a`.
unsafe fn items<'a, T>(start: *const T, count: usize) -> &'a [T] {
    match start.is_null() {
        true => &[],
        false => unsafe { slice::from_raw_parts(start, count) },
    }
}

fn bytes(Buffer(start, length, _): Buffer<'_>) -> &[u8] {
    // SAFETY: the invariant of `Buffer`.
    unsafe { items(start, length) }
}

/// No bytes become null, which removes a header in every Envoy. What an empty value does differs between them.
fn lend(bytes: &(impl AsRef<[u8]> + ?Sized)) -> Buffer<'_> {
    match bytes.as_ref() {
        [] => Buffer::default(),
        bytes => Buffer(bytes.as_ptr(), bytes.len(), PhantomData),
    }
}

fn lend_headers<'a>(headers: &[(&'a str, &'a str)]) -> Vec<Header<'a>> {
    let lent = headers.iter().map(|it| [lend(it.0), lend(it.1)]);
    lent.collect()
}

impl<K> Host<K> {
    fn define_by(&self, callback: Option<Define>, name: &str) -> Option<u32> {
        let mut id = 0;
        let result = unsafe { callback?(self.envoy, lend(name), NO_LABELS, 0, &mut id) };
        id.try_into().ok().filter(|_| result == SUCCESS)
    }

    fn record_by(&self, callback: Option<Record>, id: u32, value: u64) {
        if let Some(callback) = callback {
            unsafe { callback(self.envoy, id as usize, NO_LABELS, 0, value) };
        }
    }
}

impl<K> Counters for Host<K> {
    fn define(&self, name: &str) -> Option<u32> {
        self.define_by(self.define[0], name)
    }

    fn increment(&self, id: u32) {
        self.record_by(self.record[0], id, 1);
    }

    fn define_histogram(&self, name: &str) -> Option<u32> {
        self.define_by(self.define[1], name)
    }

    fn record(&self, id: u32, value: u64) {
        self.record_by(self.record[1], id, value);
    }
}

impl<K> Clock for Host<K> {
    fn now_us(&self) -> u64 {
        unix_us()
    }
}

impl<K> Entropy for Host<K> {}

impl HttpStream for Host<Request> {
    /// Copies them, because the filter still reads a header after it has replaced it.
    fn request_headers(&self, buffer: &mut Vec<u8>) {
        self.read_headers(REQUEST_HEADERS, buffer);
    }

    fn set_request_header(&self, name: &str, value: &[u8]) {
        #[cfg(any(test, feature = "panic-on-color"))]
        assert!(value != b"panic", "a test asked for it");
        unsafe { http_set_header(self.envoy, REQUEST_HEADERS, lend(name), lend(value)) };
    }

    fn remove_request_header(&self, name: &str) {
        self.set_request_header(name, b"");
    }

    fn set_upstream_path(&self, path: &[u8]) {
        unsafe { http_set_filter_state_bytes(self.envoy, lend(UPSTREAM_PATH), lend(path)) };
    }

    fn set_trace(&self, trace: &str) {
        unsafe { http_set_filter_state_bytes(self.envoy, lend(TRACE), lend(trace)) };
    }

    fn client_address(&self, buffer: &mut Vec<u8>) {
        let mut found = Buffer::default();
        unsafe { http_filter_get_attribute_string(self.envoy, SOURCE_ADDRESS, &mut found) };
        bytes(found).clone_into(buffer);
    }

    fn dynamic_metadata(&self, buffer: &mut Vec<u8>) {
        let mut found = Buffer::default();
        unsafe { http_get_filter_state_bytes(self.envoy, lend(CLAIMS), &mut found) };
        let namespace = serde_json::from_slice(bytes(found));
        *buffer = namespace.map_or_else(|_| Vec::new(), |it| claims::from_json(&it));
    }

    fn route_cluster(&self, buffer: &mut Vec<u8>) {
        self.text(ExchangeText::Cluster, buffer);
    }

    fn route_name(&self, buffer: &mut Vec<u8>) {
        let mut found = Buffer::default();
        unsafe { http_filter_get_attribute_string(self.envoy, ROUTE_NAME, &mut found) };
        bytes(found).clone_into(buffer);
    }

    fn route_mark(&self, buffer: &mut Vec<u8>) {
        let (namespace, key, mut found) = (lend("ombre"), lend("api"), Buffer::default());
        unsafe { http_get_metadata_string(self.envoy, ROUTE_METADATA, namespace, key, &mut found) };
        bytes(found).clone_into(buffer);
    }

    fn reply(&self, status: u32, headers: Vec<(&str, &str)>, body: &[u8]) {
        let (all, body, details) = (lend_headers(&headers), lend(body), lend("ombre"));
        unsafe { http_send_response(self.envoy, status, all.as_ptr(), all.len(), body, details) };
    }
}

impl HttpResponse for Host<Request> {
    fn response_headers(&self, buffer: &mut Vec<u8>) {
        self.read_headers(RESPONSE_HEADERS, buffer);
    }

    fn set_response_header(&self, name: &[u8], value: &[u8]) {
        unsafe { http_set_header(self.envoy, RESPONSE_HEADERS, lend(name), lend(value)) };
    }

    fn add_response_header(&self, name: &[u8], value: &[u8]) {
        unsafe { http_add_header(self.envoy, RESPONSE_HEADERS, lend(name), lend(value)) };
    }
}

impl RequestHost for Host<Request> {
    fn clear_route_cache(&self) {
        unsafe { http_clear_route_cache(self.envoy) };
    }

    fn clear_route_cluster_cache(&self) {
        unsafe { http_clear_route_cluster_cache(self.envoy) };
    }

    fn closer(&self) -> Option<Box<dyn StreamCloser>> {
        Some(Box::new(unsafe { closer::Scheduler::new(self.envoy) }?))
    }

    fn id(&self) -> u64 {
        self.envoy.addr() as u64
    }
}

impl Host<Request> {
    fn read_headers(&self, map: u32, buffer: &mut Vec<u8>) {
        thread_local!(static TABLE: RefCell<Vec<Header<'static>>> = const { RefCell::new(Vec::new()) });
        buffer.clear();
        let count = unsafe { http_get_headers_size(self.envoy, map) };
        if !(1..=MOST_HEADERS).contains(&count) {
            return;
        }
        TABLE.with_borrow_mut(|table| {
            table.clear();
            table.resize(count, Header::default());
            // SAFETY: the table has room for all headers. Its entries are read only here, before any header changes.
            if unsafe { http_get_headers(self.envoy, map, table.as_mut_ptr()) } {
                HeaderMap::encode_into(table.iter().map(|it| it.map(bytes).into()), buffer);
            }
        });
    }

    fn received_bytes(&self) -> usize {
        unsafe { http_get_body_size(self.envoy, RECEIVED_BODY) }
    }

    const fn of_request(envoy: Opaque) -> Self {
        Self {
            envoy,
            define: [None; 2],
            record: [Some(http_filter_increment_counter), None],
            kind: Request,
        }
    }
}

impl Exchange for Host<Request> {
    fn text(&self, text: ExchangeText, buffer: &mut Vec<u8>) {
        let mut found = Buffer::default();
        let mut field = |map, name| unsafe {
            http_get_header(self.envoy, map, lend(name), &mut found, 0, None)
        };
        let is_found = match text {
            ExchangeText::Header(name) => field(RESPONSE_HEADERS, name),
            ExchangeText::Trailer(name) => field(RESPONSE_TRAILERS, name),
            ExchangeText::Cluster => unsafe { http_get_cluster_name(self.envoy, &mut found) },
        };
        buffer.clear();
        if is_found {
            buffer.extend_from_slice(bytes(found));
        }
    }

    fn response_header(&self, name: &str, buffer: &mut Vec<u8>) {
        let mut found = Buffer::default();
        unsafe {
            http_get_header(
                self.envoy,
                RESPONSE_HEADERS,
                lend(name),
                &mut found,
                0,
                None,
            )
        };
        bytes(found).clone_into(buffer);
    }

    fn body_start(&self, most: usize, buffer: &mut Vec<u8>) {
        buffer.clear();
        let count = unsafe { http_get_body_chunks_size(self.envoy, RECEIVED_BODY) };
        let mut chunks = vec![Buffer::default(); count];
        // SAFETY: there is room for all chunks.
        if unsafe { http_get_body_chunks(self.envoy, RECEIVED_BODY, chunks.as_mut_ptr()) } {
            buffer.extend(chunks.into_iter().flat_map(bytes).take(most));
        }
    }

    fn number(&self, number: ExchangeNumber) -> u64 {
        let attribute = match number {
            ExchangeNumber::ResponseFlags => RESPONSE_FLAGS,
            ExchangeNumber::Attempts => ATTEMPTS,
        };
        let mut value = 0;
        unsafe { http_filter_get_attribute_int(self.envoy, attribute, &mut value) };
        value
    }
}

impl HttpCalls for Host<MainThread> {
    fn send(&self, to: &str, headers: &[(&str, &str)], body: &str, wait: Duration) -> Option<u32> {
        self.upload(to, headers, body.as_bytes(), wait)
    }
}

impl Uploads for Host<MainThread> {
    fn upload(
        &self,
        to: &str,
        headers: &[(&str, &str)],
        body: &[u8],
        wait: Duration,
    ) -> Option<u32> {
        self.call(to, headers, body, wait).ok()
    }

    fn call(
        &self,
        to: &str,
        headers: &[(&str, &str)],
        body: &[u8],
        wait: Duration,
    ) -> Result<u32, CallError> {
        let (to, all, body, mut id) = (lend(to), lend_headers(headers), lend(body), 0);
        let (call, ms) = (bootstrap_extension_http_callout, wait.as_millis() as u64);
        let result = unsafe { call(self.envoy, &mut id, to, all.as_ptr(), all.len(), body, ms) };
        // Envoy counts its calls, and few are open at once: the lower half of the number tells them apart.
        match result {
            SUCCESS => Ok(id as u32),
            CLUSTER_NOT_FOUND => Err(CallError::NoCluster),
            _ => Err(CallError::Failed),
        }
    }
}

impl Timer for Host<MainThread> {
    fn tick_every(&self, period: Duration) {
        unsafe { bootstrap_extension_timer_enable(self.kind.timer, period.as_millis() as u64) };
    }
}

impl BootstrapHost for Host<MainThread> {
    fn concurrency(&self) -> usize {
        unsafe { get_concurrency() as usize }
    }

    /// Envoy 1.38 has neither attribute, and logs an error when asked for one. It is known by the callbacks that it lacks.
    fn tells_endings(&self) -> bool {
        self.kind.is_later
    }

    fn start_serving(&self) {
        unsafe { bootstrap_extension_config_signal_init_complete(self.envoy) };
    }
}

impl Drop for MainThread {
    fn drop(&mut self) {
        // SAFETY: this is the only owner of the timer.
        unsafe { bootstrap_extension_timer_delete(self.timer) };
    }
}
