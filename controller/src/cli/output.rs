//! How commands print answers and errors: as text for people, or as JSON for programs. Answers go to standard output,
//! errors to standard error.

use std::ffi::OsString;
use std::fmt::Display;
use std::io::{self, ErrorKind, IsTerminal, Write};

use anstream::{AutoStream, ColorChoice};
use anstyle::{AnsiColor, Style};
use clap::ValueEnum;
use ombre_language::problem::{Problem, Problems};
use ombre_runtime::terminal::{escaped, escaped_lines};
use serde::Serialize;
use serde_json::{Value, json};

use super::controller_client::Refused;

/// Nobody reads the answers any more: `ombre status --watch | head`. That ends a command, and is no failure.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("standard output was closed")]
pub(crate) struct Unread;

/// The line above what needs a person.
pub(super) const URGENT: &str = "needs attention:";

/// Clears the terminal and goes to its top.
const CLEAR: &str = "\x1b[2J\x1b[H";

/// The format of answers and errors.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum OutputFormat {
    /// Human-readable text.
    #[default]
    Text,
    /// Human-readable text with internal details.
    Wide,
    /// JSON. Commands that print repeatedly write one object per line.
    Json,
    /// YAML. Errors are printed as JSON, which is valid YAML.
    Yaml,
}

impl OutputFormat {
    /// The format that a command line asks for which cannot be parsed.
    pub(crate) fn of_broken(args: impl IntoIterator<Item = OsString>) -> Self {
        let args = args
            .into_iter()
            .map(|arg| arg.to_string_lossy().into_owned());
        let args: Vec<String> = args.collect();
        let pairs = args.windows(2).filter_map(|pair| match pair {
            [option, value] if option == "--output" || option == "-o" => Some(value.as_str()),
            _ => None,
        });
        let joined = args
            .iter()
            .filter_map(|arg| arg.strip_prefix("--output=").or(arg.strip_prefix("-o")));
        let given = pairs.chain(joined).find_map(|value| {
            let value = value.trim_start_matches('=');
            Self::from_str(value, false).ok()
        });
        given.unwrap_or_default()
    }

    /// Whether a person reads it.
    pub(crate) const fn is_text(self) -> bool {
        matches!(self, Self::Text | Self::Wide)
    }

    /// Prints the answer of a command in this format. That nobody reads it is no failure.
    pub(crate) fn print(self, answer: &impl Serialize, text: impl Display) -> anyhow::Result<()> {
        let written = match self {
            Self::Text | Self::Wide => write(&painted(text)),
            Self::Json => print_line(serde_json::to_string_pretty(answer)?),
            Self::Yaml => write(serde_saphyr::to_string(answer)?.trim_end()),
        };
        match written {
            Err(error) if error.is::<Unread>() => Ok(()),
            written => written,
        }
    }

    /// Prints one of many answers.
    ///
    /// # Errors
    /// [`Unread`] when nobody reads them any more, so that no further ones are made.
    pub(crate) fn print_next(
        self,
        answer: &impl Serialize,
        text: impl Display,
    ) -> anyhow::Result<()> {
        match self {
            Self::Text | Self::Wide => print_line(text),
            Self::Json => print_line(serde_json::to_string(answer)?),
            Self::Yaml => write(&format!(
                "---\n{}",
                serde_saphyr::to_string(answer)?.trim_end()
            )),
        }
    }

    /// Prints a text of our own as it is, such as a script.
    pub(crate) fn print_raw(self, answer: &impl Serialize, text: &str) -> anyhow::Result<()> {
        match self.is_text() {
            true => write(text.trim_end()),
            false => self.print(answer, text),
        }
    }

    /// Prints an answer in place of the one before. A file or a program gets all of them.
    pub(crate) fn replace(self, answer: &impl Serialize, text: impl Display) -> anyhow::Result<()> {
        match self {
            Self::Text | Self::Wide if io::stdout().is_terminal() => {
                write(&format!("{CLEAR}{}", painted(text)))
            }
            _ => self.print_next(answer, text),
        }
    }

    /// Tells a person something beside the answer. Programs find it in the answer.
    pub(crate) fn remark(self, text: impl Display) {
        if self.is_text() {
            // Unlike `eprintln!` without a panic when nobody reads it.
            let _ = writeln!(io::stderr(), "{}", escaped_lines(&text.to_string()));
        }
    }

    /// Warns on standard error in every format, for a command whose answer has no place for it.
    pub(crate) fn warn(self, text: impl Display) {
        let line = match self.is_text() {
            true => format!("warning: {text}"),
            false => json!({ "warning": text.to_string() }).to_string(),
        };
        Self::Text.remark(line);
    }

    /// An error as it is printed.
    #[must_use]
    pub(crate) fn error(self, error: &anyhow::Error) -> String {
        match self {
            Self::Text | Self::Wide => error_text(error),
            Self::Json | Self::Yaml => escaped_lines(&error_json(error).to_string()),
        }
    }
}

/// The escaped text with colors, on a terminal that has them: what needs a person is red, heads of tables are bold.
/// `NO_COLOR` switches them off.
fn painted(text: impl Display) -> String {
    let text = escaped_lines(&text.to_string());
    match AutoStream::choice(&io::stdout()) {
        ColorChoice::Never => text,
        _ => paint(&text),
    }
}

