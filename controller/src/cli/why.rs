//! `ombre why`: the last moves of a release with their evidence, and what comes next.

use ombre_api::history::EntryKind;
use ombre_api::records::HistoryEntry;
use ombre_api::services::ServiceDetail;
use ombre_api::timestamp::short;
use ombre_api::whole::Whole;
use ombre_runtime::terminal::{escaped, exemplar};
use serde_json::json;

use super::controller_client::{ControllerArgs, ControllerClient, is_not_found};
use super::endpoint_table;
use super::history::Entries;
use super::output::OutputFormat;
use super::status::service::window;

/// The endpoints that are shown without `--output wide`.
const ROWS: usize = 20;

/// Whether an entry moves a release or asks for an operator. An edit of the policy does when it gave users another version.
fn is_move(entry: &HistoryEntry) -> bool {
    use EntryKind::{Alert, Begun, Build, Override, Promoted, Test, Transition};
    let moves = [Begun, Build, Transition, Promoted, Alert, Override, Test].map(EntryKind::name);
    moves.contains(&&*entry.kind) || entry.moved_users() > Some(0.0)
}

/// `ombre why`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct WhyArgs {
    /// The controller.
    #[command(flatten)]
    pub at: ControllerArgs,
    /// The name of the service.
    pub service: String,
    /// The number of transitions to show.
    #[arg(long, default_value_t = 5)]
    pub limit: usize,
}

/// Prints the last moves, newest first.
pub(crate) fn run(args: &WhyArgs, output: OutputFormat) -> anyhow::Result<()> {
    let client = ControllerClient::new(&args.at)?;
    let release = match client.release(&args.service) {
        Ok(release) => Some(release),
        // People may have decided something about a service without a release.
        Err(error) if is_not_found(&error) => None,
        Err(error) => return Err(error),
    };
    let mut entries = Entries::of(&client, Some(&args.service))?;
    let mut moves = Vec::new();
    while moves.len() < args.limit
        && let Some(entry) = entries.next()?
    {
        if is_move(&entry) {
            moves.push(entry);
        }
    }
    let mut endpoints = client.endpoints(&args.service);
    let answer = json!({ "moves": moves, "release": release, "endpoints": endpoints });
    if output != OutputFormat::Wide {
        endpoints.truncate(ROWS);
    }
    let mut lines = vec![why(&moves, release.as_deref())];
    lines.extend(endpoints.rows.first().map(|_| String::new()));
    lines.extend(endpoint_table::lines(&endpoints, usize::MAX));
    lines.extend(
        endpoints
            .warnings
            .iter()
            .map(|it| format!("warning: {}", escaped(it))),
    );
    output.print(&answer, lines.join("\n"))
}

fn why(moves: &[Whole<HistoryEntry>], detail: Option<&ServiceDetail>) -> String {
    let mut lines = Vec::new();
    let mut shown = Vec::new();
    for entry in moves {
        lines.push(format!("{} {}", short(entry.at), escaped(entry.sentence())));
        // The steps of one fail-back have the same exemplars.
        let exemplars = entry.exemplars();
        if !exemplars.is_empty() && exemplars != shown {
            lines.extend(
                exemplar::lines(&exemplars)
                    .iter()
                    .map(|line| format!("  {line}")),
            );
            shown = exemplars;
        }
        lines.extend(entry.rule().map(|it| format!("  rule: {}", escaped(it))));
    }
    if lines.is_empty() {
        lines.push("no traffic changes yet".to_owned());
    }
    if let Some(ServiceDetail {
        release, details, ..
    }) = detail
    {
        let judged = release.judgement.as_ref().filter(|_| !details.is_empty());
        lines.extend(judged.map(|judged| format!("current analysis (last {}):", window(judged))));
        lines.extend(
            details
                .iter()
                .map(|it| format!("  {}: {}", escaped(&it.topic), escaped(&it.text))),
        );
        lines.push(format!("next: {}", escaped(&release.next)));
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn edits_that_move_users_are_moves() {
        let edit = |users: Value| json!({ "kind": "policy", "detail": { "file": "policy.yaml", "change": { "users": users } } });
        for (name, entry, expected) in [
            ("a step", json!({ "kind": "transition" }), true),
            ("a command", json!({ "kind": "command" }), false),
            (
                "an edit that moves users",
                edit(json!({ "other_version": 12.5 })),
                true,
            ),
            (
                "an edit that moves none",
                edit(json!({ "other_version": 0.0 })),
                false,
            ),
            ("an edit of a weight", edit(Value::Null), false),
        ] {
            let entry = json!({ "id": 1, "at": 0, "service": "shop", "kind": entry["kind"], "detail": entry["detail"] });
            let entry = serde_json::from_value(entry).unwrap();
            assert_eq!(is_move(&entry), expected, "{name}");
        }
    }
}
