//! The log on standard error: text for people or JSON lines, filtered by `RUST_LOG` (default: `info`).

pub(crate) mod fields;

use std::io::{self, IsTerminal};

use clap::ValueEnum;
pub use ombre_listen::LogLimit;
use tracing_subscriber::EnvFilter;

/// The format of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// Human-readable text.
    Text,
    /// One JSON object per line.
    Json,
}

/// Whether a person wants no colors anywhere: <https://no-color.org>.
fn is_without_color() -> bool {
    std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty())
}

/// The file watcher warns whenever a watched directory is gone, which is how Kubernetes updates a `ConfigMap`. A later
/// directive for the same target takes precedence.
fn filter(directives: Option<&str>) -> EnvFilter {
    const QUIET: &str = "notify::inotify=off";
    let chosen = directives
        .and_then(|it| EnvFilter::try_new(format!("{QUIET},{it}").trim_end_matches(',')).ok());
    chosen.unwrap_or_else(|| EnvFilter::new(format!("{QUIET},info")))
}

/// Starts the log. A second call changes nothing.
pub fn start(format: LogFormat) {
    let builder = tracing_subscriber::fmt()
        .with_env_filter(filter(std::env::var("RUST_LOG").ok().as_deref()))
        .with_writer(io::stderr)
        .with_ansi(io::stderr().is_terminal() && !is_without_color())
        .with_target(false)
        // They are written by `eprintln!`, which panics when standard error is a file on a full disk.
        .log_internal_errors(false);
    let started = match format {
        LogFormat::Text => builder.fmt_fields(fields::for_people()).try_init(),
        LogFormat::Json => builder.json().flatten_event(true).try_init(),
    };
    if let Err(error) = started {
        tracing::debug!(%error, "the log was already started");
    }
}
