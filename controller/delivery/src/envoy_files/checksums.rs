//! What `ombre init` last read and wrote. It shows hand edits of the copies, and originals that Envoy no longer follows.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::directory::{Directory, FLAGS};
use super::{NewFile, read_bytes};

pub(super) const FILE: &str = "ombre-init.sum";

/// SHA-256 by path from the directory. Empty for a directory of 5e5d1f5 or earlier.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checksums {
    originals: BTreeMap<PathBuf, String>,
    copies: BTreeMap<PathBuf, String>,
}

impl Checksums {
    pub fn read(directory: &Directory) -> Self {
        let bytes = read_bytes(&directory.path.join(FILE)).unwrap_or_default();
        serde_json::from_slice(&bytes).unwrap_or_default()
    }

    pub fn file(&self, directory: &Directory) -> anyhow::Result<NewFile> {
        Ok(NewFile::replacing(
            directory.path.join(FILE),
            serde_json::to_string_pretty(self)? + "\n",
        ))
    }

    pub fn add_original(&mut self, directory: &Directory, path: &Path) {
        self.originals
            .extend(of_file(path).map(|sum| (directory.portable(path), sum)));
    }

    pub fn add_copy(&mut self, directory: &Directory, file: &NewFile) {
        self.copies
            .insert(directory.portable(&file.path), of_bytes(&file.bytes));
    }

    /// The remembered flags are an original too. `file` is their next content, if they change.
    pub fn add_flags(&mut self, directory: &Directory, file: Option<&NewFile>) {
        let sum = file
            .map(|it| of_bytes(&it.bytes))
            .or_else(|| of_file(&directory.path.join(FLAGS)));
        self.originals.extend(sum.map(|sum| (FLAGS.into(), sum)));
    }

    pub fn is_empty(&self) -> bool {
        self.copies.is_empty()
    }

    pub fn has_original(&self, directory: &Directory, path: &Path) -> bool {
        self.originals.contains_key(&directory.portable(path))
    }

    /// Whether a copy is as `ombre init` wrote it.
    pub fn is_intact(&self, directory: &Directory, path: &Path) -> bool {
        of_file(path).is_some_and(|sum| self.copies.get(&directory.portable(path)) == Some(&sum))
    }

    /// The first copy that was edited by hand.
    pub fn edited(&self, directory: &Directory) -> Option<PathBuf> {
        changed(directory, &self.copies).next()
    }

    /// A sentence for each original that has changed since it was copied.
    pub fn outdated(&self, directory: &Directory) -> Vec<String> {
        let sentence = |path: PathBuf| {
            format!(
                "`{}` has changed, and Envoy reads a copy without that change: run `ombre init` on the original configuration again",
                path.display()
            )
        };
        // An operator may have installed the copy in its place.
        let is_copy = |path: &PathBuf| {
            of_file(path).is_some_and(|sum| self.copies.values().any(|copy| *copy == sum))
        };
        changed(directory, &self.originals)
            .filter(|path| !is_copy(path))
            .map(sentence)
            .collect()
    }
}

fn changed(
    directory: &Directory,
    sums: &BTreeMap<PathBuf, String>,
) -> impl Iterator<Item = PathBuf> {
    sums.iter().filter_map(|(name, sum)| {
        let path = directory.path.join(name);
        (of_file(&path)? != *sum).then_some(path)
    })
}

/// `None` for a pipe, which cannot be read twice.
fn of_file(path: &Path) -> Option<String> {
    let bytes = path.is_file().then(|| read_bytes(path))?.ok()?;
    Some(of_bytes(&bytes))
}

fn of_bytes(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}
