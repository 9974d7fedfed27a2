//! Copies of the two documents that were published last, in files beside the database. When the database is damaged,
//! they are what filters go on with. Each document has a checksum of its own.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use ombre_plan::document::{Kind, join, open, split};
use tracing::error;

use crate::StoreError;
use crate::tables::published::Documents;

const ENDING: &str = "sealed";

/// Replaces the copy of a document, whole or not at all.
pub fn write(dir: &Path, kind: Kind, bytes: &[u8]) -> io::Result<()> {
    replace(&path(dir, kind), bytes)
}

/// Replaces a private file, whole or not at all.
pub fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    ombre_disk::replace(path, bytes, ombre_disk::PRIVATE, |_| Ok(()))
}

/// The copies, if both are undamaged and belong together. Says which one is not.
pub fn read(dir: &Path) -> Option<Documents> {
    let read = |kind: Kind| {
        let path = path(dir, kind);
        let bytes = fs::read(&path).ok()?;
        if let Err(found) = open(&bytes) {
            error!(path = %path.display(), %found, "the copy of a published document is damaged");
        }
        Some(bytes)
    };
    // Both are read, so that both are reported.
    let (policy, decisions) = (read(Kind::Policy), read(Kind::Decisions));
    let (policy, decisions) = (policy?, decisions?);
    split(&join(&policy, &decisions)).ok()?;
    Some(Documents { policy, decisions })
}

/// Refuses an empty database where something was published before. SQLite would take it for a new one.
pub(crate) fn require_database(dir: &Path, database: &Path) -> Result<(), StoreError> {
    let is_empty = fs::metadata(database).is_ok_and(|file| file.len() == 0);
    match is_empty && path(dir, Kind::Policy).exists() {
        true => Err(StoreError::Damaged {
            path: database.to_owned(),
            found: "it is empty".to_owned(),
        }),
        false => Ok(()),
    }
}

fn path(dir: &Path, kind: Kind) -> PathBuf {
    dir.join(kind.name()).with_extension(ENDING)
}
