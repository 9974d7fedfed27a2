//! The other side of the ABI, for tests and for the fuzzer. It declares the hooks by itself, as Envoy does, and frees
//! every buffer as early as Envoy may, so that a sanitizer sees a late read.

#![expect(unsafe_code, reason = "the C ABI of Envoy")]

use std::cell::{Cell, RefCell};
use std::ffi::{c_char, c_void};
use std::{ptr, slice};

/// Names and values. Empty ones reach the module as null.
pub(super) type Headers = Vec<[Vec<u8>; 2]>;
type Opaque = *mut c_void;
const NULL: Opaque = ptr::null_mut();

/// How Envoy answers, and what the module did.
#[derive(Debug, Default)]
pub(super) struct FakeEnvoy {
    /// Every callback that can fail does.
    pub(super) refuses: bool,
    /// The request claims so many headers more than it has.
    pub(super) missing_headers: usize,
    /// The length that comes with a null pointer.
    pub(super) null_length: usize,
    pub(super) headers: Headers,
    pub(super) reply: Option<u32>,
    pub(super) is_route_cleared: bool,
    pub(super) is_cluster_cleared: bool,
    /// The id of a call is its position.
    pub(super) calls: Vec<Headers>,
    pub(super) counters: Vec<(Vec<u8>, u64)>,
    pub(super) log: String,
    /// The module's pointer for the poller.
    poller: Opaque,
}

/// A configuration of the HTTP filter.
pub(super) struct Filter(Opaque);
/// The bootstrap extension.
pub(super) struct Extension(Opaque);

#[derive(Clone, Copy)]
#[repr(C)]
struct Bytes(*const u8, usize);

thread_local! {
    static ENVOY: RefCell<FakeEnvoy> = RefCell::default();
    /// True in the hooks of a request, but not in their callbacks.
    pub(super) static IS_MODULE_DECIDING: Cell<bool> = const { Cell::new(false) };
}

fn with_deciding<T>(is_deciding: bool, call: impl FnOnce() -> T) -> T {
    let before = IS_MODULE_DECIDING.replace(is_deciding);
    let result = call();
    IS_MODULE_DECIDING.set(before);
    result
}

pub(super) fn envoy<T>(call: impl FnOnce(&mut FakeEnvoy) -> T) -> T {
    ENVOY.with_borrow_mut(call)
}

macro_rules! import {
    ($($name:ident($($argument:ty),*) $(-> $result:ty)?;)*) => {
        unsafe extern "C" {$(
            #[link_name = concat!("envoy_dynamic_module_on_", stringify!($name))]
            fn $name($(_: $argument),*) $(-> $result)?;
        )*}
    };
}

import! {
    program_init() -> *const c_char;
    http_filter_config_new(Opaque, Bytes, Bytes) -> Opaque;
    http_filter_config_destroy(Opaque);
    http_filter_new(Opaque, Opaque) -> Opaque;
    http_filter_request_headers(Opaque, Opaque, bool) -> u32;
    http_filter_response_headers(Opaque, Opaque, bool) -> u32;
    http_filter_response_trailers(Opaque, Opaque) -> u32;
    http_filter_stream_complete(Opaque, Opaque);
    bootstrap_extension_config_new(Opaque, Bytes, Bytes) -> Opaque;
    bootstrap_extension_config_destroy(Opaque);
    bootstrap_extension_new(Opaque, Opaque) -> Opaque;
    bootstrap_extension_timer_fired(Opaque, Opaque, Opaque);
    bootstrap_extension_http_callout_done(Opaque, Opaque, u64, u32, *const [Bytes; 2], usize, *const Bytes, usize);
    bootstrap_extension_shutdown(Opaque, Opaque, extern "C" fn(&mut bool), &mut bool);
}

/// Loads the module into a new Envoy.
pub(super) fn start() {
    ENVOY.take();
    assert!(!unsafe { program_init() }.is_null());
}

impl Filter {
    pub(super) fn new(config: &[u8]) -> Option<Self> {
        let config = Vec::from(config);
        let filter = unsafe { http_filter_config_new(NULL, lend(b"", 0), lend(&config, 9)) };
        (!filter.is_null()).then(|| Self(filter))
    }

    pub(super) fn request(&self, headers: Headers) {
        envoy(|it| (it.headers, it.reply) = (headers, None));
        envoy(|it| (it.is_route_cleared, it.is_cluster_cleared) = (false, false));
        let status = with_deciding(true, || unsafe {
            http_filter_request_headers(NULL, http_filter_new(self.0, NULL), true)
        });
        let is_answered = envoy(|it| it.reply.is_some());
        assert_eq!(status, u32::from(is_answered), "it goes on, or is answered");
        assert_eq!(
            unsafe { http_filter_response_headers(NULL, self.0, false) },
            0
        );
        assert_eq!(unsafe { http_filter_response_trailers(NULL, self.0) }, 0);
        unsafe { http_filter_stream_complete(NULL, self.0) };
    }
}

