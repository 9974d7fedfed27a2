//! What a command prints while it waits.

use std::time::{Duration, Instant};

use ombre_runtime::terminal::escaped;

use super::output::OutputFormat;
use super::screen::{Screen, View};

/// A status is repeated after this much silence. CI systems end jobs that are silent for long.
const HEARTBEAT: Duration = Duration::from_secs(60);

/// One look at what a command waits for.
#[derive(Default)]
pub(super) struct Waiting {
    /// What happened last. A log has it once.
    pub(super) event: String,
    /// What the command waits for. A log has it when the words of its first clause change.
    pub(super) status: String,
    /// Whether every healthy release has that status, so that a log needs it only as a heartbeat.
    pub(super) is_routine: bool,
    /// Lines that follow the status.
    pub(super) details: Vec<String>,
    pub(super) view: Option<View>,
    /// A fault that the command can only wait out. A log has it once, and nothing else until it is over.
    pub(super) incident: Option<String>,
}

/// Where progress goes.
pub(super) enum Printer {
    Screen(Screen),
    Log(Log),
}

pub(super) struct Log {
    output: OutputFormat,
    printed: Instant,
    event: String,
    topic: String,
    warnings: Vec<String>,
    is_in_incident: bool,
}

impl Printer {
    pub(super) fn log(output: OutputFormat) -> Self {
        Self::Log(Log {
            output,
            printed: Instant::now(),
            event: String::new(),
            topic: String::new(),
            warnings: Vec::new(),
            is_in_incident: false,
        })
    }

    pub(super) fn print(&mut self, waiting: Waiting) {
        match self {
            Self::Log(log) => log.print(waiting),
            Self::Screen(screen) => {
                let warnings = waiting.view.iter().flat_map(|it| &it.endpoints.warnings);
                let mut sentences = Vec::from_iter(warnings.map(|it| format!("warning: {it}")));
                if !waiting.is_routine || waiting.view.is_none() {
                    sentences.push(waiting.status);
                }
                sentences.extend(waiting.details);
                screen.draw(waiting.view, &sentences);
            }
        }
    }

    /// Makes room for other output, such as that of a deploy command.
    pub(super) fn clear(&mut self) {
        if let Self::Screen(screen) = self {
            screen.replace(&[]);
        }
    }
}

impl Log {
    /// Prints the beginning of an incident, and a heartbeat. Returns whether it lasts.
    fn follow_incident(&mut self, incident: Option<String>) -> bool {
        let was_known = std::mem::replace(&mut self.is_in_incident, incident.is_some());
        match incident {
            Some(text) if !was_known => self.output.remark(escaped(&text)),
            Some(_) if self.printed.elapsed() >= HEARTBEAT => self
                .output
                .remark("still waiting for both builds to be healthy"),
            _ => return self.is_in_incident,
        }
        self.printed = Instant::now();
        true
    }

    fn print(&mut self, waiting: Waiting) {
        let Waiting {
            event,
            status,
            is_routine,
            details,
            view,
            incident,
        } = waiting;
        if self.follow_incident(incident) {
            self.event = event;
            return;
        }
        if !event.is_empty() && event != self.event {
            self.output.remark(escaped(&event));
            self.event = event;
            self.topic.clear();
            self.printed = Instant::now();
        }
        for warning in view.into_iter().flat_map(|it| it.endpoints.warnings) {
            if !self.warnings.contains(&warning) {
                self.output
                    .remark(format_args!("warning: {}", escaped(&warning)));
                self.warnings.push(warning);
            }
        }
        // Countdowns follow in parentheses.
        let start = status.split([',', '(']).next().unwrap_or_default();
        let topic = String::from_iter(start.chars().filter(char::is_ascii_alphabetic));
        let topic = format!("{topic} {}", details.len());
        if !is_routine && topic != self.topic || self.printed.elapsed() >= HEARTBEAT {
            self.output.remark(escaped(&status));
            for line in details {
                self.output.remark(format_args!("  {}", escaped(&line)));
            }
            self.topic = topic;
            self.printed = Instant::now();
        }
    }
}
