//! Records what an edit of the policy changed: in which file, what, and whom it moved. It is no condition for publishing:
//! comparing many services takes seconds.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs;
use std::sync::Arc;

use ombre_api::history::HistoryEvent;
use ombre_language::changes::{ChangeKind, FieldChange, ServiceChange, changed_services};
use ombre_plan::decisions::DecisionTable;
use ombre_release::duration::Moment;
use ombre_runtime::clock::wall;
use ombre_runtime::files::StoredFiles;
use ombre_runtime::terminal::escaped;
use ombre_store::{NewEntry, StoredRelease};
use parking_lot::Mutex;
use tokio::task::spawn_blocking;
use tracing::warn;

use super::{ActivePolicy, Publisher};
use crate::policies::preview::{InForce, Moved, decisions_under};

/// The most fields that a sentence names.
const MOST_FIELDS: usize = 3;
/// The digits of a commit that people read.
const SHORT_COMMIT: usize = 7;
/// Each waiting edit keeps a compiled policy in memory, so further ones are merged into the last.
const MOST_WAITING: usize = 8;

/// An edit that the history does not have yet.
struct Edit {
    before: ActivePolicy,
    after: ActivePolicy,
    /// The releases before the edit. The release loop follows an edit a moment after it is published, so the users that it
    /// moves are computed as for a preview.
    releases: Vec<StoredRelease>,
    /// Precedes the publication, and so the entries that it causes.
    at: Moment,
}

/// Edits are compared on one thread, so that a burst of them cannot starve the release loop.
#[derive(Default)]
pub(super) struct EditQueue {
    /// `None` while no thread is recording.
    waiting: Mutex<Option<VecDeque<Edit>>>,
}

impl EditQueue {
    /// Returns whether the caller must start the recording thread.
    fn push(&self, edit: Edit) -> bool {
        let mut waiting = self.waiting.lock();
        let was_idle = waiting.is_none();
        let edits = waiting.get_or_insert_default();
        match edits.get_mut(MOST_WAITING - 1) {
            Some(last) => last.after = edit.after,
            None => edits.push_back(edit),
        }
        was_idle
    }

    /// After `None`, the recording thread must exit.
    fn pop(&self) -> Option<Edit> {
        let mut waiting = self.waiting.lock();
        waiting.take_if(|edits| edits.is_empty());
        waiting.as_mut()?.pop_front()
    }
}

impl Publisher {
    /// Writes the difference between `before` and the active policy into the history, in the background.
    pub(crate) fn queue_edit(
        self: &Arc<Self>,
        before: ActivePolicy,
        releases: Vec<StoredRelease>,
        at: Moment,
    ) {
        if let Some(edit) = self.edit_since(before, releases, at)
            && self.edits.push(edit)
        {
            let publisher = Arc::clone(self);
            spawn_blocking(move || {
                while let Some(edit) = publisher.edits.pop() {
                    publisher.save_edit(edit);
                }
            });
        }
    }

    fn edit_since(
        &self,
        before: ActivePolicy,
        releases: Vec<StoredRelease>,
        at: Moment,
    ) -> Option<Edit> {
        let after = self.status().active.filter(|it| it.files != before.files)?;
        Some(Edit {
            before,
            after,
            releases,
            at,
        })
    }

    fn save_edit(&self, edit: Edit) {
        let in_force = InForce::of(&edit.before, edit.releases.into_iter());
        let decisions = &decisions_under(&in_force, &edit.after.compiled, wall());
        let entries = entries(&edit.before, &edit.after, decisions, edit.at);
        if entries.is_empty() {
            return;
        }
        if let Err(error) = self.store.write(|store| store.save_history(&entries)) {
            warn!(%error, "cannot record this policy edit in the history");
        }
    }
}

/// An entry for each service that works otherwise now. `decisions` will hold under `after`.
fn entries(
    before: &ActivePolicy,
    after: &ActivePolicy,
    decisions: &DecisionTable,
    now: Moment,
) -> BTreeMap<String, NewEntry> {
    let [fields_before, fields_after] = [before, after].map(|it| StoredFiles(&it.files).fields());
    let side_before = before.compiled.side(&fields_before, &before.decided.table);
    let side_after = after.compiled.side(&fields_after, decisions);
    let changed = changed_services(&side_before, &side_after, &BTreeSet::new());
    let entries = changed.into_iter().map(|mut change| {
        // The release follows the edit a moment later, or keeps its share: its own entries say whom that moved.
        let is_weight = |field: &FieldChange| {
            field.field == "rollout.weight" && field.before.is_some() && field.after.is_some()
        };
        if change.fields.iter().any(is_weight) {
            change.users = None;
        }
        let defined = match change.change {
            ChangeKind::Removed => before,
            ChangeKind::Added | ChangeKind::Changed => after,
        };
        let files = defined.compiled.policy.files_of_services();
        let mut files = files.filter(|(service, _)| *service == change.service);
        let file = files.next().map_or("the policy", |(_, file)| file);
        let commit = commit(file);
        let text = sentence(&change, file, commit.as_deref());
        let event = HistoryEvent::Policy {
            file: file.to_owned(),
            commit,
            change: (&change).into(),
        };
        (
            change.service.clone(),
            NewEntry::new(now, None, &text, &event),
        )
    });
    entries.collect()
}