impl Drop for Filter {
    fn drop(&mut self) {
        unsafe { http_filter_config_destroy(self.0) };
    }
}

impl Extension {
    pub(super) fn new(config: &[u8]) -> Option<Self> {
        let config = Vec::from(config);
        let poller =
            unsafe { bootstrap_extension_config_new(NULL, lend(b"", 0), lend(&config, 9)) };
        (!poller.is_null()).then(|| Self(poller))
    }

    pub(super) fn tick(&self) {
        envoy(|it| it.poller = self.0);
        unsafe { bootstrap_extension_timer_fired(NULL, self.0, NULL) };
    }

    /// Answers the newest call whose path ends with `kind`. Without a status the call is reset.
    pub(super) fn answer(&self, kind: &str, status: &[u8], body: &[u8]) {
        envoy(|it| it.poller = self.0);
        let is_meant = |call: &Headers| value(call, ":path").ends_with(kind);
        let id = envoy(|it| it.calls.iter().rposition(is_meant)).unwrap_or(usize::MAX);
        respond(self.0, id as u64, status, body);
    }

    pub(super) fn shut_down(&self) {
        extern "C" fn done(is_done: &mut bool) {
            *is_done = true;
        }
        let mut is_done = false;
        let extension = unsafe { bootstrap_extension_new(self.0, NULL) };
        unsafe { bootstrap_extension_shutdown(NULL, extension, done, &mut is_done) };
        assert!(is_done);
    }
}

impl Drop for Extension {
    fn drop(&mut self) {
        unsafe { bootstrap_extension_config_destroy(self.0) };
    }
}

/// The first value of a header; empty without one.
pub(super) fn value(headers: &Headers, name: &str) -> String {
    let found = headers.iter().find(|[known, _]| known == name.as_bytes());
    found
        .map(|[_, value]| String::from_utf8_lossy(value).into())
        .unwrap_or_default()
}

fn respond(poller: Opaque, id: u64, status: &[u8], body: &[u8]) {
    let (done, odd) = (
        bootstrap_extension_http_callout_done,
        envoy(|it| it.null_length),
    );
    if status.is_empty() {
        return unsafe { done(NULL, poller, id, 1, ptr::null(), odd, ptr::null(), odd) };
    }
    let headers = [[lend(b"", odd); 2], [lend(b":status", 0), lend(status, 0)]];
    let owned: Vec<Vec<u8>> = body.chunks(300).map(Vec::from).chain([vec![]]).collect();
    let chunks: Vec<Bytes> = owned.iter().map(|chunk| lend(chunk, odd)).collect();
    unsafe {
        done(
            NULL,
            poller,
            id,
            0,
            headers.as_ptr(),
            2,
            chunks.as_ptr(),
            chunks.len(),
        )
    };
}

fn lend(bytes: &[u8], null_length: usize) -> Bytes {
    match bytes {
        [] => Bytes(ptr::null(), null_length),
        _ => Bytes(bytes.as_ptr(), bytes.len()),
    }
}

fn copy(Bytes(start, length): Bytes) -> Vec<u8> {
    assert_eq!(
        start.is_null(),
        length == 0,
        "Envoys differ in what an empty value means"
    );
    (0..length).map(|at| unsafe { *start.add(at) }).collect()
}

fn copy_headers(start: *const [Bytes; 2], count: usize) -> Headers {
    let headers = unsafe { slice::from_raw_parts(start, count) };
    headers.iter().map(|header| header.map(copy)).collect()
}

/// Exports a function under one or more names of callbacks.
macro_rules! export {
    ($($($name:ident)|+: fn $arguments:tt -> $result:ty $body:block)*) => {$($(
        #[unsafe(export_name = concat!("envoy_dynamic_module_callback_", stringify!($name)))]
        extern "C" fn $name $arguments -> $result {
            with_deciding(false, || $body)
        }
    )+)*};
}

