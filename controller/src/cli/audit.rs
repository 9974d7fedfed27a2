//! `ombre audit`: who changed something, and who tried to.

use ombre_api::records::AuditRecord;
use ombre_api::timestamp::short;
use ombre_api::whole::{Page, Whole};
use ombre_release::duration::Moment;
use ombre_runtime::terminal::escaped;
use serde_json::{Value, json};

use super::controller_client::{ControllerArgs, ControllerClient, service_name, typed};
use super::output::OutputFormat;
use super::table::{headed, optional, plain};
use super::values::since;

/// Entries that are asked for at once.
const PAGE: usize = 1000;

/// `ombre audit`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct AuditArgs {
    /// The controller.
    #[command(flatten)]
    pub at: ControllerArgs,
    /// Only show entries since this time: a duration ago (`7d`), a UTC time (`2026-12-01T08:00:00Z`) or a time with an
    /// offset (`10:03+01:00`).
    #[arg(long, value_name = "TIME", default_value = "7d", value_parser = since)]
    pub since: Moment,
    /// Only show entries for this service.
    #[arg(long)]
    pub service: Option<String>,
    /// The maximum number of entries to show. Defaults to all.
    #[arg(long)]
    pub limit: Option<usize>,
}

/// Prints the whole audit log since a time, newest first.
pub(crate) fn run(args: &AuditArgs, output: OutputFormat) -> anyhow::Result<()> {
    let client = ControllerClient::new(&args.at)?;
    let since = args.since.unix_millis();
    let mut query = format!("/v1/audit?limit={PAGE}&since={since}");
    if let Some(service) = &args.service {
        query.push_str("&service=");
        query.push_str(service_name(service)?);
    }
    let mut entries: Vec<Whole<AuditRecord>> = Vec::new();
    loop {
        let before = entries.last().map(|entry| entry.id);
        let before = before.map_or_else(String::new, |id| format!("&before={id}"));
        let page: Page<_> = typed(client.get(&format!("{query}{before}")))?;
        let known = entries.len();
        entries.extend(page.entries);
        entries.truncate(args.limit.unwrap_or(usize::MAX));
        if entries.len() < known + PAGE {
            break;
        }
    }
    let answer = json!({ "entries": entries });
    output.print(&answer, audit_text(&entries))
}

fn audit_text(records: &[Whole<AuditRecord>]) -> String {
    let head = ["TIME", "WHO", "WHAT", "SERVICE", "OUTCOME", "DETAIL"];
    let rows = records.iter().map(|record| {
        let entry = &record.entry;
        let outcome: &str = entry.outcome.into();
        let outcome = match record.times {
            1 => outcome.to_owned(),
            times => format!("{outcome} {times} times"),
        };
        [
            short(record.at),
            optional(entry.principal.as_ref()),
            entry.action.clone(),
            optional(entry.service.as_ref()),
            outcome,
            detail(&entry.detail),
        ]
    });
    headed(head, rows)
}

/// The fields that have a value. A command reads as it is typed: `set-weight 45`.
fn detail(detail: &Value) -> String {
    let Some(fields) = detail.as_object() else {
        return plain(detail);
    };
    let fields = fields.iter().filter(|(_, value)| !value.is_null());
    let fields = fields.map(|(name, value)| match name.as_str() {
        "command" => plain(value).replacen(':', "", 1).replace('_', "-"),
        _ => format!("{}: {}", escaped(name), plain(value)),
    });
    fields.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_reads_as_it_is_typed() {
        let given = json!({ "command": { "set_weight": 45 }, "reason": "more", "request": null });
        assert_eq!(detail(&given), "set-weight 45, reason: more");
    }

    #[test]
    fn control_characters_forge_no_row() {
        let answer = json!({ "entries": [{
            "id": 1, "at": 1000, "times": 3, "principal": "eve\n1970-01-01T00:00:02.000Z  ann", "outcome": "refused",
            "action": "\u{1b}[2Jpause", "detail": { "reason": "a\r\nb\u{9b}2J\u{202e}" },
        }] });
        let page: Page<_> = serde_json::from_value(answer).unwrap();
        let text = audit_text(&page.entries);
        assert_eq!(text.lines().count(), 2, "{text}");
        assert!(text.contains("refused 3 times"), "{text}");
        assert!(
            text.lines().all(|line| !line.chars().any(char::is_control)),
            "{text}"
        );
        assert!(!text.contains('\u{202e}'), "{text}");
    }
}
