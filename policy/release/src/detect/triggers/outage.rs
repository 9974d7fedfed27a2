//! Most requests of a version fail. This trigger does not wait for a window to fill.

use schemars::JsonSchema;
use serde::Serialize;

use crate::samples::Sum;
use crate::settings::Outage;
use crate::wilson;

/// Whether one span shows an outage, and by which numbers.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, JsonSchema)]
pub struct OutageCheck {
    /// Requests in the span.
    pub requests: u64,
    /// Failed requests.
    pub errors: u64,
    /// Errors as a fraction of requests; `None` without requests.
    pub ratio: Option<f64>,
    /// Whether this is an outage.
    pub out: bool,
}

/// Whether a single tick shows an outage: enough requests of which most failed, or fewer that leave no doubt.
#[must_use]
pub fn in_tick(settings: &Outage, tick: &Sum) -> OutageCheck {
    account(tick, |ratio| {
        tick.requests >= settings.requests && ratio >= settings.errors
            || wilson::lower(tick.errors, tick.requests) >= settings.errors
    })
}

/// Whether a window shows an outage. It needs fewer requests than a tick, and very few if all of them failed.
#[must_use]
pub fn in_window(settings: &Outage, window: &Sum) -> OutageCheck {
    account(window, |ratio| {
        (window.requests >= settings.window_requests && ratio >= settings.errors)
            || (window.requests >= settings.all_failed && window.errors == window.requests)
    })
}

fn account(sum: &Sum, out: impl Fn(f64) -> bool) -> OutageCheck {
    let ratio = wilson::ratio(sum.errors, sum.requests);
    OutageCheck {
        requests: sum.requests,
        errors: sum.errors,
        ratio,
        out: ratio.is_some_and(out),
    }
}
