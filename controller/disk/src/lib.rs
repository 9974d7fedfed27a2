//! Replaces files by a rename, which Envoy and the controller watch for, and which never shows half a file.

use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{self, Path};

/// The mode of a file that only its owner may read.
pub const PRIVATE: u32 = 0o600;
/// The mode of a file that the umask alone restricts.
pub const ORDINARY: u32 = 0o666;

/// Gives a file new contents, which are on the disk when this returns. The new file is created with `mode`, and `prepare`
/// may change its owner or its mode before it has any.
///
/// # Errors
/// When it cannot be written. The old file then remains.
pub fn replace(
    path: &Path,
    contents: &[u8],
    mode: u32,
    prepare: impl FnOnce(&File) -> io::Result<()>,
) -> io::Result<()> {
    let path = path::absolute(path)?;
    let (Some(folder), Some(name)) = (path.parent(), path.file_name()) else {
        return Err(io::ErrorKind::IsADirectory.into());
    };
    remove_drafts(folder, name)?;
    let mut draft = tempfile::Builder::new()
        .prefix(&draft_prefix(name))
        .permissions(Permissions::from_mode(mode))
        .tempfile_in(folder)?;
    prepare(draft.as_file())?;
    draft.as_file_mut().write_all(contents)?;
    draft.as_file().sync_all()?;
    draft.persist(&path)?;
    File::open(folder)?.sync_all()
}

/// Whether `candidate` names a draft of the file `name` in the same folder.
#[must_use]
pub fn is_draft_of(candidate: &OsStr, name: &OsStr) -> bool {
    let prefix = draft_prefix(name);
    candidate.as_encoded_bytes().starts_with(prefix.as_bytes())
}

fn draft_prefix(name: &OsStr) -> String {
    format!(".{}.draft-", name.display())
}

/// A writer that was killed has left its draft.
fn remove_drafts(folder: &Path, name: &OsStr) -> io::Result<()> {
    for entry in fs::read_dir(folder)?.flatten() {
        if is_draft_of(&entry.file_name(), name) {
            // The new draft has another name, so one that remains does no harm.
            let _ = fs::remove_file(entry.path());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_is_replaced_whole_or_not_at_all() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        fs::write(folder.path().join(".file.draft-killed"), "half").unwrap();
        replace(&path, b"old", PRIVATE, |_| Ok(())).unwrap();
        assert_eq!(
            path.metadata().unwrap().permissions().mode() & 0o777,
            PRIVATE
        );

        let refuse = |_: &File| Err(io::ErrorKind::PermissionDenied.into());
        replace(&path, b"new", PRIVATE, refuse).unwrap_err();
        assert_eq!(fs::read(&path).unwrap(), b"old");
        assert_eq!(
            fs::read_dir(folder.path()).unwrap().count(),
            1,
            "no draft remains"
        );
    }
}
