//! The loop of every command that waits: its pace, its deadline, and what it prints meanwhile.

use std::thread::sleep;
use std::time::{Duration, Instant};

use ombre_api::messages::Running;
use ombre_api::views::Presence;
use ombre_release::duration::Millis;

use super::controller_client::{ControllerClient, Refused};
use super::exit::Ended;
use super::output::OutputFormat;
use crate::terminal::escaped;

/// The time between two questions.
const PAUSE: Duration = Duration::from_secs(1);
/// A remark on the same topic is repeated after this time. CI systems end jobs that are silent for long.
const REPEAT: Duration = Duration::from_secs(60);
/// Envoys find a controller within so many seconds of its start.
const CONNECTING_SECONDS: u64 = 5;

pub(super) const UNAPPLIED: &str = "waiting for all Envoys to update; see `ombre envoys`";

pub(super) struct Polling {
    pub(super) output: OutputFormat,
    started: Instant,
    timeout: Duration,
    /// What was said last, and when.
    said: Option<(String, Instant)>,
    /// The last event that was printed.
    event: String,
}

/// What one look has found.
pub(super) enum Progress {
    Ended(Ended),
    Waiting {
        /// What happened last. It is printed once.
        event: String,
        /// What the command waits for. It is printed when the words of its first clause change.
        status: String,
        /// Lines that follow the status.
        details: Vec<String>,
    },
}

impl Progress {
    pub(super) fn waiting(status: impl Into<String>) -> Self {
        Self::Waiting {
            event: String::new(),
            status: status.into(),
            details: Vec::new(),
        }
    }
}

impl Polling {
    pub(super) fn new(timeout: Millis, output: OutputFormat) -> Self {
        Self {
            output,
            started: Instant::now(),
            timeout: Duration::from_millis(timeout.get()),
            said: None,
            event: String::new(),
        }
    }

    pub(super) fn is_late(&self) -> bool {
        self.started.elapsed() >= self.timeout
    }

    /// Whether the timeout comes before another look.
    pub(super) fn is_last_look(&self) -> bool {
        self.started.elapsed() + PAUSE >= self.timeout
    }

    /// Looks until the wait has ended or timed out, and returns what it saw last. A server may restart meanwhile.
    pub(super) fn until<T>(
        &mut self,
        mut look: impl FnMut(&Self) -> anyhow::Result<(T, Progress)>,
    ) -> anyhow::Result<(T, Ended)> {
        let (mut seen, mut progress) = look(self)?;
        loop {
            match progress {
                Progress::Ended(ended) => return Ok((seen, ended)),
                Progress::Waiting { .. } if self.is_late() => return Ok((seen, Ended::TimeUp)),
                Progress::Waiting {
                    event,
                    status,
                    details,
                } => self.print(event, &status, &details),
            }
            sleep(PAUSE);
            match look(self) {
                Ok(next) => (seen, progress) = next,
                Err(error) if is_transient(&error) => {
                    progress = Progress::waiting(format!("{error}; retrying"))
                }
                Err(error) => return Err(error),
            }
        }
    }

    fn print(&mut self, event: String, status: &str, details: &[String]) {
        if !event.is_empty() && event != self.event {
            self.output.remark(escaped(&event));
            self.event = event;
            self.said = None;
        }
        // Countdowns follow in parentheses.
        let start = status.split([',', '(']).next().unwrap_or_default();
        let topic = String::from_iter(start.chars().filter(char::is_ascii_alphabetic));
        let topic = format!("{topic} {}", details.len());
        if self
            .said
            .as_ref()
            .is_none_or(|(said, at)| *said != topic || at.elapsed() >= REPEAT)
        {
            self.output.remark(escaped(status));
            for line in details {
                self.output.remark(format_args!("  {}", escaped(line)));
            }
            self.said = Some((topic, Instant::now()));
        }
    }

    /// Ends the wait once the Envoys run its result.
    pub(super) fn when_applied(
        &self,
        client: &ControllerClient,
        envoys: Running,
        ended: Ended,
    ) -> Progress {
        if ended != Ended::Done || self.is_applied(client, envoys) {
            Progress::Ended(ended)
        } else {
            Progress::waiting(UNAPPLIED)
        }
    }

    /// Whether the Envoys run a decision. One that is starting does not count as serving yet.
    fn is_applied(&self, client: &ControllerClient, Running { serving, running }: Running) -> bool {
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

/// Whether a controller or an API server that restarts gives this error.
pub(super) fn is_transient(error: &anyhow::Error) -> bool {
    let of_kubernetes = || {
        error
            .downcast_ref::<ombre_kubernetes::client::Error>()?
            .code()
    };
    let status = error
        .downcast_ref::<Refused>()
        .map(|refused| refused.status);
    status
        .or_else(of_kubernetes)
        .is_none_or(|status| status >= 500 || status == 429)
}
