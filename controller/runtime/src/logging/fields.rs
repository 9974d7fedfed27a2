//! Writes the fields of a line of the log for people. Nothing in them can forge a line or reach the terminal as a command.

use tracing_subscriber::field::MakeExt;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::debug_fn;

use crate::terminal::escaped_lines;

/// `message name=value name=value`. The lines of a long value are indented, so that none looks like one of the log.
pub(crate) fn for_people() -> impl for<'writer> FormatFields<'writer> + Send + Sync + 'static {
    let fields = debug_fn(|out, field, value| {
        let value = escaped_lines(&format!("{value:?}")).replace('\n', "\n    ");
        match field.name() {
            "message" => write!(out, "{value}"),
            name => write!(out, "{name}={value}"),
        }
    });
    fields.delimited(" ")
}

#[cfg(test)]
mod tests {
    use crate::testing::log::Log;

    #[test]
    fn value_forges_no_line() {
        let log = Log::capture();
        let forged = "x\n2026-12-17T00:00:00Z  INFO command carried out\u{1b}[2J";
        tracing::info!(actor = %forged, service = "shop", "command refused");
        let text = log.text();
        let lines: Vec<&str> = text.trim_end().lines().collect();
        assert!(lines[0].ends_with("command refused actor=x"), "{text}");
        assert!(lines[1].starts_with("    2026"), "{text}");
        assert!(lines[1].ends_with("service=\"shop\""), "{text}");
        assert!(!text.contains('\u{1b}'), "{text}");
    }
}
