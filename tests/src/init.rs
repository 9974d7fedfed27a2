//! Envoy's configuration as `ombre init` writes it, with the filter under test.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use ombre_plan::filter_kind::FilterKind;

use crate::binaries;

/// Adopts a configuration in `dir`, where the controller runs too.
pub(crate) fn adopt(
    filter: FilterKind,
    plain: &str,
    dir: &Path,
    options: &[&str],
) -> Result<String> {
    fs::write(dir.join("plain.yaml"), plain)?;
    let mut init = Command::new(binaries::ombre()?);
    init.args([
        "init",
        "--envoy-config",
        "plain.yaml",
        "--local-socket",
        "run/delivery.sock",
    ]);
    if filter == FilterKind::Module {
        init.args(["--filter", "module", "--node", "envoy-1"]);
    }
    let output = init.args(options).current_dir(dir).output()?;
    ensure!(output.status.success(), "`ombre init` failed: {output:?}");
    fs::copy(binaries::wasm()?, dir.join("ombre.wasm"))?;
    Ok(fs::read_to_string(dir.join("ombre-envoy.yaml"))?)
}