/// `policy.yaml was edited: default v1 -> v2; 90% get another version (..)`.
fn sentence(change: &ServiceChange, file: &str, commit: Option<&str>) -> String {
    let file = escaped(file);
    let commit = commit.map(|commit| {
        let short: String = commit.chars().take(SHORT_COMMIT).collect();
        format!(" (commit {short})")
    });
    let file = format!("{file}{}", commit.unwrap_or_default());
    match change.change {
        ChangeKind::Added => return format!("{file} now defines this service"),
        ChangeKind::Removed => {
            return format!(
                "{file} no longer defines this service: its requests go to Envoy's default cluster"
            );
        }
        ChangeKind::Changed => {}
    }
    let fields = change.fields.iter().take(MOST_FIELDS).map(|field| {
        let FieldChange {
            field,
            before,
            after,
        } = field;
        let value = |value: &Option<String>| {
            let value = value.as_deref().map(escaped);
            value.map_or_else(|| "<unset>".to_owned(), Into::into)
        };
        format!("{} {} -> {}", escaped(field), value(before), value(after))
    });
    let mut parts: Vec<String> = fields.collect();
    match change.fields.len().saturating_sub(MOST_FIELDS) {
        0 => {}
        1 => parts.push("1 more field".to_owned()),
        more => parts.push(format!("{more} more fields")),
    }
    let users = change.users.as_ref().map(Moved);
    let users = users.map_or_else(String::new, |users| format!("; {users}"));
    format!("{file} was edited: {}{users}", parts.join(", "))
}

/// The commit of a file that `git-sync` or a deployment has checked out: its real path has a folder with that name.
fn commit(file: &str) -> Option<String> {
    let path = fs::canonicalize(file).ok()?;
    let mut folders = path.iter().filter_map(|folder| folder.to_str());
    let commit = folders.find(|name| {
        name.len() == 40
            && name
                .bytes()
                .all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
    });
    commit.map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{publish, start, text};

    #[test]
    fn edit_is_kept_with_its_file_fields_and_users() {
        let dir = tempfile::tempdir().unwrap();
        let (store, publisher, _) = start(dir.path());
        publish(&publisher, &text("canary"));
        let before = publisher.status().active.unwrap();
        let weighted = text("canary").replace("weight: 10", "weight: 25");
        let ended = weighted.replace("    rollout: { candidate: v2, weight: 25 }\n", "");
        let mut before = before;
        for edited in [&weighted, &ended, &ended] {
            publish(&publisher, edited);
            if let Some(edit) =
                publisher.edit_since(before, Vec::new(), ombre_runtime::clock::wall())
            {
                publisher.save_edit(edit);
            }
            before = publisher.status().active.unwrap();
        }
        let query = serde_json::from_value(json!({ "service": "shop" })).unwrap();
        let history = store.read(|store| store.history(&query)).unwrap();
        let [ended, weighted] = &history[..] else {
            panic!("{history:?}")
        };
        let text = weighted.detail["text"].as_str().unwrap();
        assert_eq!(text, "policy.yaml was edited: rollout.weight 10 -> 25");
        let text = ended.detail["text"].as_str().unwrap();
        assert!(text.contains("% change version"), "{text}");
    }

    #[test]
    fn burst_of_edits_has_one_thread_and_a_bounded_queue() {
        let dir = tempfile::tempdir().unwrap();
        let (store, publisher, _) = start(dir.path());
        publish(&publisher, &text("canary"));
        let starts_thread = |weight: &u32| {
            let before = publisher.status().active.unwrap();
            let edited = text("canary").replace("weight: 10", &format!("weight: {weight}"));
            publish(&publisher, &edited);
            let edit = publisher.edit_since(before, Vec::new(), wall()).unwrap();
            publisher.edits.push(edit)
        };
        assert_eq!(Vec::from_iter((11..=30).filter(starts_thread)), [11]);
        while let Some(edit) = publisher.edits.pop() {
            publisher.save_edit(edit);
        }
        assert!(starts_thread(&31));

        let query = serde_json::from_value(json!({ "service": "shop" })).unwrap();
        let history = store.read(|store| store.history(&query)).unwrap();
        assert_eq!(history.len(), MOST_WAITING);
        for (entry, weights) in history.iter().zip(["17 -> 30", "16 -> 17"]) {
            let expected = format!("policy.yaml was edited: rollout.weight {weights}");
            assert_eq!(entry.detail["text"], expected);
        }
    }

    #[test]
    fn commit_is_that_of_the_checkout() {
        let dir = tempfile::tempdir().unwrap();
        let name = "0123456789abcdef0123456789abcdef01234567";
        let checkout = dir.path().join(name);
        fs::create_dir(&checkout).unwrap();
        fs::write(checkout.join("policy.yaml"), "").unwrap();
        let link = dir.path().join("current");
        std::os::unix::fs::symlink(&checkout, &link).unwrap();
        let found = commit(link.join("policy.yaml").to_str().unwrap());
        assert_eq!(found.as_deref(), Some(name));
        assert_eq!(commit("none.yaml"), None);
    }
}
