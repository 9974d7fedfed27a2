//! The files in `tests/compat/`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use ombre_tests::binaries;

use super::facts::Facts;

/// Steps, each with the facts of a release's answer.
pub(super) type Transcript = Vec<(String, Facts)>;

/// The transcript in each archive.
pub(super) const TRANSCRIPT: &str = "transcript.json";
/// The database in the archive of an installation with PostgreSQL.
pub(super) const DUMP: &str = "postgres.sql";

pub(super) fn root() -> PathBuf {
    binaries::workspace().join("tests/compat")
}

/// The folder of each release.
pub(super) fn releases() -> Result<Vec<PathBuf>> {
    let mut releases = list(&root(), "")?;
    releases.retain(|path| path.is_dir());
    Ok(releases)
}

/// The entries of a folder whose names begin with `prefix`; at least one.
pub(super) fn list(dir: &Path, prefix: &str) -> Result<Vec<PathBuf>> {
    let paths = fs::read_dir(dir)?.map(|entry| Ok(entry?.path()));
    let mut paths = paths.collect::<Result<Vec<_>>>()?;
    paths.retain(|path| name(path).starts_with(prefix));
    ensure!(!paths.is_empty(), "{} has no {prefix}*", dir.display());
    paths.sort();
    Ok(paths)
}

pub(super) fn name(path: &Path) -> String {
    let name = path.file_name().unwrap_or_default();
    name.to_string_lossy().into_owned()
}

/// The lines that are neither empty nor comments.
pub(super) fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// A new directory with one of the policies in `tests/compat/`.
pub(super) fn with_policy(name: &str) -> Result<tempfile::TempDir> {
    let dir = tempfile::tempdir()?;
    fs::copy(root().join(name), dir.path().join("policy.yaml"))?;
    Ok(dir)
}

/// Archives the directory of an installation.
pub(super) fn pack(dir: &Path, archive: &Path) -> Result<()> {
    let left_out = [
        "logs",
        "*.sock*",
        "admin-token",
        "*reserve*",
        "*-shm",
        "*.wasm",
    ];
    let mut tar = Command::new("tar");
    tar.args(left_out.map(|name| format!("--exclude={name}")));
    tar.args(["--numeric-owner", "--owner=0", "--group=0", "-czf"]);
    output(tar.arg(archive).arg(".").current_dir(dir)).map(drop)
}

/// Unpacks an archive into a new directory.
pub(super) fn unpack(archive: &Path) -> Result<tempfile::TempDir> {
    let dir = tempfile::tempdir()?;
    output(
        Command::new("tar")
            .arg("-xzf")
            .arg(archive)
            .current_dir(&dir),
    )?;
    Ok(dir)
}

/// What a program prints. It has to succeed.
pub(super) fn output(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("{command:?}"))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {errors}");
    Ok(String::from_utf8(output.stdout)?)
}
