//! A second controller that is started by mistake.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use ombre_tests::binaries;
use ombre_tests::load::Load;
use ombre_tests::poll::eventually;
use ombre_tests::process::{Group, Process};
use ombre_tests::release::{CONNECTIONS, LONG, PACE, users};
use ombre_tests::stack::Stack;

use crate::operating::promises::shop;

/// Starts another controller, and returns what it printed when it has ended by itself.
async fn start_second(stack: &Stack, state: &Path, socket: &Path) -> Result<String> {
    let mut command = Command::new(binaries::ombre()?);
    command.args(["serve", "--listen", "127.0.0.1:0", "--policy"]);
    command.arg(stack.policy_path());
    command.arg("--state-dir").arg(state);
    command.arg("--local-socket").arg(socket);
    let log = stack.dir().join("second.log");
    let mut second = Process::start("the second controller", command, &log, Group::Shared)?;
    let status = eventually(LONG, "the second controller ends", async || {
        second.ended()?.context("it runs")
    })
    .await?;
    let log = second.log();
    ensure!(!status.success(), "{log}");
    Ok(log)
}

#[tokio::test]
async fn second_controller_ends_by_itself() -> Result<()> {
    Stack::with(&shop("v1", ""), async |stack| {
        let load = Load::start(stack.envoy.address(), CONNECTIONS, PACE, users())?;
        let (state, socket) = (
            stack.controller.state_dir(),
            stack.controller.local_socket(),
        );
        let own_state = stack.dir().join("own-state");
        let own_socket = stack.dir().join("own/delivery.sock");
        for (state, socket) in [(&state, &own_socket), (&own_state, &socket)] {
            let log = start_second(stack, state, socket).await?;
            ensure!(log.contains("another ombre"), "it does not say why: {log}");
        }
        // The first one has lost nothing: neither its lock nor its sockets.
        stack.change_policy(&shop("v2", "")).await?;
        tokio::time::sleep(Duration::from_millis(50)).await;
        load.stop().await?.check()
    })
    .await
}
