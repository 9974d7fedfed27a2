//! `ombre completions` and `ombre man`: made by clap from the same definitions as the help.

use std::fs;
use std::path::PathBuf;

use anyhow::Context;
use clap_complete::Shell;
use serde_json::json;

use super::output::OutputFormat;

/// `ombre completions`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct CompletionsArgs {
    /// The shell to generate completions for.
    pub shell: Shell,
}

/// `ombre man`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ManArgs {
    /// The directory to write one page per command to, such as `/usr/local/share/man/man1`.
    pub directory: PathBuf,
}

/// Prints the script for a shell.
pub(crate) fn run(args: &CompletionsArgs, output: OutputFormat) -> anyhow::Result<()> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut super::command(), "ombre", &mut script);
    let script = String::from_utf8(script)?;
    output.print_raw(&json!({ "script": script }), &script)
}

/// Writes the manual pages.
pub(crate) fn man(args: &ManArgs, output: OutputFormat) -> anyhow::Result<()> {
    let directory = &args.directory;
    let written = fs::create_dir_all(directory)
        .and_then(|()| clap_mangen::generate_to(super::command(), directory));
    written.with_context(|| format!("cannot write to `{}`", directory.display()))?;
    let directory = directory.display().to_string();
    let text = format!("wrote the manual pages to `{directory}`: try `man {directory}/ombre.1`");
    output.print(&json!({ "directory": directory }), text)
}
