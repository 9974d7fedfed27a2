//! What `ombre init` takes from the machine and leaves on it.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, ensure};

const MOST_MIB: u64 = 16;

pub(super) fn read_bytes(path: &Path) -> anyhow::Result<Vec<u8>> {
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

/// A new secret for twin routes.
pub(super) fn secret() -> anyhow::Result<String> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|error| anyhow!("no random numbers: {error}"))?;
    Ok(hex::encode(bytes))
}

/// Writes nothing if one of the files exists.
pub(super) fn write(files: &[(&PathBuf, &[u8])]) -> anyhow::Result<()> {
    for (path, _) in files {
        let name = path.display();
        ensure!(
            !path.exists(),
            "`{name}` exists: remove it, or name another directory"
        );
    }
    for (path, bytes) in files {
        let folder = path.parent().map_or(Ok(()), fs::create_dir_all);
        let written = folder.and_then(|()| File::create_new(path)?.write_all(bytes));
        written.with_context(|| format!("cannot write `{}`", path.display()))?;
    }
    Ok(())
}
