//! The state directory: readable by its owner alone, and used by one controller at a time.

use std::fs::{self, DirBuilder, File, OpenOptions, Permissions, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use tracing::warn;

use crate::StoreError;

/// Earlier releases lock the same file, so that they and this one exclude each other.
const LOCK: &str = "state.lock";
/// The files hold policies with their keys.
const OWNER_ONLY: u32 = 0o600;

/// Creates the directory if it is not there.
pub(crate) fn create(dir: &Path) -> Result<(), StoreError> {
    let mut builder = DirBuilder::new();
    let created = builder.recursive(true).mode(0o700).create(dir);
    created.map_err(failed(dir))?;
    // A full disk must not keep the controller from serving what it has.
    drop(hide_from_git(dir));
    Ok(())
}

/// The directory has the admin token and the database. One that also has a user's files keeps its own rules.
fn hide_from_git(dir: &Path) -> io::Result<()> {
    let ignore = dir.join(".gitignore");
    let is_own = dir.ends_with("ombre-state") || fs::read_dir(dir)?.next().is_none();
    match is_own && !ignore.exists() {
        true => fs::write(ignore, "*\n"),
        false => Ok(()),
    }
}

/// Keeps other controllers away from a directory while it lives.
#[derive(Debug)]
pub(crate) struct Lock(File);

impl Drop for Lock {
    fn drop(&mut self) {
        // Closing the file is not enough while a process that was just forked has it too.
        let _ = self.0.unlock();
    }
}

/// Creates the directory if it is not there, and locks it.
pub(crate) fn claim(dir: &Path) -> Result<Lock, StoreError> {
    create(dir)?;
    let lock = append_private(&dir.join(LOCK)).map_err(failed(dir))?;
    match lock.try_lock() {
        Ok(()) => Ok(Lock(lock)),
        Err(TryLockError::WouldBlock) => Err(StoreError::InUse(dir.to_owned())),
        Err(TryLockError::Error(error)) => Err(failed(dir)(error)),
    }
}

fn failed(dir: &Path) -> impl Fn(io::Error) -> StoreError {
    let fix = "let the user that runs ombre write there, or name another --state-dir";
    StoreError::of_file(dir, fix)
}

/// Takes the directory and the files of ombre in it from other users. Earlier releases, or a copy by hand, may have left
/// them readable.
pub(crate) fn protect(dir: &Path) {
    let restrict = |path: &Path, mode| {
        let known = fs::metadata(path)?.permissions().mode() & 0o7777;
        // A directory that many users share, such as /tmp, stays one.
        match known & 0o077 == 0 || known & 0o1000 != 0 {
            true => Ok(()),
            false => fs::set_permissions(path, Permissions::from_mode(mode)),
        }
    };
    let files = fs::read_dir(dir).into_iter().flatten().flatten();
    let files = files.map(|file| file.path()).filter(|path| is_ours(path));
    let all = files.map(|file| (file, OWNER_ONLY));
    for (path, mode) in all.chain([(dir.to_owned(), 0o700)]) {
        match restrict(&path, mode) {
            // Where a group shares the volume, it may belong to another user.
            Err(error) if error.kind() != ErrorKind::PermissionDenied => {
                warn!(path = %path.display(), %error, "other users may be able to read this");
            }
            _ => {}
        }
    }
}

/// Whether ombre has written this file: a state directory may have others.
fn is_ours(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let begins = [
        "ombre.db",
        "experiments.db",
        "policy.sealed",
        "decisions.sealed",
        "state.",
        "xds-clusters",
        "reserve",
    ];
    begins.iter().any(|begin| name.starts_with(begin)) && path.is_file()
}

/// Opens a file for appending that only its owner can read.
pub(crate) fn append_private(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.append(true).create(true).mode(OWNER_ONLY);
    options.open(path)
}

/// Creates a file that only its owner can read.
pub(crate) fn create_private(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.write(true).create_new(true).mode(OWNER_ONLY);
    options.open(path)
}

/// The same for the database, which may be there with the permissions of an earlier release. SQLite gives those of
/// the database to the files that it puts beside it.
pub(crate) fn make_private(database: &Path) -> io::Result<()> {
    match create_private(database) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
        created => return created.map(drop),
    }
    for path in [
        database.to_owned(),
        beside(database, "-wal"),
        beside(database, "-shm"),
    ] {
        match fs::set_permissions(path, Permissions::from_mode(OWNER_ONLY)) {
            // Where a group shares the volume, the file may belong to another user.
            Err(error)
                if matches!(
                    error.kind(),
                    ErrorKind::NotFound | ErrorKind::PermissionDenied
                ) => {}
            changed => changed?,
        }
    }
    Ok(())
}

/// The file with this ending beside another one.
pub(crate) fn beside(path: &Path, ending: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(ending);
    name.into()
}

/// Keeps a damaged database for a person who wants to look into it.
pub(crate) fn put_aside(database: &Path) -> Result<(), StoreError> {
    for ending in ["", "-wal", "-shm"] {
        let path = beside(database, ending);
        let aside = beside(&beside(database, ".damaged"), ending);
        if path.exists() {
            fs::rename(&path, aside).map_err(StoreError::of_file(&path, "move it away"))?;
        }
    }
    Ok(())
}
