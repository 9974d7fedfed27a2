//! The view of a release that a terminal redraws.

use std::env;

use console::{Style, Term, measure_text_width, truncate_str};
use ombre_api::stages::Stages;
use ombre_api::timestamp::span;
use ombre_release::duration::Millis;
use ombre_release::evidence::EndpointTable;
use ombre_runtime::terminal::escaped;

use super::endpoint_table::{self, short_id};
use super::output::OutputFormat;

/// A wider heading is hard to read.
const HEADING_WIDTH: usize = 79;

/// Standard error, if it is a terminal.
pub(super) struct Screen {
    terminal: Term,
    /// The widths of the lines that the next view replaces.
    drawn: Vec<usize>,
}

/// Where a release stands.
pub(super) struct View {
    pub(super) service: String,
    pub(super) stages: Stages,
    /// In percent.
    pub(super) share: f64,
    pub(super) is_promoted: bool,
    pub(super) endpoints: EndpointTable,
}

impl Screen {
    /// Some CI systems give their jobs a terminal, and keep all that it has shown.
    pub(super) fn open(output: OutputFormat) -> Option<Self> {
        let terminal = Term::buffered_stderr();
        let is_log = env::var("CI").is_ok_and(|it| it == "true")
            || env::var("TERM").is_ok_and(|it| it == "dumb");
        (output.is_text() && terminal.is_term() && !is_log).then(|| Self {
            terminal,
            drawn: Vec::new(),
        })
    }

    /// Replaces the last view. Sentences follow it.
    pub(super) fn draw(&mut self, view: Option<View>, sentences: &[String]) {
        let height = usize::from(self.terminal.size().0).saturating_sub(1);
        let sentences = Vec::from_iter(sentences.iter().flat_map(|it| self.wrap(it)));
        let mut lines = Vec::new();
        if let Some(mut view) = view {
            lines.push(view.heading(self.width().min(HEADING_WIDTH)));
            lines.extend(
                textwrap::wrap(&view.stages(), self.width())
                    .into_iter()
                    .map(String::from),
            );
            // Two blank lines, the table's heading, and the number of omitted rows.
            view.endpoints
                .truncate(height.saturating_sub(lines.len() + sentences.len() + 4));
            lines.push(String::new());
            lines.extend(self.table(&view.endpoints));
        }
        lines.extend(sentences);
        lines.truncate(height);
        self.replace(&lines);
    }

    /// Replaces the last view by these lines. A terminal that has gone does not end a release.
    pub(super) fn replace(&mut self, lines: &[String]) {
        let width = self.width();
        // The terminal may have become narrower, and have wrapped them.
        let rows = self
            .drawn
            .drain(..)
            .map(|it| it.div_ceil(width).max(1))
            .sum();
        let _ = self.terminal.clear_last_lines(rows);
        for line in lines {
            let line = truncate_str(line, width, "…");
            self.drawn.push(measure_text_width(&line));
            let _ = self.terminal.write_line(&line);
        }
        let _ = self.terminal.flush();
    }

    /// The table in color, and a blank line.
    pub(super) fn table(&self, endpoints: &EndpointTable) -> Vec<String> {
        let lines = endpoint_table::lines(endpoints, self.width())
            .into_iter()
            .enumerate();
        let painted = lines.map(|(number, line)| {
            match number.checked_sub(1).map(|it| endpoints.rows.get(it)) {
                None => paint(Style::new().bold(), &line),
                Some(Some(row)) if row.difference.is_some() => paint(Style::new().red(), &line),
                Some(_) => line,
            }
        });
        painted
            .chain(endpoints.rows.first().map(|_| String::new()))
            .collect()
    }

    /// Breaks a sentence at its spaces.
    pub(super) fn wrap(&self, sentence: &str) -> Vec<String> {
        let options = textwrap::Options::new(self.width())
            .subsequent_indent("  ")
            .word_splitter(textwrap::WordSplitter::NoHyphenation);
        textwrap::wrap(&escaped(sentence), options)
            .into_iter()
            .map(String::from)
            .collect()
    }

    fn width(&self) -> usize {
        self.terminal.size().1.max(1).into()
    }
}

impl View {
    fn heading(&self, width: usize) -> String {
        let builds = &self.endpoints.builds;
        let service = paint(Style::new().bold(), &escaped(&self.service));
        let title = format!(
            "{service}  {} -> {}",
            short_id(&builds.stable),
            short_id(&builds.candidate)
        );
        let left = self
            .stages
            .left_ms
            .filter(|it| *it >= 1000)
            .map(|it| format!(" {} left", span(Millis::new(it))));
        let rest = width.saturating_sub(measure_text_width(&title));
        format!("{title}{:>rest$}", left.unwrap_or_default())
    }

    fn stages(&self) -> String {
        let Stages {
            shares,
            has_watch,
            has_home,
            is_returning,
            is_rolling,
            ..
        } = &self.stages;
        let mut names = vec!["deploy".to_owned()];
        names.extend(shares.iter().map(|share| format!("{share}%")));
        names.extend(has_watch.then(|| "watch".to_owned()));
        let current = if *is_returning || *is_rolling {
            names.len()
        } else if self.is_promoted {
            shares.len() + 1
        } else {
            shares.partition_point(|share| *share <= self.share).max(1)
        };
        names.extend(has_home.then(|| "home".to_owned()));
        let stages = names.iter().enumerate().map(|(number, name)| {
            let (sign, style) = match number.cmp(&current) {
                std::cmp::Ordering::Less => ('✓', Style::new().green()),
                std::cmp::Ordering::Equal => ('●', Style::new().cyan().bold()),
                std::cmp::Ordering::Greater => ('○', Style::new().dim()),
            };
            paint(style, &format!("{sign} {name}"))
        });
        Vec::from_iter(stages).join("  ")
    }
}

/// `NO_COLOR` turns the style off.
fn paint(style: Style, text: &str) -> String {
    style.for_stderr().apply_to(text).to_string()
}
