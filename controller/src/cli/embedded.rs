//! What the program carries: `ombre filter` and `ombre example`.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use serde_json::{Value, json};

use super::output::OutputFormat;

/// Empty in a debug build without the wasm toolchain.
static FILTER: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/ombre.wasm"));

/// `ombre filter`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct FilterArgs {
    /// The file to write. An existing file is replaced atomically, so Envoy never reads a partial filter.
    #[arg(default_value = "ombre.wasm")]
    pub file: PathBuf,
}

/// `ombre example`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ExampleArgs {
    /// The example to print.
    pub name: Example,
}

/// The examples.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(crate) enum Example {
    /// An Envoy configuration without ombre, for trying `ombre init`.
    Plain,
    /// An Envoy configuration with one filter entry and a cluster specifier.
    Minimal,
    /// The cluster through which a remote Envoy reaches the controller.
    ControllerOverTls,
    /// A policy for `ombre run`.
    RunPolicy,
}

/// The filter.
pub(super) fn filter() -> anyhow::Result<&'static [u8]> {
    ensure!(
        !FILTER.is_empty(),
        "this program was built without its filter: run `rustup target add wasm32-wasip1` and build it again"
    );
    Ok(FILTER)
}

/// Writes the filter.
pub(crate) fn write_filter(args: &FilterArgs, output: OutputFormat) -> anyhow::Result<()> {
    let name = args.file.display().to_string();
    replace(&args.file, filter()?).with_context(|| format!("cannot write `{name}`"))?;
    output.print(&json!({ "filter": name }), format!("wrote `{name}`"))
}

/// Prints an example.
pub(crate) fn print_example(args: &ExampleArgs, output: OutputFormat) -> anyhow::Result<()> {
    let text = match args.name {
        Example::Plain => include_str!("../../../envoy/plain.yaml"),
        Example::Minimal => include_str!("../../../envoy/minimal.yaml"),
        Example::ControllerOverTls => include_str!("../../../envoy/controller-over-tls.yaml"),
        Example::RunPolicy => include_str!("../../../envoy/run-policy.yaml"),
    };
    output.print_raw(&serde_saphyr::from_str::<Value>(text)?, text)
}

fn replace(path: &Path, bytes: &[u8]) -> std::io::Result<()> {
    // A rename would replace `/dev/stdout` itself.
    if fs::symlink_metadata(path).is_ok_and(|it| !it.is_file()) {
        return fs::write(path, bytes);
    }
    ombre_disk::replace(path, bytes, ombre_disk::ORDINARY, |_| Ok(()))
}
