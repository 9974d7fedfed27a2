//! Translates the steps and facts of a release to today's names. `tests/compat/removed.txt` lists what has gone.

use super::fixtures::lines;

const REMOVED: &str = include_str!("../../compat/removed.txt");

/// A step or a fact under today's names. `None` if it is about something that has no successor.
pub(super) fn translated(text: &str) -> Option<String> {
    lines(REMOVED).try_fold(text.to_owned(), |text, line| {
        let (old, new) = match line.split_once(" => ") {
            Some((old, new)) => (old, Some(new)),
            None => (line, None),
        };
        match around(&text, old) {
            Some((before, after)) => Some(format!("{before}{}{after}", new?)),
            None => Some(text),
        }
    })
}

/// The text before and after a whole name.
fn around<'t>(text: &'t str, name: &str) -> Option<(&'t str, &'t str)> {
    let (before, after) = text.split_once(name)?;
    let begins = before.is_empty() || name.starts_with(['.', ',']);
    let ends = !after.starts_with(|next: char| next.is_alphanumeric() || "_-".contains(next));
    (begins && ends).then_some((before, after))
}

#[test]
fn only_whole_names_are_translated() {
    for (recorded, expected) in [
        (
            "$.state.turn is number",
            Some("$.state.decision_id is number"),
        ),
        ("$.state.turned is number", Some("$.state.turned is number")),
        ("ombre_nodes gauge", None),
        ("$.store_error", None),
        (
            "GET /v1/status answers $.store_error",
            Some("GET /v1/status answers $.store_error"),
        ),
    ] {
        assert_eq!(translated(recorded).as_deref(), expected);
    }
}
