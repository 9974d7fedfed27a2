//! What `ombre init` takes from the machine and leaves on it.

pub(crate) mod checksums;
pub(crate) mod copies;
pub(crate) mod directory;
pub(crate) mod inspection;
pub(crate) mod source;
pub(crate) mod watch;

use std::fs::{self, File, Metadata};
use std::io::{Read, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, ensure};

const MOST_MIB: u64 = 16;

/// A file to write.
pub(crate) struct NewFile {
    pub(crate) path: PathBuf,
    pub(crate) bytes: Vec<u8>,
    /// The file whose mode and owner it gets.
    pub(crate) model: Option<Metadata>,
    pub(crate) may_exist: bool,
}

pub(crate) fn read_bytes(path: &Path) -> anyhow::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?
        .take((MOST_MIB << 20) + 1)
        .read_to_end(&mut bytes)?;
    ensure!(
        bytes.len() as u64 <= MOST_MIB << 20,
        "it is larger than {MOST_MIB} MiB"
    );
    Ok(bytes)
}

/// A new secret for `x-ombre-route`.
pub(crate) fn secret() -> anyhow::Result<String> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes)
        .map_err(|error| anyhow!("cannot generate random numbers: {error}"))?;
    Ok(hex::encode(bytes))
}

/// Writes nothing if one of the files exists and may not.
pub(crate) fn write(files: &[NewFile]) -> anyhow::Result<()> {
    for file in files {
        let name = file.path.display();
        ensure!(
            file.may_exist || !file.path.exists(),
            "`{name}` exists: remove it, name another directory, or pass --force"
        );
    }
    for file in files.iter().filter(|file| !file.is_there()) {
        file.write()
            .with_context(|| format!("cannot write `{}`", file.path.display()))?;
    }
    Ok(())
}

impl NewFile {
    pub(crate) fn new(path: PathBuf, bytes: impl Into<Vec<u8>>) -> Self {
        Self {
            path,
            bytes: bytes.into(),
            model: None,
            may_exist: false,
        }
    }

    /// Replaces a file, and keeps its mode and owner.
    pub(crate) fn replacing(path: PathBuf, bytes: impl Into<Vec<u8>>) -> Self {
        Self {
            model: path.metadata().ok(),
            may_exist: true,
            ..Self::new(path, bytes)
        }
    }

    pub(crate) fn is_there(&self) -> bool {
        fs::read(&self.path).is_ok_and(|bytes| bytes == self.bytes)
    }

    /// By a rename, which Envoy and the controller watch for, and which never shows half a file.
    fn write(&self) -> std::io::Result<()> {
        let path = self
            .path
            .canonicalize()
            .unwrap_or_else(|_| self.path.clone());
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        let temporary = path.with_file_name(format!(".ombre-init-{}", std::process::id()));
        let mode = if self.model.is_some() { 0o600 } else { 0o666 };
        let mut file = File::options()
            .write(true)
            .create_new(true)
            .mode(mode)
            .open(&temporary)?;
        let written = file.write_all(&self.bytes).and_then(|()| {
            if let Some(model) = &self.model {
                // Only root may give a file away, and others only to their own groups.
                let _ = fchown(&file, Some(model.uid()), Some(model.gid()))
                    .or_else(|_| fchown(&file, None, Some(model.gid())));
                file.set_permissions(model.permissions())?;
            }
            file.sync_all().and_then(|()| fs::rename(&temporary, &path))
        });
        written.inspect_err(|_| drop(fs::remove_file(&temporary)))
    }
}
