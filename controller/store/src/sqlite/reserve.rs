//! Space on the disk that other programs cannot take: a file that is filled while there is room. When the disk is full,
//! parts of it are given back, so that fail-backs, rollbacks, overrides and policies can still be stored.

use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use crate::StoreError;
use crate::directory::append_private;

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
        match self.is_whole.load(Ordering::Relaxed) {
            true => Ok(()),
            false => Err(StoreError::NoSpace(self.dir.clone())),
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
        let written = io::copy(&mut io::repeat(0).take(missing), &mut file);
        if file.metadata()?.len() > SIZE {
            file.set_len(SIZE)?;
        }
        written.map(drop)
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

fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded
    )
}

fn is_out_of_space<T>(done: &Result<T, StoreError>) -> bool {
    done.as_ref().is_err_and(StoreError::is_out_of_space)
}
