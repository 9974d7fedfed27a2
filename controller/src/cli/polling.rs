//! The pace and the deadline of a command that waits, and what it says meanwhile.

use std::fmt::Display;
use std::thread::sleep;
use std::time::{Duration, Instant};

use ombre_api::messages::Running;
use ombre_api::views::Presence;
use ombre_release::duration::Millis;

use super::controller_client::{ControllerClient, Refused};
use super::output::OutputFormat;
use crate::terminal::escaped;

/// The time between two questions.
const PAUSE: Duration = Duration::from_secs(1);
/// A remark on the same topic is repeated after this time. CI systems end jobs that are silent for long.
const REPEAT: Duration = Duration::from_secs(60);
/// Envoys find a controller within so many seconds of its start.
const CONNECTING_SECONDS: u64 = 5;

pub(super) struct Polling {
    pub(super) output: OutputFormat,
    started: Instant,
    timeout: Duration,
    /// What was said last, and when.
    said: Option<(String, Instant)>,
}

impl Polling {
    pub(super) fn new(timeout: Millis, output: OutputFormat) -> Self {
        Self {
            output,
            started: Instant::now(),
            timeout: Duration::from_millis(timeout.get()),
            said: None,
        }
    }

    pub(super) fn is_late(&self) -> bool {
        self.started.elapsed() >= self.timeout
    }

    /// Says what the command waits for, unless `topic` is that of the last remark, and pauses.
    pub(super) fn pause(&mut self, topic: &str, text: impl Display) {
        if !self
            .said
            .as_ref()
            .is_some_and(|(said, at)| said == topic && at.elapsed() < REPEAT)
        {
            self.output.remark(escaped(&text.to_string()));
            self.said = Some((topic.to_owned(), Instant::now()));
        }
        sleep(PAUSE);
    }

    pub(super) fn retry(&mut self, error: &anyhow::Error) {
        self.pause(&error.to_string(), format_args!("{error}; retrying"));
    }

    /// Whether the Envoys run a decision. One that is starting does not count as serving yet.
    pub(super) fn is_applied(
        &self,
        client: &ControllerClient,
        Running { serving, running }: Running,
    ) -> bool {
        if serving > 0 || self.is_late() {
            return running >= serving;
        }
        !client.status().is_ok_and(|status| {
            status.uptime_seconds < CONNECTING_SECONDS
                || status.envoys.iter().any(|envoy| {
                    matches!(envoy.presence, Presence::Unconfirmed | Presence::Serving)
                })
        })
    }
}

/// Whether a controller that restarts gives this error.
pub(super) fn is_transient(error: &anyhow::Error) -> bool {
    error
        .downcast_ref::<Refused>()
        .is_none_or(|refused| refused.status >= 500 || refused.status == 429)
}