fn paint(text: &str) -> String {
    let mut is_urgent = false;
    let lines = text.lines().map(|line| {
        is_urgent = line == URGENT || is_urgent && line.starts_with("  ");
        let is_head = line.contains("  ") && line.chars().all(|c| !c.is_lowercase());
        let style = match (is_urgent, is_head) {
            (true, _) => AnsiColor::Red.on_default(),
            (_, true) => Style::new().bold(),
            _ => return line.to_owned(),
        };
        format!("{style}{line}{style:#}")
    });
    lines.collect::<Vec<_>>().join("\n")
}

fn print_line(answer: impl Display) -> anyhow::Result<()> {
    write(&escaped_lines(&answer.to_string()))
}

fn write(text: &str) -> anyhow::Result<()> {
    let mut out = io::stdout().lock();
    match writeln!(out, "{text}").and_then(|()| out.flush()) {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Err(Unread.into()),
        written => Ok(written?),
    }
}

/// The error and its causes in one line, without the backtrace that anyhow adds when `RUST_BACKTRACE` is set. Problems of
/// policy files follow, one a line.
fn error_text(error: &anyhow::Error) -> String {
    let problems = problems(error).into_iter();
    let mut lines = Vec::from_iter(problems.map(|it| escaped(&it.to_string()).into_owned()));
    if error.is::<Problems>() {
        return lines.join("\n");
    }
    lines.insert(0, format!("error: {}", escaped(&message(error))));
    lines.join("\n  ")
}

fn error_json(error: &anyhow::Error) -> Value {
    let message = match error.is::<Problems>() {
        true => "the files are not valid".to_owned(),
        false => message(error),
    };
    json!({
        "error": message,
        "status": error.downcast_ref::<Refused>().map(|refused| refused.status),
        "problems": problems(error),
    })
}

fn problems(error: &anyhow::Error) -> Vec<&Problem> {
    if let Some(problems) = error.downcast_ref::<Problems>() {
        return problems.iter().collect();
    }
    let refused = error.downcast_ref::<Refused>().into_iter();
    refused.flat_map(|refused| &refused.problems).collect()
}

/// Many errors name their cause in their own text: it is not repeated.
fn message(error: &anyhow::Error) -> String {
    let mut text = error.to_string();
    for cause in error.chain().skip(1).map(ToString::to_string) {
        if !text.contains(&cause) {
            text.push_str(": ");
            text.push_str(&cause);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cause_is_printed_once() {
        for (case, causes, expected) in [
            (
                "line break",
                &["`a\nerror: b` is unknown"][..],
                "error: `a\\u{a}error: b` is unknown",
            ),
            ("no cause", &["it broke"][..], "error: it broke"),
            (
                "new cause",
                &["refused", "no answer"],
                "error: no answer: refused",
            ),
            (
                "cause named before",
                &["refused", "no answer: refused", "status"],
                "error: status: no answer: refused",
            ),
        ] {
            let (root, more) = causes.split_first().unwrap_or((&"", &[]));
            let error = more.iter().fold(anyhow::anyhow!("{root}"), |error, text| {
                error.context(text.to_string())
            });
            assert_eq!(OutputFormat::Text.error(&error), expected, "{case}");
        }
    }

    #[test]
    fn errors_for_programs_have_status_and_problems() {
        let problem = Problem::of_file("a.yaml", "is\nwrong");
        let refused = Refused {
            code: None,
            status: 400,
            detail: "refused".to_owned(),
            problems: vec![problem.clone()],
        };
        for (error, status, message) in [
            (anyhow::Error::new(refused), json!(400), "refused"),
            (
                anyhow::Error::new(Problems::from(problem)),
                Value::Null,
                "the files are not valid",
            ),
        ] {
            let shown = OutputFormat::Json.error(&error);
            assert_eq!(shown.lines().count(), 1, "{shown}");
            let shown: Value = serde_json::from_str(&shown).unwrap();
            assert_eq!(shown["status"], status);
            assert_eq!(shown["error"], message);
            assert_eq!(shown["problems"][0]["message"], "is\nwrong");
        }
    }

    #[test]
    fn urgent_lines_are_red_and_heads_bold() {
        let text = paint("needs attention:\n  shop: v2 fails\n\nSERVICE  FOR\nshop     3m");
        let expected = "\u{1b}[31mneeds attention:\u{1b}[0m\n\u{1b}[31m  shop: v2 fails\u{1b}[0m\n\n\u{1b}[1mSERVICE  FOR\u{1b}[0m\nshop     3m";
        assert_eq!(text, expected);
    }

    #[test]
    fn format_is_found_in_a_broken_command_line() {
        let of = |args: &[&str]| OutputFormat::of_broken(args.iter().map(OsString::from));
        assert_eq!(
            of(&["ombre", "wat", "--output", "json"]),
            OutputFormat::Json
        );
        assert_eq!(of(&["ombre", "--output=json", "wat"]), OutputFormat::Json);
        assert_eq!(of(&["ombre", "wat", "-o", "json"]), OutputFormat::Json);
        assert_eq!(of(&["ombre", "wat", "-oyaml"]), OutputFormat::Yaml);
        assert_eq!(of(&["ombre", "wat", "json"]), OutputFormat::Text);
    }
}
