//! Unpacks the files of earlier releases.

use std::fs::File;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

/// Decompresses a fixture.
///
/// # Errors
/// When `gzip` fails.
pub fn gunzip(packed: &Path, to: &Path) -> Result<()> {
    let mut command = Command::new("gzip");
    command.args(["--decompress", "--stdout"]).arg(packed);
    let done = command.stdout(File::create(to)?).status();
    let done = done.context("`gzip` cannot be run")?;
    ensure!(done.success(), "`{}` cannot be unpacked", packed.display());
    Ok(())
}
