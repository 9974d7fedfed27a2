//! The files of the last release.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::binaries;

/// Its fixtures.
pub fn folder() -> PathBuf {
    binaries::workspace().join("tests/compat/1063fe3")
}

/// Writes its wasm filter.
///
/// # Errors
/// When `gzip` fails.
pub fn write_filter(to: &Path) -> Result<()> {
    let packed = folder().join("ombre.wasm.gz");
    let mut command = Command::new("gzip");
    command.args(["--decompress", "--stdout"]).arg(&packed);
    let done = command.stdout(File::create(to)?).status();
    let done = done.context("`gzip` cannot be run")?;
    ensure!(done.success(), "`{}` cannot be unpacked", packed.display());
    Ok(())
}
