//! A controller without a free file descriptor: traffic goes on, and an edit that could not be read becomes
//! active once there are descriptors again, without another edit.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use ombre_tests::load::Load;
use ombre_tests::poll::eventually;
use ombre_tests::process::Process;
use ombre_tests::release::{CONNECTIONS, LONG, PACE, users};
use ombre_tests::stack::Stack;
use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};
use tokio::net::TcpStream;

use crate::operating::promises::shop;

/// Lets the program open this many files in all; `None`: as many as this test may.
fn limit_descriptors(process: &Process, count: Option<u64>) -> Result<()> {
    let own = getrlimit(Resource::Nofile);
    let limit = Rlimit {
        current: count.or(own.current),
        maximum: own.maximum,
    };
    let pid = Pid::from_raw(i32::try_from(process.id())?).context("the pid is zero")?;
    prlimit(Some(pid), Resource::Nofile, limit)?;
    Ok(())
}

#[tokio::test]
async fn edit_without_free_descriptors_is_active_later() -> Result<()> {
    Stack::with(&shop("v1", ""), async |stack| {
        let load = Load::start(stack.envoy.address(), CONNECTIONS, PACE, users())?;
        let controller = stack.controller.address();
        let process = stack.controller.process();
        let open = std::fs::read_dir(format!("/proc/{}/fd", process.id()))?.count();
        // A few are left, for connections that wait for descriptors until the test ends.
        limit_descriptors(process, Some(open as u64 + 8))?;
        let mut waiting = Vec::new();
        for _ in 0..64 {
            waiting.push(TcpStream::connect(controller).await?);
        }
        eventually(LONG, "no descriptor is left", async || {
            let open = std::fs::read_dir(format!("/proc/{}/fd", process.id()))?.count();
            let limit = getrlimit_of(process)?;
            ensure!(open as u64 >= limit, "{open} of {limit}");
            Ok(())
        })
        .await?;
        stack.save_policy(&shop("v2", ""))?;
        // Long enough for the watcher, which looks 3 s after the last write at the latest.
        tokio::time::sleep(Duration::from_secs(4)).await;
        let before = stack.v2.counts().total;
        ensure!(before == 0, "the edit was read without a descriptor");

        limit_descriptors(stack.controller.process(), None)?;
        stack.in_force().await?;
        drop(waiting);
        load.stop().await?.check()
    })
    .await
}

fn getrlimit_of(process: &Process) -> Result<u64> {
    let text = std::fs::read_to_string(format!("/proc/{}/limits", process.id()))?;
    let line = text.lines().find(|line| line.starts_with("Max open files"));
    let number = line.and_then(|line| line.split_whitespace().nth(3));
    Ok(number.context("no limit of open files")?.parse()?)
}
