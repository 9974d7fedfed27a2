//! Finds the policy files in a directory. Experiments, access files and Envoy's configuration may lie beside them.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io, thread};

/// What only a policy has at the left margin.
const POLICY_KEYS: [&str; 4] = ["services", "clusters", "listeners", "debug"];
/// What only ombre's other files have there.
const OTHER_KEYS: [&str; 4] = ["experiment", "principals", "oidc", "kind"];
const MOST_FILES: usize = 10_000;
/// Editors and `git checkout` remove a file before they write it.
const REPLACING: Duration = Duration::from_millis(500);

#[derive(Debug, thiserror::Error)]
pub(super) enum DirectoryError {
    #[error("the directory cannot be read: {0}")]
    Unreadable(#[from] io::Error),
    #[error(
        "is a directory; name the file in it, or add a policy whose name ends in `.yaml`, `.yml` or `.json`"
    )]
    Empty,
    #[error("the directory has more than {MOST_FILES} files: put several services into one")]
    TooLarge,
}

/// The files that may be policies, by name. Blocks for a moment if one of `known` is missing.
pub(super) fn list(dir: &Path, known: &[&Path]) -> Result<Vec<PathBuf>, DirectoryError> {
    if !known.iter().all(|file| file.exists()) {
        thread::sleep(REPLACING);
    }
    let mut found = Vec::new();
    for entry in fs::read_dir(dir)? {
        found.extend(Some(entry?.path()).filter(|path| is_listed(path) && !path.is_dir()));
        if found.len() > MOST_FILES {
            return Err(DirectoryError::TooLarge);
        }
    }
    found.sort();
    Ok(found)
}

/// Hidden files are those of editors, and the internals of a mounted ConfigMap.
pub(super) fn is_listed(path: &Path) -> bool {
    let is_hidden = path
        .file_name()
        .is_none_or(|name| name.as_encoded_bytes().starts_with(b"."));
    !is_hidden
        && path.extension().is_some_and(|found| {
            ["yaml", "yml", "json"]
                .iter()
                .any(|known| found.eq_ignore_ascii_case(known))
        })
}

/// Whether a text is meant as a policy. It need not be valid: a file with a mistake is to be reported, not skipped.
pub(super) fn is_policy(text: &str) -> bool {
    let has = |keys: [&str; 4]| {
        text.lines()
            .filter_map(|line| line.split_once(':'))
            .any(|(key, _)| keys.contains(&key))
    };
    let json = serde_json::from_str::<serde_json::Value>(text);
    if let Ok(json) = json {
        return POLICY_KEYS.iter().any(|key| json.get(key).is_some());
    }
    has(POLICY_KEYS) || text.contains("ombre/v1") && !has(OTHER_KEYS)
}
