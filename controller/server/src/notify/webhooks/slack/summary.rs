//! The sentence that announces the start or the result of a release.

use ombre_api::history::EntryKind;
use ombre_api::records::HistoryEntry;
use ombre_api::releases::{ReleaseRecord, ReleaseResult};
use ombre_api::timestamp::span;
use ombre_release::duration::Millis;

/// The length of a commit's ID, and that of its abbreviation.
const COMMIT: usize = 40;
const SHORT: usize = 10;

/// `entry` has just changed the record.
pub(super) fn of(record: &ReleaseRecord, entry: &HistoryEntry) -> String {
    let is_of_slot = entry.kind == EntryKind::Build.name();
    let took = span(Millis::new(
        entry.at.unix_millis().saturating_sub(record.started),
    ));
    let build = &record.build;
    let cause = record.cause.as_deref().unwrap_or("see `ombre history`");
    let news = match record.result {
        ReleaseResult::HomeFailed => format!(
            "build {build} serves all users from the canary, but has not been deployed to home: {cause}. Later builds wait for it: if its job has ended, rerun it"
        ),
        _ if !is_of_slot => entry.sentence().to_owned(),
        ReleaseResult::Running => format!("the release of build {build} has started"),
        ReleaseResult::Promoted => format!("build {build} is promoted, after {took}"),
        ReleaseResult::Failed => format!("build {build} got no users: {cause}"),
        _ => return entry.sentence().to_owned(),
    };
    match (&record.actor, &record.reason) {
        (Some(actor), Some(reason)) => format!("{news}\nReleased by {actor}: {reason}"),
        (Some(actor), None) => format!("{news}\nReleased by {actor}"),
        (None, _) => news,
    }
}

/// Abbreviates the commits that a sentence names as builds. A command needs the whole ID, so `--build` keeps it.
pub(super) fn with_short_ids(sentence: &str) -> String {
    let mut previous = "";
    let words = sentence.split(' ').map(|word| {
        let rest = word.trim_start_matches(|it: char| it.is_ascii_hexdigit());
        let is_build = std::mem::replace(&mut previous, word).trim_start_matches('(') == "build";
        match word.get(..SHORT) {
            Some(start) if is_build && word.len() - rest.len() >= COMMIT => {
                format!("{start}{rest}")
            }
            _ => word.to_owned(),
        }
    });
    Vec::from_iter(words).join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commits_are_abbreviated_outside_commands() {
        let id = "0123456789".repeat(4);
        let sentence = format!("build {id}, not build r2: run `--build {id}`");
        let expected = format!("build 0123456789, not build r2: run `--build {id}`");
        assert_eq!(with_short_ids(&sentence), expected);
    }
}
