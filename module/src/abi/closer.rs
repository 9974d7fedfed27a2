//! Closes a stream from the main thread. Only its worker may do that, so Envoy's scheduler calls the request there.

use std::sync::LazyLock;

use ombre_filter::outcomes::StreamCloser;

use super::{Buffer, Opaque, lend, optional};

const LOCAL_RESET: u32 = 0;

/// `None` in an Envoy that lacks one of them.
static CALLBACKS: LazyLock<Option<Callbacks>> = LazyLock::new(Callbacks::find);

#[derive(Debug)]
struct Callbacks {
    new: unsafe extern "C" fn(Opaque) -> Opaque,
    commit: unsafe extern "C" fn(Opaque, u64),
    delete: unsafe extern "C" fn(Opaque),
    reset: unsafe extern "C" fn(Opaque, u32, Buffer<'_>),
}

/// INVARIANT: it is the only owner of this scheduler.
#[derive(Debug)]
pub(super) struct Scheduler(Opaque, &'static Callbacks);

// SAFETY: Envoy lets any thread use and delete a scheduler, also after its request has ended.
unsafe impl Send for Scheduler {}

impl Callbacks {
    fn find() -> Option<Self> {
        // SAFETY: the fields have the types of these callbacks.
        unsafe {
            Some(Self {
                new: optional(c"envoy_dynamic_module_callback_http_filter_scheduler_new")?,
                commit: optional(c"envoy_dynamic_module_callback_http_filter_scheduler_commit")?,
                delete: optional(c"envoy_dynamic_module_callback_http_filter_scheduler_delete")?,
                reset: optional(c"envoy_dynamic_module_callback_http_filter_reset_stream")?,
            })
        }
    }
}

impl Scheduler {
    /// # Safety
    /// `request` is that of the current hook.
    pub(super) unsafe fn new(request: Opaque) -> Option<Self> {
        let callbacks = CALLBACKS.as_ref()?;
        let scheduler = unsafe { (callbacks.new)(request) };
        (!scheduler.is_null()).then(|| Self(scheduler, callbacks))
    }

    /// Does what was scheduled.
    ///
    /// # Safety
    /// As for [`Self::new`].
    pub(super) unsafe fn on_scheduled(request: Opaque) {
        if let Some(callbacks) = CALLBACKS.as_ref() {
            unsafe { (callbacks.reset)(request, LOCAL_RESET, lend("ombre_reconnect")) };
        }
    }
}

impl StreamCloser for Scheduler {
    fn close(self: Box<Self>) {
        // SAFETY: the invariant.
        unsafe { (self.1.commit)(self.0, 0) };
    }
}

impl Drop for Scheduler {
    fn drop(&mut self) {
        // SAFETY: the invariant.
        unsafe { (self.1.delete)(self.0) };
    }
}