export! {
    log: fn(level: u32, message: Bytes) -> () {
        let line = format!("{level} {}\n", String::from_utf8_lossy(&copy(message)));
        // The module's panic hook also gets the failed assertions of tests.
        if line.contains("panicked") && !line.contains("a test asked") {
            eprint!("{line}");
        }
        envoy(|it| it.log.push_str(&line));
    }

    get_concurrency: fn() -> u32 { 4 }

    http_get_headers_size: fn(_: Opaque, _: u32) -> usize {
        envoy(|it| it.headers.len().saturating_add(it.missing_headers))
    }

    http_get_headers: fn(_: Opaque, _: u32, table: *mut [Bytes; 2]) -> bool {
        envoy(|it| {
            for (at, header) in it.headers.iter().enumerate() {
                unsafe { table.add(at).write(header.each_ref().map(|part| lend(part, it.null_length))) };
            }
            !it.refuses
        })
    }

    http_get_header: fn(_: Opaque, _: u32, name: Bytes, value: &mut Bytes, _: usize, _: Opaque) -> bool {
        *value = lend(if copy(name) == b":status" { b"200" } else { b"" }, envoy(|it| it.null_length));
        envoy(|it| !it.refuses)
    }

    http_get_body_size | http_get_body_chunks_size: fn(_: Opaque, _: u32) -> usize { 0 }

    http_get_body_chunks: fn(_: Opaque, _: u32, _: *mut Bytes) -> bool { false }

    http_get_cluster_name: fn(_: Opaque, name: &mut Bytes) -> bool {
        envoy(|it| {
            let cluster = it.headers.iter().find(|[name, _]| name == b"x-ombre-cluster");
            cluster.map(|[_, cluster]| *name = lend(cluster, it.null_length)).is_some()
        })
    }

    http_filter_get_attribute_int: fn(_: Opaque, attribute: u32, value: &mut u64) -> bool {
        // One attempt, and no response flag.
        *value = u64::from(attribute == 53);
        true
    }

    http_filter_get_attribute_string: fn(_: Opaque, _: u32, _: &mut Bytes) -> bool { false }

    http_get_filter_state_bytes: fn(_: Opaque, _: Bytes, _: &mut Bytes) -> bool { false }

    http_get_metadata_string: fn(_: Opaque, _: u32, _: Bytes, _: Bytes, _: &mut Bytes) -> bool { false }

    http_set_header: fn(_: Opaque, _: u32, name: Bytes, value: Bytes) -> bool {
        let [name, value] = [name, value].map(copy);
        envoy(|it| {
            // All headers move.
            it.headers = it.headers.iter().filter(|[known, _]| *known != name).cloned().collect();
            it.headers.extend((!value.is_empty()).then_some([name, value]));
            true
        })
    }

    http_add_header: fn(_: Opaque, _: u32, name: Bytes, value: Bytes) -> bool {
        envoy(|it| it.headers.push([name, value].map(copy)));
        true
    }

    http_set_filter_state_bytes: fn(_: Opaque, name: Bytes, value: Bytes) -> bool { copy(name) != copy(value) }

    http_send_response: fn(_: Opaque, status: u32, headers: *const [Bytes; 2], count: usize, body: Bytes, _: Bytes) -> () {
        assert!(copy(body).starts_with(b"{"));
        envoy(|it| (it.reply, it.headers) = (Some(status), copy_headers(headers, count)));
    }

    http_clear_route_cluster_cache: fn(_: Opaque) -> () { envoy(|it| it.is_cluster_cleared = true) }

    http_clear_route_cache: fn(_: Opaque) -> () { envoy(|it| it.is_route_cleared = true) }

    http_filter_config_define_counter | http_filter_config_define_histogram
        | bootstrap_extension_config_define_counter | bootstrap_extension_config_define_histogram:
        fn(_: Opaque, name: Bytes, _: Opaque, _: usize, id: &mut usize) -> u32
    {
        envoy(|it| {
            *id = if it.refuses { usize::MAX / 2 } else { it.counters.len() };
            it.counters.push((copy(name), 0));
            u32::from(it.refuses)
        })
    }

    http_filter_increment_counter | bootstrap_extension_config_increment_counter
        | bootstrap_extension_config_record_histogram_value: fn(_: Opaque, id: usize, _: Opaque, _: usize, by: u64) -> u32
    {
        envoy(|it| it.counters[id].1 += by);
        0
    }

    bootstrap_extension_config_signal_init_complete: fn(_: Opaque) -> () {}

    bootstrap_extension_http_callout: fn(
        _: Opaque, id: &mut u64, _: Bytes, headers: *const [Bytes; 2], count: usize, body: Bytes, _: u64
    ) -> u32 {
        // The call for the last-known documents has no body.
        assert!(matches!(&copy(body)[..], [] | [b'{', ..] | [b'O', b'M', b'B', b'O', ..]));
        *id = envoy(|it| it.calls.len() as u64);
        if envoy(|it| it.refuses) {
            respond(envoy(|it| it.poller), *id, b"503", b"no healthy upstream");
            return 4;
        }
        envoy(|it| it.calls.push(copy_headers(headers, count)));
        0
    }

    bootstrap_extension_timer_new: fn(_: Opaque) -> Option<Box<u64>> { envoy(|it| !it.refuses).then(Box::default) }

    bootstrap_extension_timer_enable: fn(timer: &mut u64, delay: u64) -> () { *timer = delay }

    bootstrap_extension_timer_delete: fn(timer: Box<u64>) -> () { drop(timer) }
}
