//! The loop of every command that waits: its pace and its deadline.

use std::thread::sleep;
use std::time::{Duration, Instant};

use ombre_api::envoys::Presence;
use ombre_api::messages::Running;
use ombre_release::duration::Millis;

use super::controller_client::{ControllerClient, Refused};
use super::exit::Ended;
use super::interrupts::{Interrupted, Interrupts};
use super::output::OutputFormat;
use super::progress::{Printer, Waiting};
use super::screen::Screen;

/// The time between two questions.
const PAUSE: Duration = Duration::from_secs(1);
const BRIEF: Duration = Duration::from_secs(3);
/// Envoys find a controller within so many seconds of its start.
const CONNECTING_SECONDS: u64 = 5;

pub(super) const UNAPPLIED: &str = "waiting for all Envoys to update; see `ombre envoys`";

pub(super) struct Polling {
    pub(super) output: OutputFormat,
    started: Instant,
    timeout: Duration,
    printer: Printer,
    interrupts: Option<Interrupts>,
}

/// What one look has found.
pub(super) enum Progress {
    Ended(Ended),
    Waiting(Box<Waiting>),
}

impl Progress {
    pub(super) fn waiting(status: impl Into<String>) -> Self {
        Self::Waiting(Box::new(Waiting {
            status: status.into(),
            ..Waiting::default()
        }))
    }

    /// A wait that is routine for its first seconds.
    pub(super) fn brief(status: String, since: Instant) -> Self {
        Self::Waiting(Box::new(Waiting {
            status,
            is_routine: since.elapsed() < BRIEF,
            ..Waiting::default()
        }))
    }
}

impl Polling {
    pub(super) fn new(timeout: Millis, output: OutputFormat) -> Self {
        Self {
            output,
            started: Instant::now(),
            timeout: Duration::from_millis(timeout.get()),
            printer: Printer::log(output),
            interrupts: None,
        }
    }

    /// The same, which redraws one view if it has a terminal.
    pub(super) fn on_screen(self) -> Self {
        Self {
            printer: Screen::open(self.output).map_or(self.printer, Printer::Screen),
            ..self
        }
    }

    /// From now on, a signal ends a wait with [`Interrupted`].
    pub(super) fn end_on(&mut self, interrupts: Interrupts) {
        self.interrupts = Some(interrupts);
    }

    /// Gives the remaining waits a timeout of their own.
    pub(super) fn restart(&mut self, timeout: Millis) {
        (self.started, self.timeout) = (Instant::now(), Duration::from_millis(timeout.get()));
    }

    pub(super) fn time_left(&self) -> Millis {
        Millis::from_secs(
            self.timeout
                .saturating_sub(self.started.elapsed())
                .as_secs(),
        )
    }

    pub(super) fn sleep(&self, span: Duration) -> Result<(), Interrupted> {
        let Some(interrupts) = &self.interrupts else {
            sleep(span);
            return Ok(());
        };
        interrupts.sleep(span)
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
        let ended = loop {
            match progress {
                Progress::Ended(ended) => break Ok(ended),
                Progress::Waiting(_) if self.is_late() => break Ok(Ended::TimeUp),
                Progress::Waiting(waiting) => self.printer.print(*waiting),
            }
            if let Err(interrupted) = self.sleep(PAUSE) {
                break Err(interrupted.into());
            }
            match look(self) {
                Ok(next) => (seen, progress) = next,
                Err(error) if is_transient(&error) => {
                    progress = Progress::waiting(format!("{error}; retrying"))
                }
                Err(error) => break Err(error),
            }
        };
        self.printer.clear();
        Ok((seen, ended?))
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
                || status.envoys.iter().any(|it| {
                    matches!(it.envoy.presence, Presence::Unconfirmed | Presence::Serving)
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
