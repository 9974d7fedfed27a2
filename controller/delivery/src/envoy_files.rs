//! What `ombre init` takes from the machine and leaves on it.

pub mod checksums;
pub mod copies;
pub mod directory;
pub mod inspection;
pub mod source;
pub mod watch;

use std::fs::{self, File, Metadata};
use std::io::Read;
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, ensure};

const MOST_MIB: u64 = 16;

/// A file to write.
pub struct NewFile {
    pub path: PathBuf,
    pub bytes: Vec<u8>,
    /// The file whose mode and owner it gets.
    pub model: Option<Metadata>,
    pub may_exist: bool,
}

pub fn read_bytes(path: &Path) -> anyhow::Result<Vec<u8>> {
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
pub fn secret() -> anyhow::Result<String> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes)
        .map_err(|error| anyhow!("cannot generate random numbers: {error}"))?;
    Ok(hex::encode(bytes))
}

/// Writes nothing if one of the files exists and may not.
pub fn write(files: &[NewFile]) -> anyhow::Result<()> {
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
    pub fn new(path: PathBuf, bytes: impl Into<Vec<u8>>) -> Self {
        Self {
            path,
            bytes: bytes.into(),
            model: None,
            may_exist: false,
        }
    }

    /// Replaces a file, and keeps its mode and owner.
    pub fn replacing(path: PathBuf, bytes: impl Into<Vec<u8>>) -> Self {
        Self {
            model: path.metadata().ok(),
            may_exist: true,
            ..Self::new(path, bytes)
        }
    }

    pub fn is_there(&self) -> bool {
        fs::read(&self.path).is_ok_and(|bytes| bytes == self.bytes)
    }

    fn write(&self) -> std::io::Result<()> {
        let path = self
            .path
            .canonicalize()
            .unwrap_or_else(|_| self.path.clone());
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        let Some(model) = &self.model else {
            return ombre_disk::replace(&path, &self.bytes, ombre_disk::ORDINARY, |_| Ok(()));
        };
        ombre_disk::replace(&path, &self.bytes, ombre_disk::PRIVATE, |file| {
            // Only root may give a file away, and others only to their own groups.
            let _ = fchown(file, Some(model.uid()), Some(model.gid()))
                .or_else(|_| fchown(file, None, Some(model.gid())));
            file.set_permissions(model.permissions())
        })
    }
}
