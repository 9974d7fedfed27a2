//! Keeps panics inside the module. One that reached Envoy would end the process.

use std::panic::{self, AssertUnwindSafe};
use std::sync::atomic::{AtomicU64, Ordering};

use ombre_filter::host::Counters;

/// Panics that Envoy has not counted yet. Some happen where there is no counter, as on the module's own thread.
static UNCOUNTED: AtomicU64 = AtomicU64::new(0);

/// `ombre_panics_total`.
#[derive(Debug)]
pub(crate) struct PanicCounter(Option<u32>);

impl PanicCounter {
    pub(crate) fn define(host: &impl Counters) -> Self {
        Self(host.define("ombre_panics_total"))
    }

    /// Counts the panics since the last call.
    pub(crate) fn update(&self, host: &impl Counters) {
        // Every request comes here, and must not write to memory that all workers read.
        if UNCOUNTED.load(Ordering::Relaxed) > 0
            && let Some(id) = self.0
        {
            for _ in 0..UNCOUNTED.swap(0, Ordering::Relaxed) {
                host.increment(id);
            }
        }
    }
}

/// Writes every panic to the log. The module has its own copy of `std`, so other modules keep their hooks.
pub(crate) fn log_all() {
    panic::set_hook(Box::new(|panic| {
        log::error!("{panic}; please report this bug")
    }));
}

/// The result of `call`, or `None` after a panic.
pub(crate) fn catch<T>(call: impl FnOnce() -> T) -> Option<T> {
    // Workers see only whole snapshots, and each request clears the buffers that it uses.
    let result = panic::catch_unwind(AssertUnwindSafe(call));
    if result.is_err() {
        UNCOUNTED.fetch_add(1, Ordering::Relaxed);
    }
    result.ok()
}
