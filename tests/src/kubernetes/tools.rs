//! `kubectl` and `helm`. They see neither the user's environment nor the user's clusters.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};

use crate::binaries;

/// The programs, with a home directory. Its file `kubeconfig`, if there is one, names their cluster.
#[derive(Clone, Debug)]
pub struct Tools {
    pub(super) bin: PathBuf,
    home: PathBuf,
}

impl Tools {
    /// Finds the programs.
    ///
    /// # Errors
    /// When they are not installed.
    pub fn find(home: &Path) -> Result<Self> {
        Ok(Self {
            bin: binaries::kubernetes()?,
            home: home.to_owned(),
        })
    }

    /// `kubectl` with these arguments.
    pub fn kubectl(&self, arguments: &[&str]) -> Command {
        self.command("kubectl", arguments)
    }

    /// `helm` with these arguments.
    pub fn helm(&self, arguments: &[&str]) -> Command {
        self.command("helm", arguments)
    }

    /// `ombre` with these arguments, and nothing but the kubeconfig.
    ///
    /// # Errors
    /// When the program is missing.
    pub fn ombre(&self, arguments: &[&str]) -> Result<Command> {
        Ok(self.command(&binaries::ombre()?.to_string_lossy(), arguments))
    }

    /// A script that runs in the home directory, finds these programs and `ombre`, and stops at the first failure.
    ///
    /// # Errors
    /// When `ombre` is missing.
    pub fn shell(&self, script: &str) -> Result<Command> {
        let mut command = self.command("/bin/bash", &["-eo", "pipefail", "-c", script]);
        let path = [
            self.bin.clone(),
            binaries::ombre()?.with_file_name(""),
            "/usr/bin".into(),
            "/bin".into(),
        ];
        command
            .env("PATH", std::env::join_paths(path)?)
            .current_dir(&self.home);
        Ok(command)
    }

    fn command(&self, program: &str, arguments: &[&str]) -> Command {
        let mut command = Command::new(self.bin.join(program));
        command.args(arguments).env_clear().env("HOME", &self.home);
        command.env("KUBECONFIG", self.home.join("kubeconfig"));
        command
    }
}

/// Runs a program to its end without blocking the test's other tasks, and returns its standard output.
///
/// # Errors
/// When it fails, with all that it printed.
pub async fn run(mut command: Command) -> Result<String> {
    let program = command.get_program().to_owned();
    let output = tokio::task::spawn_blocking(move || command.output()).await??;
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    ensure!(
        output.status.success(),
        "`{}` failed ({}): {printed}{}",
        program.display(),
        output.status,
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(printed)
}
