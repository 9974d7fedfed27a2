//! Unix sockets for clients on this machine. Each lies in a folder that one controller uses at a time, so that a second
//! one, started by mistake, does not take over the sockets of the first.

use std::fs::{self, DirBuilder, File, Permissions, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, FileTypeExt, PermissionsExt, chown, fchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ombre_plan::routing::LAST_KNOWN_FILE;
use tokio::net::{UnixListener, UnixSocket};

/// The longest path of a socket in bytes. The system has no room for more.
const LONGEST_PATH: usize = 107;
/// Connections that wait to be accepted. One machine has few Envoys, each with few connections.
const BACKLOG: u32 = 1024;
/// Only the owner and one group may open the folder, and the sockets in it.
const FOLDER_OF_GROUP: u32 = 0o750;
const SOCKET_OF_GROUP: u32 = 0o660;
const SOCKET_OF_OWNER: u32 = 0o600;
const FILE_OF_GROUP: u32 = 0o640;
/// The draft of [`LAST_KNOWN_FILE`] that a killed 0.7.0 leaves.
const DRAFT: &str = "last-known.new";
/// Keeps the last-known documents, which have the policy's tokens, out of Git.
const IGNORE: &str = ".gitignore";

/// A folder for sockets, locked for this process.
#[derive(Clone, Debug)]
pub struct SocketFolder(Arc<Folder>);

#[derive(Debug)]
struct Folder {
    path: PathBuf,
    lock: File,
    /// The permissions of the sockets.
    mode: u32,
    /// The group of the sockets, if it is not that of the process.
    group: Option<u32>,
}

/// A bound socket. Its file is removed when this is dropped.
#[derive(Debug)]
pub(crate) struct LocalListener {
    pub(crate) listener: UnixListener,
    path: PathBuf,
    /// Unlocked after the file was removed.
    _folder: SocketFolder,
}

/// Why a socket cannot be served.
#[derive(Debug, thiserror::Error)]
pub enum SocketError {
    /// The path is too long for the system.
    #[error(
        "the path of the socket `{}` has {} bytes, and a socket can have {LONGEST_PATH}: choose a shorter one", .0.display(), .1
    )]
    TooLong(PathBuf, usize),
    /// Envoy would take the path for the name of an abstract socket, which every user of the machine can open.
    #[error("the path of the socket `{}` begins with `@`: write `./` before it", .0.display())]
    Abstract(PathBuf),
    /// There are other files beside the socket.
    #[error(
        "`{}` contains files other than sockets: use a dedicated directory", .0.display()
    )]
    Shared(PathBuf),
    /// Another process has sockets there.
    #[error("the sockets in `{}` belong to another ombre: choose another directory", .0.display())]
    InUse(PathBuf),
    /// The system refuses.
    #[error("the socket cannot be served: `{}`: {}", .0.display(), .1)]
    Io(PathBuf, #[source] io::Error),
}

