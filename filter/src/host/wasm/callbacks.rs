//! The callbacks that Envoy makes for every request, without the SDK's dispatcher, which keeps a boxed
//! context per request in a table. The SDK still handles root contexts: there are few.
//!
//! The build exports these functions in place of the SDK's (`filter/link`). It exports no other callback
//! for requests, because Envoy calls everything that is exported, at 0.3 to 0.5 µs each.

#![expect(
    unsafe_code,
    reason = "the proxy-wasm ABI: functions that the host calls by name, and the SDK's own, whose signatures are repeated here"
)]

use std::cell::{Cell, RefCell};

use super::WasmHost;
use crate::stream::Flow;
use crate::vm::{HeldRequest, with_vm};

const CONTINUE: u32 = 0;
const PAUSE: u32 = 1;
/// The parent of a root.
const NO_CONTEXT: u32 = 0;

unsafe extern "C" {
    fn proxy_on_context_create(context: u32, root: u32);
    fn proxy_on_done(context: u32) -> bool;
    fn proxy_on_delete(context: u32);
}

thread_local! {
    /// The roots in the SDK's table.
    static ROOTS: RefCell<Vec<u32>> = const { RefCell::new(Vec::new()) };
    /// The root of the newest request. Envoy creates a request's context right before it passes the headers.
    static PARENT: Cell<u32> = const { Cell::new(NO_CONTEXT) };
}

#[unsafe(no_mangle)]
extern "C" fn ombre_on_context_create(context: u32, root: u32) {
    if root != NO_CONTEXT {
        return PARENT.set(root);
    }
    ROOTS.with_borrow_mut(|roots| roots.push(context));
    // SAFETY: the SDK's function, called as the host would.
    unsafe { proxy_on_context_create(context, root) }
}

#[unsafe(no_mangle)]
extern "C" fn ombre_on_request_headers(request: u32, _: u32, _: u32) -> u32 {
    let root = PARENT.get();
    let pauses = with_vm(|vm| {
        vm.hold(HeldRequest { root, id: request })
            || vm.on_request_headers(root, request.into()) == Flow::Answered
    });
    if pauses == Some(true) {
        PAUSE
    } else {
        CONTINUE
    }
}

#[unsafe(no_mangle)]
extern "C" fn ombre_on_response_headers(request: u32, _: u32, is_last: u32) -> u32 {
    with_vm(|vm| vm.on_response_headers(request.into()));
    if is_last != 0 {
        ombre_on_response_body(request, 0, is_last);
    }
    CONTINUE
}

/// It never pauses, so Envoy buffers nothing and `bytes` are those of one part.
#[unsafe(no_mangle)]
extern "C" fn ombre_on_response_body(request: u32, bytes: usize, is_last: u32) -> u32 {
    with_vm(|vm| {
        let recorder = &mut vm.outcomes.recorder;
        recorder.on_response_body(&WasmHost, request.into(), bytes, is_last != 0);
    });
    CONTINUE
}

#[unsafe(no_mangle)]
extern "C" fn ombre_on_response_trailers(request: u32, _: u32) -> u32 {
    with_vm(|vm| {
        vm.outcomes
            .recorder
            .on_response_trailers(&WasmHost, request.into())
    });
    CONTINUE
}

/// The one callback that both a request and a root get at their end.
#[unsafe(no_mangle)]
extern "C" fn ombre_on_done(context: u32) -> bool {
    let root = ROOTS.with_borrow_mut(|roots| {
        let at = roots.iter().position(|root| *root == context)?;
        Some(roots.swap_remove(at))
    });
    match root {
        // SAFETY: as above.
        Some(root) => unsafe {
            proxy_on_done(root);
            proxy_on_delete(root);
        },
        None => drop(with_vm(|vm| vm.on_request_end(context.into()))),
    }
    true
}
