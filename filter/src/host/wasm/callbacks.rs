//! The callbacks that Envoy makes for every request, without the SDK's dispatcher, which keeps a boxed
//! context per request in a table. The SDK still handles root contexts: there are few.
//!
//! The build exports these functions in place of the SDK's (`filter/link`). It exports no other callback
//! for requests, because Envoy calls everything that is exported, at 0.3 to 0.5 µs each. That includes the
//! callbacks for the start and end of contexts, so a root is added to the SDK's table when it starts, and
//! stays there.

#![expect(
    unsafe_code,
    reason = "the proxy-wasm ABI: functions that the host calls by name, and the SDK's own, whose signatures are repeated here"
)]

use std::cell::RefCell;

use super::WasmHost;
use crate::root;
use crate::stream::Flow;

const CONTINUE: u32 = 0;
const PAUSE: u32 = 1;

unsafe extern "C" {
    fn proxy_on_context_create(context: u32, root: u32);
    fn proxy_on_vm_start(root: u32, size: usize) -> bool;
    fn proxy_on_configure(root: u32, size: usize) -> bool;
}

thread_local! {
    /// The roots in the SDK's table.
    static ROOTS: RefCell<Vec<u32>> = const { RefCell::new(Vec::new()) };
}

#[unsafe(no_mangle)]
extern "C" fn ombre_on_vm_start(root: u32, size: usize) -> bool {
    create_context(root);
    // SAFETY: the SDK's function, called as the host would.
    unsafe { proxy_on_vm_start(root, size) }
}

#[unsafe(no_mangle)]
extern "C" fn ombre_on_configure(root: u32, size: usize) -> bool {
    create_context(root);
    // SAFETY: as above.
    unsafe { proxy_on_configure(root, size) }
}

/// Adds a root to the SDK's table, once. The parent of a root is zero.
fn create_context(root: u32) {
    let is_new = ROOTS.with_borrow_mut(|roots| {
        let is_new = !roots.contains(&root);
        if is_new {
            roots.push(root);
        }
        is_new
    });
    if is_new {
        // SAFETY: as above.
        unsafe { proxy_on_context_create(root, 0) }
    }
}

#[unsafe(no_mangle)]
extern "C" fn ombre_on_request_headers(request: u32, _: u32, _: u32) -> u32 {
    match root::on_request_headers(request) {
        Flow::Continue(_) => CONTINUE,
        Flow::Answered => PAUSE,
    }
}

#[unsafe(no_mangle)]
extern "C" fn ombre_on_response_headers(request: u32, _: u32, _: u32) -> u32 {
    root::record(|recorder| recorder.on_response_headers(&WasmHost, request.into()));
    CONTINUE
}

#[unsafe(no_mangle)]
extern "C" fn ombre_on_response_trailers(request: u32, _: u32) -> u32 {
    root::record(|recorder| recorder.on_response_trailers(&WasmHost, request.into()));
    CONTINUE
}

#[unsafe(no_mangle)]
extern "C" fn ombre_on_log(request: u32) {
    root::record(|recorder| recorder.on_end(&WasmHost, request.into()));
}
