//! `ombre history`: what happened to services, a sentence each.

use std::collections::VecDeque;

use ombre_release::duration::Moment;
use serde_json::{Value, json};

use super::controller_client::{ControllerArgs, ControllerClient, service_name};
use super::output::OutputFormat;
use super::table::{field, items, moment, table, time};
use super::values::since;
use crate::timestamp::short;

/// Entries that are asked for at once.
const PAGE: usize = 200;
/// Without other options.
const USUAL: usize = 30;

/// `ombre history`.
#[derive(Clone, Debug, clap::Args)]
pub struct HistoryArgs {
    /// The controller.
    #[command(flatten)]
    pub at: ControllerArgs,
    /// Only this service.
    pub service: Option<String>,
    /// Only entries since then: a span before now, such as `7d`, or a time in UTC, such as
    /// `2026-12-01T08:00:00Z`, or with an offset, such as `10:03+01:00`.
    #[arg(long, value_name = "TIME", value_parser = since)]
    pub since: Option<Moment>,
    /// The largest number of entries. Without it 30, or all with `--since`.
    #[arg(long)]
    pub limit: Option<usize>,
}

/// The entries of the history, newest first, read page by page.
pub(super) struct Entries<'c> {
    client: &'c ControllerClient,
    query: String,
    page: VecDeque<Value>,
    /// The last entry of the page before; `None` at the beginning.
    last: Option<String>,
    is_over: bool,
}

/// Prints the history.
pub fn run(args: &HistoryArgs, output: OutputFormat) -> anyhow::Result<()> {
    let client = ControllerClient::new(&args.at)?;
    let limit = match (args.limit, args.since) {
        (Some(limit), _) => limit,
        (None, Some(_)) => usize::MAX,
        (None, None) => USUAL,
    };
    let mut entries = Entries::of(&client, args.service.as_deref())?;
    let mut found = Vec::new();
    while found.len() < limit
        && let Some(entry) = entries.next()?
        && moment(entry.get("at")) >= args.since
    {
        found.push(entry);
    }
    let answer = json!({ "entries": found });
    output.print(&answer, history_text(&answer, args.since))
}

impl<'c> Entries<'c> {
    /// Those of one service, or of all.
    pub(super) fn of(client: &'c ControllerClient, service: Option<&str>) -> anyhow::Result<Self> {
        let mut query = format!("/v1/history?limit={PAGE}");
        if let Some(service) = service {
            query.push_str("&service=");
            query.push_str(service_name(service)?);
        }
        Ok(Self {
            client,
            query,
            page: VecDeque::new(),
            last: None,
            is_over: false,
        })
    }

    /// The next entry; `None` after the oldest one.
    pub(super) fn next(&mut self) -> anyhow::Result<Option<Value>> {
        if self.page.is_empty() && !self.is_over {
            let before = self.last.take();
            let before = before.map_or_else(String::new, |id| format!("&before={id}"));
            let answer = self.client.get(&format!("{}{before}", self.query))?;
            self.page = items(&answer, "entries").cloned().collect();
            self.is_over = self.page.len() < PAGE;
            self.last = self.page.back().map(|entry| field(entry, "/id"));
        }
        Ok(self.page.pop_front())
    }
}

/// What happened. An entry whose detail cannot be read has no sentence.
pub(super) fn sentence(entry: &Value) -> String {
    match entry.pointer("/detail/text") {
        Some(_) => field(entry, "/detail/text"),
        None => field(entry, "/kind"),
    }
}

/// Whether a command has moved the release at once: the move names who asked for it, and why.
fn is_told_by(entry: &Value, newer: &Value) -> bool {
    let is = |entry: &Value, kind: &str| field(entry, "/kind") == kind;
    let is_same = ["at", "service"].map(|name| entry.get(name) == newer.get(name));
    is(entry, "command") && is(newer, "transition") && is_same == [true; 2]
}

fn history_text(answer: &Value, since: Option<Moment>) -> String {
    let mut rows = vec![["TIME", "SERVICE", "WHAT HAPPENED"].map(str::to_owned)];
    let mut newer = &Value::Null;
    for entry in items(answer, "entries") {
        if !is_told_by(entry, newer) {
            rows.push([time(entry), field(entry, "/service"), sentence(entry)]);
        }
        newer = entry;
    }
    match (rows.len(), since) {
        (1, Some(since)) => format!("nothing has happened since {}", short(since)),
        (1, None) => "nothing has happened yet".to_owned(),
        _ => table(&rows).trim_end().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entry_is_one_line_with_its_sentence() {
        let entry = |detail| json!({ "entries": [{ "id": 1, "at": 1000, "service": "shop", "kind": "transition", "detail": detail }] });
        let text = history_text(
            &entry(json!({ "text": "v2 failed back from 5%\u{1b}" })),
            None,
        );
        let expected = "1970-01-01T00:00:01Z  shop     v2 failed back from 5%\\u{1b}";
        assert_eq!(text.lines().next_back(), Some(expected));
        let old = history_text(&entry(json!({})), None);
        assert!(old.ends_with("shop     transition"), "{old}");
        let quiet = history_text(&json!({}), Some(Moment::from_unix_millis(1000)));
        assert_eq!(quiet, "nothing has happened since 1970-01-01T00:00:01Z");
    }
}
