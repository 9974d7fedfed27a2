//! What differs between the kinds of receivers. Delivery, retries and metrics are the same for all.

use std::time::Duration;

use reqwest::Url;
use serde_json::Value;

use super::rejection::Rejection;
use crate::notify::BusEvent;

pub(super) trait Sink: Send + Sync {
    /// The request's body. `None` skips the event.
    fn body(&self, event: &BusEvent, presentation: &Presentation) -> Option<String>;

    /// The least time between two requests.
    fn pace(&self) -> Duration {
        Duration::ZERO
    }

    /// Whether a retry is pointless. Most receivers may answer 401 or 404 while they are deployed or their secret is rotated.
    fn is_final(&self, _rejection: &Rejection) -> bool {
        false
    }
}

/// How the controller presents events. Each sink uses what it needs.
#[derive(Clone)]
pub(super) struct Presentation {
    /// Writes an event as the API does.
    pub(super) render: fn(&Value) -> String,
    pub(super) console: Option<Url>,
}

/// Gets every event, as the API has it.
pub(super) struct SignedEvents;

impl Sink for SignedEvents {
    fn body(&self, event: &BusEvent, presentation: &Presentation) -> Option<String> {
        Some((presentation.render)(&event.data))
    }
}
