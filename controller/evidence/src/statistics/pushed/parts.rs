//! Notices a sink that splits each flush into several messages. No part says how many there are, so they cannot be joined.

use std::time::Duration;

use tokio::time::Instant;

use super::message::PushedScrape;

/// Longer than the time between two flushes, so that the first part of the next one is refused too.
const REMEMBERED: Duration = Duration::from_secs(15);

/// What the last messages of an Envoy were like.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Parts {
    had_uptime: Option<bool>,
    /// When a message was last found to be a part.
    split: Option<Instant>,
}

impl Parts {
    /// Takes the next message. Either every flush has the uptime or none has, and it is in only one of its parts.
    pub(super) fn is_split(&mut self, pushed: &PushedScrape, now: Instant) -> bool {
        if pushed.is_refused() {
            return false;
        }
        let has_uptime = pushed.scrape.uptime.is_some();
        if self.had_uptime.replace(has_uptime) == Some(!has_uptime) {
            self.split = Some(now);
        }
        self.split
            .is_some_and(|split| now.saturating_duration_since(split) < REMEMBERED)
    }
}
