//! The Envoy configurations of the last release: those with cluster specifiers keep working, and the others are refused.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use ombre_tests::{binaries, module, previous};

use super::fixtures;
use super::installation::{Installation, WASM};

const CONVERSION: &str = "`ombre init --convert` of ombre 0.7.0";

fn example(name: &str) -> Result<String> {
    Ok(fs::read_to_string(
        previous::folder().join("envoy").join(name),
    )?)
}

async fn routes(name: &str, filter: &Path) -> Result<()> {
    let dir = fixtures::unpack(&previous::folder().join("scenario.tar.gz"))?;
    let installation = Installation::start_with(dir, example(name)?, filter, "shop").await?;
    let answer = installation.ask("GET /shop/a x-api-version:v2.0").await?;
    ensure!(
        answer["status"] == 200 && answer["version"] == "v2",
        "{name}: {answer}"
    );
    Ok(())
}

fn is_refused(command: &mut Command) -> Result<()> {
    let output = command.output()?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(
        !output.status.success() && errors.contains(CONVERSION),
        "{errors}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn specifiers_follow_this_filter() -> Result<()> {
    routes("minimal.yaml", &binaries::wasm()?).await
}

/// The controllers are upgraded first, and an Envoy may be converted afterwards.
#[tokio::test(flavor = "multi_thread")]
async fn cluster_header_follows_the_released_filter() -> Result<()> {
    let filter = tempfile::NamedTempFile::new()?;
    previous::write_filter(filter.path())?;
    routes("envoy.yaml", filter.path()).await
}

#[test]
fn filters_refuse_cluster_header() -> Result<()> {
    for name in ["envoy.yaml", "native.yaml"] {
        let config = example(name)?.replace(WASM, &binaries::wasm()?.to_string_lossy());
        let mut envoy = Command::new(binaries::envoy()?);
        envoy.args(["--mode", "validate", "--config-yaml", &config]);
        is_refused(envoy.env(module::SEARCH_PATH, module::folder())).context(name)?;
    }
    Ok(())
}

#[test]
fn init_refuses_removed_setups_and_writes_nothing() -> Result<()> {
    for name in [
        "envoy.yaml",
        "eight-places.yaml",
        "native.yaml",
        "twins.yaml",
    ] {
        let dir = tempfile::tempdir()?;
        fs::write(dir.path().join(name), example(name)?)?;
        for options in [&[][..], &["--remove"]] {
            let mut init = Command::new(binaries::ombre()?);
            init.args(["init", "--envoy-config", name]).args(options);
            is_refused(init.current_dir(&dir)).context(name)?;
        }
        ensure!(fs::read_dir(&dir)?.count() == 1, "{name}");
    }
    Ok(())
}
