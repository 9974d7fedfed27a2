//! Starts the demo of `make run`, and finds its addresses.

use std::process::Command;

use anyhow::{Context, Result};
use ombre_tests::binaries;
use ombre_tests::poll::{START, eventually};
use ombre_tests::process::Process;

pub(crate) fn demo(dir: &tempfile::TempDir) -> Result<Command> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ombre-demo"));
    command
        .arg("--dir")
        .arg(dir.path())
        .env("ENVOY_PATH", binaries::envoy()?)
        .env("OMBRE_BIN", binaries::ombre()?)
        .env("OMBRE_WASM", binaries::wasm()?);
    Ok(command)
}

pub(crate) async fn printed_address(demo: &Process, label: &str) -> Result<String> {
    // It starts Envoy, and waits for its first policy.
    eventually(2 * START, "the demo prints its addresses", async || {
        let log = demo.log();
        let address = log.lines().find_map(|line| line.strip_prefix(label));
        Ok(address.context("it has not started")?.trim().to_owned())
    })
    .await
}
