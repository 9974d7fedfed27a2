//! `ombre history`: what happened to services, a sentence each.

use std::cmp::Reverse;
use std::collections::VecDeque;

use ombre_api::history::EntryKind;
use ombre_api::records::HistoryEntry;
use ombre_api::timestamp::short;
use ombre_api::whole::{Page, Whole};
use ombre_release::duration::Moment;
use serde_json::json;

use super::controller_client::{ControllerArgs, ControllerClient, service_name, typed};
use super::output::OutputFormat;
use super::table::headed;
use super::values::since;

/// Entries that are asked for at once.
const PAGE: usize = 200;
/// Without other options.
const USUAL: usize = 30;

/// `ombre history`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct HistoryArgs {
    /// The controller.
    #[command(flatten)]
    pub at: ControllerArgs,
    /// Only show entries for this service.
    pub service: Option<String>,
    /// Only show entries since this time: a duration ago (`7d`), a UTC time (`2026-12-01T08:00:00Z`) or a time with an
    /// offset (`10:03+01:00`).
    #[arg(long, value_name = "TIME", value_parser = since)]
    pub since: Option<Moment>,
    /// The maximum number of entries to show. Defaults to 30, or to all with `--since`.
    #[arg(long)]
    pub limit: Option<usize>,
}

/// The entries of the history, newest first, read page by page.
pub(super) struct Entries<'c> {
    client: &'c ControllerClient,
    query: String,
    page: VecDeque<Whole<HistoryEntry>>,
    /// The last entry of the page before; `None` at the beginning.
    last: Option<u64>,
    is_over: bool,
}

/// Prints the history.
pub(crate) fn run(args: &HistoryArgs, output: OutputFormat) -> anyhow::Result<()> {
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
        && Some(entry.at) >= args.since
    {
        found.push(entry);
    }
    // Across pages too.
    sort_by_time(&mut found);
    let answer = json!({ "entries": found });
    output.print(&answer, history_text(&found, args.since))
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
    pub(super) fn next(&mut self) -> anyhow::Result<Option<Whole<HistoryEntry>>> {
        if self.page.is_empty() && !self.is_over {
            let before = self.last.take();
            let before = before.map_or_else(String::new, |id| format!("&before={id}"));
            let page: Page<_> = typed(self.client.get(&format!("{}{before}", self.query)))?;
            self.page = page.entries.into();
            self.is_over = self.page.len() < PAGE;
            self.last = self.page.back().map(|entry| entry.id);
            sort_by_time(self.page.make_contiguous());
        }
        Ok(self.page.pop_front())
    }
}

/// The API lists entries in the order of storage. A policy edit is stored in the background, often after the transitions
/// that it caused.
fn sort_by_time(entries: &mut [Whole<HistoryEntry>]) {
    entries.sort_by_key(|entry| Reverse((entry.at, entry.id)));
}

/// Whether a command has moved the release at once: the move names who asked for it, and why.
fn is_told_by(entry: &HistoryEntry, newer: &HistoryEntry) -> bool {
    let is_same = (entry.at, &entry.service) == (newer.at, &newer.service);
    entry.kind == EntryKind::Command.name() && newer.kind == EntryKind::Transition.name() && is_same
}

fn history_text(entries: &[Whole<HistoryEntry>], since: Option<Moment>) -> String {
    let mut rows = Vec::new();
    let mut newer = None;
    for entry in entries {
        if !newer
            .replace(&entry.view)
            .is_some_and(|newer| is_told_by(entry, newer))
        {
            rows.push([
                short(entry.at),
                entry.service.clone(),
                entry.sentence().to_owned(),
            ]);
        }
    }
    match (rows.len(), since) {
        (0, Some(since)) => format!("no history since {}", short(since)),
        (0, None) => "no history yet".to_owned(),
        _ => headed(["TIME", "SERVICE", "MESSAGE"], rows),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entry_that_was_stored_late_is_sorted_by_its_time() {
        let mut entries = [(4, 1900), (3, 2000), (2, 2000), (1, 1000)].map(|(id, at)| {
            let entry =
                json!({ "id": id, "at": at, "service": "shop", "kind": "policy", "detail": {} });
            serde_json::from_value(entry).unwrap()
        });
        sort_by_time(&mut entries);
        assert_eq!(entries.map(|entry| entry.id), [3, 2, 4, 1]);
    }

    #[test]
    fn entry_is_one_line_with_its_sentence() {
        let entry = |detail| {
            [serde_json::from_value(json!({ "id": 1, "at": 1000, "service": "shop", "kind": "transition", "detail": detail })).unwrap()]
        };
        let text = history_text(
            &entry(json!({ "text": "v2 rolled back from 5%\u{1b}" })),
            None,
        );
        let expected = "1970-01-01T00:00:01Z  shop     v2 rolled back from 5%\\u{1b}";
        assert_eq!(text.lines().next_back(), Some(expected));
        let old = history_text(&entry(json!({})), None);
        assert!(old.ends_with("shop     transition"), "{old}");
        let quiet = history_text(&[], Some(Moment::from_unix_millis(1000)));
        assert_eq!(quiet, "no history since 1970-01-01T00:00:01Z");
    }
}
