//! Disk space that other programs cannot take, so that rollbacks, overrides and policies are stored on a full disk.
//!
//! Writes use space that the database's own files already have: the end of the write-ahead log, and free pages for its
//! checkpoints. A separate file is given back in parts when that is not enough, such as for a start on a full disk.

use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use rusqlite::Connection;
use rustix::fs::{FallocateFlags, fallocate, statvfs};

use crate::StoreError;
use crate::directory::{append_private, beside};

const FILE: &str = "reserve";
/// The write-ahead log takes 4 MiB at most before SQLite uses its space again.
const SIZE: u64 = if cfg!(test) { 64 << 10 } else { 4 << 20 };
/// What is given back at once.
const PART: u64 = SIZE / 4;
/// What a large change needs: a policy with its documents.
const CHANGE: u64 = SIZE / 4;
const FIX: &str = "free space there, and let the user that runs ombre write to it";

/// The reserve of a state directory.
#[derive(Debug)]
pub(crate) struct Reserve {
    dir: PathBuf,
    is_whole: AtomicBool,
    changing: Mutex<()>,
}

impl Reserve {
    /// The reserve of this directory, as an earlier run left it.
    pub(crate) fn new(dir: &Path) -> Self {
        Self {
            dir: dir.to_owned(),
            is_whole: AtomicBool::new(false),
            changing: Mutex::default(),
        }
    }

    /// Fills the reserve, and writes as much beside it as a large change needs: only writing shows whether there is
    /// room.
    pub(crate) fn fill(&self) -> Result<(), StoreError> {
        let _changing = self.changing.lock();
        let written = self.write();
        self.is_whole.store(written.is_ok(), Ordering::Relaxed);
        written.map_err(|error| match is_full(&error) {
            true => StoreError::NoSpace(self.dir.clone()),
            false => StoreError::of_file(&self.dir, FIX)(error),
        })
    }

    /// Refuses what may not take the last space.
    pub(crate) fn require_whole(&self) -> Result<(), StoreError> {
        if self.is_whole.load(Ordering::Relaxed) && has_room(&self.dir, CHANGE) {
            Ok(())
        } else {
            Err(StoreError::NoSpace(self.dir.clone()))
        }
    }

    /// What an error means for something that a full disk may refuse.
    pub(crate) fn explain(&self, error: StoreError) -> StoreError {
        match error.is_out_of_space() {
            true => StoreError::NoSpace(self.dir.clone()),
            false => error,
        }
    }

    /// Does `work`, and once more with each part of the reserve while the disk is full.
    pub(crate) fn spend<T>(
        &self,
        work: impl Fn() -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let done = work();
        if !is_out_of_space(&done) {
            return done;
        }
        let _changing = self.changing.lock();
        let mut done = done;
        while is_out_of_space(&done) && self.give_back().is_ok_and(|given| given) {
            done = work();
        }
        done
    }

    /// Writes what is missing.
    fn write(&self) -> io::Result<()> {
        let mut file = append_private(&self.dir.join(FILE))?;
        let missing = (SIZE + CHANGE).saturating_sub(file.metadata()?.len());
        let written = file.write_all(&vec![0; missing as usize]);
        if file.metadata()?.len() > SIZE {
            file.set_len(SIZE)?;
        }
        written
    }

    /// Gives a part back to the disk. Whether there was one.
    fn give_back(&self) -> io::Result<bool> {
        self.is_whole.store(false, Ordering::Relaxed);
        let file = append_private(&self.dir.join(FILE))?;
        let size = file.metadata()?.len();
        file.set_len(size.saturating_sub(PART))?;
        Ok(size > 0)
    }
}

/// Allocates the space within the database's own files.
pub(super) fn preallocate(db: &Connection, path: &Path) -> rusqlite::Result<()> {
    if !has_room(path, 3 * SIZE) {
        return Ok(());
    }
    // SQLite ignores zeros after the last frame, and holds no lock on this file that closing it could release.
    if let Ok(log) = File::options().write(true).open(beside(path, "-wal")) {
        // Some file systems cannot do this.
        let _ = fallocate(log, FallocateFlags::empty(), 0, 2 * SIZE);
    }
    let sql = "SELECT freelist_count * page_size FROM pragma_freelist_count, pragma_page_size";
    let free: i64 = db.query_row(sql, [], |row| row.get(0))?;
    if free.unsigned_abs() >= CHANGE / 2 {
        return Ok(());
    }
    let change = db.unchecked_transaction()?;
    change.execute_batch(&format!(
        "CREATE TABLE reserve AS SELECT zeroblob({CHANGE}); DROP TABLE reserve"
    ))?;
    change.commit()?;
    db.query_row("PRAGMA wal_checkpoint(PASSIVE)", [], |_| Ok(()))
}

/// Whether the disk has so many free bytes. Some file systems report no size at all.
pub(crate) fn has_room(path: &Path, bytes: u64) -> bool {
    !statvfs(path)
        .is_ok_and(|disk| disk.f_blocks > 0 && disk.f_bavail.saturating_mul(disk.f_frsize) < bytes)
}

fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded
    )
}

fn is_out_of_space<T>(done: &Result<T, StoreError>) -> bool {
    done.as_ref().is_err_and(StoreError::is_out_of_space)
}
