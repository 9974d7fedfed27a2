//! The endpoints of a release as a table, for terminals, logs and Markdown. Clients choose the paths.

use std::fmt::Display;

use console::truncate_str;
use ombre_release::evidence::{EndpointRow, EndpointTable, Sides};
use ombre_release::finding::Measure;
use ombre_runtime::terminal::escaped;

use super::table::{optional, table};

/// A build's ID is cut to this width in headings.
const ID_WIDTH: usize = 12;
const NARROWEST_ENDPOINT: usize = 24;

/// The heading, a line for each row, and the footnotes. Long paths are cut to fit `width`.
pub(super) fn lines(endpoints: &EndpointTable, width: usize) -> Vec<String> {
    let mut rows = cells(endpoints);
    let widest = table(&rows)
        .lines()
        .map(|it| it.chars().count())
        .max()
        .unwrap_or_default();
    let longest = rows
        .iter()
        .map(|[name, ..]| name.chars().count())
        .max()
        .unwrap_or_default();
    let room = longest
        .saturating_sub(widest.saturating_sub(width))
        .max(NARROWEST_ENDPOINT);
    for [name, ..] in &mut rows {
        *name = truncate_str(name, room, "…").into_owned();
    }
    table(&rows)
        .lines()
        .map(str::to_owned)
        .chain(footnotes(endpoints))
        .collect()
}

/// Paragraphs of plain text, and then the table.
pub(super) fn markdown(paragraphs: &[String], endpoints: &EndpointTable) -> String {
    let mut rows = Vec::from_iter(
        cells(endpoints)
            .iter()
            .map(|row| format!("| {} |", row.each_ref().map(|it| literal(it)).join(" | "))),
    );
    if !rows.is_empty() {
        rows.insert(1, "| --- | ---: | ---: | ---: | --- |".to_owned());
    }
    let blocks = paragraphs
        .iter()
        .map(|it| literal(it.trim()))
        .chain([rows.join("\n")])
        .chain(footnotes(endpoints));
    blocks.map(|block| block + "\n\n").collect()
}

/// The end of an image reference, or the start of a commit.
pub(super) fn short_id(build: &str) -> String {
    let tag = build.rsplit([':', '/']).next().unwrap_or_default();
    truncate_str(&escaped(tag), ID_WIDTH, "…").into_owned()
}

fn cells(endpoints: &EndpointTable) -> Vec<[String; 5]> {
    let EndpointTable { builds, rows, .. } = endpoints;
    if rows.is_empty() {
        return Vec::new();
    }
    // Only the newest users of a busy endpoint are kept, but all its failures.
    let has_users = !endpoints.is_sampled && rows.iter().any(|row| row.users != Sides::default());
    let has_difference = rows.iter().any(|row| row.difference.is_some());
    let counted = if has_users { "USERS" } else { "REQUESTS" };
    let counted = format!(
        "{counted} {} / {}",
        short_id(&builds.candidate),
        short_id(&builds.stable)
    );
    let heading = [
        "ENDPOINT",
        &counted,
        "FAILED",
        "P95 ms",
        if has_difference { "DIFFERENCE" } else { "" },
    ];
    let users = pairs(
        rows.iter()
            .map(|it| if has_users { it.users } else { it.requests }),
        |it| it,
    );
    let failed = pairs(rows.iter().map(|it| it.failed), |it| it);
    let latency = pairs(rows.iter().map(|it| it.p95_ms), optional);
    let rows =
        rows.iter()
            .zip(users)
            .zip(failed)
            .zip(latency)
            .map(|(((row, users), failed), latency)| {
                [
                    escaped(&row.endpoint).into_owned(),
                    users,
                    failed,
                    latency,
                    difference(row),
                ]
            });
    [heading.map(str::to_owned)]
        .into_iter()
        .chain(rows)
        .collect()
}

fn difference(row: &EndpointRow) -> String {
    let text = row.difference.clone().unwrap_or_default();
    // Failures have a column of their own.
    match row.affected.filter(|_| text != Measure::Failed.to_string()) {
        Some(Sides { candidate, stable }) => format!("{text} ({candidate} / {stable} users)"),
        None => text,
    }
}

/// A column of `candidate / stable`, with the slashes in line.
fn pairs<T, D: Display>(
    values: impl Iterator<Item = Sides<T>> + Clone,
    show: fn(T) -> D,
) -> impl Iterator<Item = String> {
    let width = values
        .clone()
        .map(|it| show(it.candidate).to_string().len())
        .max()
        .unwrap_or_default();
    values.map(move |it| format!("{:>width$} / {}", show(it.candidate), show(it.stable)))
}

fn footnotes(endpoints: &EndpointTable) -> impl Iterator<Item = String> {
    let omitted = (endpoints.omitted > 0).then(|| format!("and {} more", endpoints.omitted));
    let sampled = endpoints
        .is_sampled
        .then(|| "busy endpoints show a sample of their requests".to_owned());
    omitted.into_iter().chain(sampled)
}

fn literal(text: &str) -> String {
    let mut literal = String::new();
    for character in escaped(text).chars() {
        if r"\`*_[]<>|&#~$".contains(character) {
            literal.push('\\');
        }
        literal.push(character);
    }
    literal
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn with_path(path: &str) -> EndpointTable {
        let both = json!({ "candidate": 4, "stable": 118 });
        let row = json!({ "endpoint": path, "users": both, "requests": both, "failed": both, "p95_ms": both });
        let builds = json!({ "candidate": "registry.example.com/shop:r2", "stable": "r1" });
        serde_json::from_value(
            json!({ "builds": builds, "rows": [row], "omitted": 0, "samples": [], "warnings": [] }),
        )
        .unwrap()
    }

    #[test]
    fn path_stays_text() {
        let table = with_path("GET /<b>|[a](b)*\x1b[2J\n");
        assert!(lines(&table, 200)[1].starts_with(r"GET /<b>|[a](b)*\u{1b}[2J\u{a}  4 / 118"));
        let markdown = markdown(&["  # <i>".to_owned()], &table);
        assert!(
            markdown.starts_with("\\# \\<i\\>\n\n| ENDPOINT | USERS r2 / r1 |"),
            "{markdown}"
        );
        assert!(
            markdown.contains(r"| GET /\<b\>\|\[a\](b)\*\\u{1b}\[2J\\u{a} | 4 / 118 |"),
            "{markdown}"
        );
    }

    #[test]
    fn difference_has_its_users_and_a_sample_is_marked() {
        let mut table = with_path("POST /pay");
        table.is_sampled = true;
        table.rows[0].difference = Some("got 403".to_owned());
        table.rows[0].affected = Some(Sides {
            candidate: 4,
            stable: 0,
        });
        let lines = lines(&table, 200);
        assert!(lines[1].ends_with("got 403 (4 / 0 users)"), "{lines:?}");
        assert!(lines[2].contains("a sample"), "{lines:?}");
    }

    #[test]
    fn long_path_gives_way_to_the_numbers() {
        let line = &lines(&with_path(&"/orders".repeat(20)), 80)[1];
        assert_eq!(line.chars().count(), 80, "{line}");
        assert!(line.contains("…  4 / 118"), "{line}");
    }
}
