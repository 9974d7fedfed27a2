//! What differs between the kinds of receivers. Delivery, retries and metrics are the same for all.

use std::time::Duration;

use ombre_runtime::event_bus::BusEvent;
use reqwest::Url;

use super::rejection::Rejection;

pub(super) trait Sink: Send + Sync {
    /// The request's body. `None` skips the event.
    fn body(&self, event: &BusEvent, console: Option<&Url>) -> Option<String>;

    /// The least time between two requests.
    fn pace(&self) -> Duration {
        Duration::ZERO
    }

    /// Whether a retry is pointless. Most receivers may answer 401 or 404 while they are deployed or their secret is rotated.
    fn is_final(&self, _rejection: &Rejection) -> bool {
        false
    }
}

/// Gets every event, as the API has it.
pub(super) struct SignedEvents;

impl Sink for SignedEvents {
    fn body(&self, event: &BusEvent, _: Option<&Url>) -> Option<String> {
        Some(event.text().to_owned())
    }
}
