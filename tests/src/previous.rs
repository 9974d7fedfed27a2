//! What the release before this one leaves behind: its filter, and the database of its controller. `tests/previous/build`
//! made both.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::binaries;
use crate::feed::Feed;
use crate::stack::Stack;

/// The policy that its controller has published.
pub const POLICY: &str = include_str!("../previous/policy.yaml");

/// Makes everything as it is after the controller was upgraded, and no Envoy yet. The stack must have been started with a
/// policy that has the names of [`POLICY`].
///
/// # Errors
/// When a part does not start with it.
pub async fn upgrade_only_the_controller(stack: &mut Stack, feed: Feed) -> Result<()> {
    let wasm = stack.dir().join("previous.wasm");
    unpack("ombre.wasm", &wasm)?;
    let (now, before) = (
        binaries::wasm()?.display().to_string(),
        wasm.display().to_string(),
    );
    stack.envoy.kill()?;
    stack.controller.kill()?;
    let state = stack.controller.state_dir();
    for entry in fs::read_dir(&state)? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if name.starts_with("ombre.db") || name.ends_with(".sealed") {
            fs::remove_file(&path)?;
        }
    }
    unpack("ombre.db", &state.join("ombre.db"))?;
    if feed != Feed::File {
        stack.controller.change_argument("--xds-wasm", &before)?;
    }
    stack.controller.restart()?;
    stack.controller.healthy().await?;
    let config = stack.envoy.config()?.replace(&now, &before);
    stack.envoy.restart_with(&config)?;
    stack.envoy.ready().await
}

fn unpack(name: &str, to: &Path) -> Result<()> {
    let packed = binaries::workspace().join(format!("tests/previous/{name}.gz"));
    gunzip(&packed, to)
}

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
