//! Which policy files of this machine were edited here, if several controllers have their own. An edit anywhere becomes
//! active everywhere, and so a file that has missed one must not bring the version before it back.

use std::collections::BTreeMap;

use ombre_api::timestamp;
use ombre_language::problem::Problem;
use ombre_release::duration::Moment;
use ombre_store::PolicyFile;

/// What this controller has seen of its files, by their paths.
#[derive(Debug, Default)]
pub(super) struct OwnFiles(BTreeMap<String, Seen>);

#[derive(Clone, Debug)]
struct Seen {
    hash: String,
    /// The version in force from which this one was made. `None` if it was not edited here.
    base: Option<String>,
}

impl OwnFiles {
    /// Looks at the files, and returns those that must not become active, each with what to do. `earlier` says since when a
    /// version was in force, if it ever was.
    pub(super) fn outdated(
        &mut self,
        files: &[PolicyFile],
        in_force: &[PolicyFile],
        earlier: impl Fn(&str, &str) -> Option<Moment>,
    ) -> Vec<Problem> {
        let problems = files.iter().filter_map(|file| {
            let hash = file.hash();
            let mut in_force = in_force.iter();
            let now = in_force.find(|other| other.path == file.path)?.hash();
            let base = match self.0.get(&file.path) {
                Some(seen) if seen.hash == hash => seen.base.clone(),
                Some(seen) => {
                    let is_based = seen.hash == now || seen.base.as_ref() == Some(&now);
                    is_based.then(|| now.clone())
                }
                // It may have been edited before this controller was started.
                None if earlier(&file.path, &hash).is_none() => Some(now.clone()),
                None => None,
            };
            // Published: if that is taken back, it is no edit any more.
            let base = base.filter(|_| hash != now);
            let is_outdated = hash != now && base.as_ref() != Some(&now);
            let since = is_outdated.then(|| earlier(&file.path, &hash));
            self.0.insert(file.path.clone(), Seen { hash, base });
            since.map(|since| outdated(file, since))
        });
        problems.collect()
    }

    /// These files are in force from now on.
    pub(super) fn published(&mut self, files: &[PolicyFile]) {
        for file in files {
            let seen = self.0.get_mut(&file.path);
            if let Some(seen) = seen.filter(|seen| seen.hash == file.hash()) {
                seen.base = None;
            }
        }
    }
}

fn outdated(file: &PolicyFile, since: Option<Moment>) -> Problem {
    let what = match since {
        Some(since) => format!("is the version of {}", timestamp::short(since)),
        None => "was made from an earlier version".to_owned(),
    };
    let message = format!(
        "held back: it {what}, and another controller has a newer one active: copy that version here and repeat the edit"
    );
    Problem::of_file(&file.path, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(text: &str) -> PolicyFile {
        PolicyFile {
            path: "shop.yaml".to_owned(),
            text: text.to_owned(),
            included: Vec::new(),
            accepted_at: Moment::default(),
        }
    }

    #[test]
    fn only_edits_of_the_version_in_force_count() {
        // What the file says at each look, and what is in force then.
        for (name, looks, expected) in [
            ("first policy", &[("a", "")][..], ""),
            ("as in force", &[("a", "a")], ""),
            ("edited while it was off", &[("new", "b")], ""),
            (
                "missed an edit while it was off",
                &[("a", "b")],
                "the version of",
            ),
            ("edited", &[("a", "a"), ("new", "a")], ""),
            (
                "missed an edit",
                &[("a", "a"), ("a", "b")],
                "the version of",
            ),
            (
                "its own edit was replaced",
                &[("a", "a"), ("b", "a"), ("b", "b"), ("b", "c")],
                "the version of",
            ),
            (
                "its edit was taken back",
                &[("a", "a"), ("b", "a"), ("b", "b"), ("b", "a")],
                "the version of",
            ),
            (
                "edited after it missed one",
                &[("a", "a"), ("a", "b"), ("new", "b")],
                "an earlier version",
            ),
            (
                "taken over and edited",
                &[("a", "a"), ("a", "b"), ("b", "b"), ("new", "b")],
                "",
            ),
            (
                "edited twice, refused once",
                &[("a", "a"), ("new", "a"), ("newer", "a")],
                "",
            ),
            ("brought back on purpose", &[("b", "b"), ("a", "b")], ""),
        ] {
            let mut own = OwnFiles::default();
            let earlier = |_: &str, hash: &str| {
                let known = ["a", "b", "c"].iter();
                let mut known = known.filter(|text| file(text).hash() == hash);
                known.next().map(|_| Moment::default())
            };
            let mut found = Vec::new();
            for (text, in_force) in looks {
                let in_force = (!in_force.is_empty()).then(|| file(in_force));
                let in_force: Vec<PolicyFile> = in_force.into_iter().collect();
                found = own.outdated(&[file(text)], &in_force, earlier);
            }
            let found = found.first().map(ToString::to_string).unwrap_or_default();
            assert_eq!(found.is_empty(), expected.is_empty(), "{name}: {found}");
            assert!(found.contains(expected), "{name}: {found}");
        }
    }
}