impl SocketFolder {
    /// A folder for sockets alone, which the owner and a group may use. It is created if it is not there.
    ///
    /// # Errors
    /// When it has other files, when another process uses it, and when the system refuses.
    pub fn for_group(path: &Path, group: Option<u32>) -> Result<Self, SocketError> {
        let failed = |error| SocketError::Io(path.to_owned(), error);
        let mut builder = DirBuilder::new();
        let created = builder.recursive(true).mode(FOLDER_OF_GROUP).create(path);
        created.map_err(failed)?;
        // With other files in it, the folder may be one like `/tmp`, and its permissions are not ours to change.
        for entry in fs::read_dir(path).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            let (name, kind) = (entry.file_name(), entry.file_type().map_err(failed)?);
            let is_named = [LAST_KNOWN_FILE, DRAFT, IGNORE]
                .iter()
                .any(|it| name == *it);
            let is_draft = ombre_disk::is_draft_of(&name, LAST_KNOWN_FILE.as_ref());
            let is_own = kind.is_file() && (is_named || is_draft);
            if !kind.is_socket() && !is_own {
                return Err(SocketError::Shared(path.to_owned()));
            }
        }
        let folder = Self::locked(path, SOCKET_OF_GROUP, group)?;
        // A full disk must not keep Envoys from their controller.
        drop(fs::write(path.join(IGNORE), "*\n"));
        if let Some(group) = group {
            chown(path, None, Some(group)).map_err(failed)?;
        }
        match fs::set_permissions(path, Permissions::from_mode(FOLDER_OF_GROUP)) {
            // A volume that two containers share belongs to another user.
            Err(error) if error.kind() != ErrorKind::PermissionDenied => Err(failed(error)),
            _ => Ok(folder),
        }
    }

    /// A folder that is there, for a socket that only the owner and root may use.
    ///
    /// # Errors
    /// When another process has a socket in it, and when the system refuses.
    pub fn for_owner(path: &Path) -> Result<Self, SocketError> {
        Self::locked(path, SOCKET_OF_OWNER, None)
    }

    /// Reads the file from which an Envoy starts while the controller is down.
    ///
    /// # Errors
    /// When there is none, or the system refuses.
    pub fn last_known(&self) -> io::Result<Vec<u8>> {
        fs::read(self.0.path.join(LAST_KNOWN_FILE))
    }

    /// Atomically replaces the file from which an Envoy starts while the controller is down.
    ///
    /// # Errors
    /// When the system refuses. The file is then removed, because its documents may be long out of date.
    pub fn replace_last_known(&self, documents: &[u8]) -> io::Result<()> {
        let path = self.0.path.join(LAST_KNOWN_FILE);
        let written = ombre_disk::replace(&path, documents, ombre_disk::PRIVATE, |file| {
            if self.0.group.is_some() {
                fchown(file, None, self.0.group)?;
            }
            file.set_permissions(Permissions::from_mode(FILE_OF_GROUP))
        });
        written.inspect_err(|_| {
            let _ = fs::remove_file(&path);
        })
    }

    fn locked(path: &Path, mode: u32, group: Option<u32>) -> Result<Self, SocketError> {
        let failed = |error| SocketError::Io(path.to_owned(), error);
        let lock = File::open(path).map_err(failed)?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => SocketError::InUse(path.to_owned()),
            TryLockError::Error(error) => failed(error),
        })?;
        let path = path.to_owned();
        Ok(Self(Arc::new(Folder {
            path,
            lock,
            mode,
            group,
        })))
    }

    /// Binds a socket. One with this name is left from a process that has ended, since this one has the lock.
    pub(crate) fn bind(&self, name: &Path) -> Result<LocalListener, SocketError> {
        let path = self.0.path.join(name);
        check_path(&path)?;
        let listener = self.listen(&path);
        Ok(LocalListener {
            listener: listener.map_err(|error| SocketError::Io(path.clone(), error))?,
            path,
            _folder: self.clone(),
        })
    }

    fn listen(&self, path: &Path) -> io::Result<UnixListener> {
        match fs::remove_file(path) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let socket = UnixSocket::new_stream()?;
        socket.bind(path)?;
        // Before it listens, so that no client connects under other permissions.
        if self.0.group.is_some() {
            chown(path, None, self.0.group)?;
        }
        fs::set_permissions(path, Permissions::from_mode(self.0.mode))?;
        socket.listen(BACKLOG)
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        // Closing the file is not enough while a process that was just forked has it too.
        let _ = self.lock.unlock();
    }
}

impl Drop for LocalListener {
    fn drop(&mut self) {
        // A client that finds no file knows at once that there is no controller.
        let _ = fs::remove_file(&self.path);
    }
}

/// Whether this can be the path of a socket.
///
/// # Errors
/// When it is too long, or Envoy would not take it for a path.
pub fn check_path(path: &Path) -> Result<(), SocketError> {
    let bytes = path.as_os_str().as_bytes();
    if bytes.len() > LONGEST_PATH {
        return Err(SocketError::TooLong(path.to_owned(), bytes.len()));
    }
    match bytes.starts_with(b"@") {
        true => Err(SocketError::Abstract(path.to_owned())),
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests;
