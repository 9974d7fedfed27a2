//! How a deploy command is started and stopped.

use std::fs;
use std::io::Write;

use rustix::process::{Pid, Signal, kill_process};

use super::home::{deployed, line, with_home};
use super::*;

/// The script ends at a signal, but its child goes on deploying.
const STRAGGLER: &str = "(trap '' TERM; echo begun >> log; sleep 3; echo late >> log) & wait";

#[tokio::test]
async fn lease_lasts_until_the_children_of_a_cancelled_script_have_ended() -> Result<()> {
    with_home(async |stack| {
        fs::write(stack.dir().join("straggler"), STRAGGLER)?;
        fs::write(stack.dir().join("fail-v2"), "")?;
        for signal in [Signal::TERM, Signal::KILL] {
            let mut job = start(stack, "release shop --build a -- sh straggler")?;
            deployed(stack, "begun").await?;
            kill_process(Pid::from_child(&job), signal)?;
            run(stack, &line("--build b"), 1, "exit status: 7").await?;
            deployed(stack, "late v2=b").await?;
            job.wait()?;
        }
        run(
            stack,
            "release shop --build a --timeout 2s -- sleep 20",
            3,
            "v1 serves all users",
        )
        .await
    })
    .await
}

#[tokio::test]
async fn script_gets_neither_a_piped_token_nor_the_mark_of_the_runner() -> Result<()> {
    with_home(async |stack| {
        fs::write(stack.dir().join("deploy"), "env > seen; sleep 3; exit 7")?;
        let line = line("--build a --token-file /dev/stdin");
        let mut command = stack.controller.cli(&Vec::from_iter(line.split(' ')))?;
        command
            .env_remove("OMBRE_TOKEN")
            .env("RUNNER_TRACKING_ID", "job")
            .current_dir(stack.dir());
        let mut job = command
            .stdin(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()?;
        let token = stack.controller.token();
        write!(job.stdin.take().context("no pipe")?, "{token}")?;
        ends(job, 1, "exit status: 7").await?;
        let seen = fs::read_to_string(stack.dir().join("seen"))?;
        ensure!(!seen.contains("RUNNER_TRACKING_ID") && !seen.contains(token.trim()));
        Ok(())
    })
    .await
}

#[tokio::test]
async fn script_can_wait_for_a_daemon_to_exit() -> Result<()> {
    with_home(async |stack| {
        let script =
            "(sleep 1 & echo $! > pid); while kill -0 $(cat pid); do sleep 0.1; done; exit 7";
        fs::write(stack.dir().join("deploy"), script)?;
        run(stack, &line("--build a"), 1, "exit status: 7").await
    })
    .await
}

#[tokio::test]
async fn signal_during_the_wait_for_readiness_leaves_nothing_behind() -> Result<()> {
    with_home(async |stack| {
        stack.v2.set_forbidden(Some("/up"));
        let job = start(stack, &line("--build a --ready /up --stop date>stopped"))?;
        prints(
            stack,
            &["status", "shop"],
            "build a: awaiting readiness of v2",
        )
        .await?;
        let probes = || stack.v2.counts().total;
        eventually(LONG, "Envoy probes", async || {
            (probes() > 0).then_some(()).context("none")
        })
        .await?;
        kill_process(Pid::from_child(&job), Signal::TERM)?;
        ends(job, 143, "stopping v2").await?;
        ensure!(stack.dir().join("stopped").exists());
        let status = prints(stack, &["status", "shop"], "").await?;
        ensure!(
            status.contains("v2 is idle") && !status.contains("build a"),
            status
        );
        eventually(LONG, "the probes end", async || {
            let before = probes();
            tokio::time::sleep(std::time::Duration::from_millis(1500)).await;
            (probes() == before).then_some(()).context("they go on")
        })
        .await
    })
    .await
}

mod long {
    use super::*;

    #[tokio::test]
    async fn script_that_ignores_signals_is_killed() -> Result<()> {
        with_home(async |stack| {
            fs::write(stack.dir().join("deploy"), "trap '' TERM; sleep 100")?;
            run(stack, &line("--build a --timeout 5s"), 3, "did not finish").await?;
            prints(stack, &["status", "shop"], "v2 is idle")
                .await
                .map(drop)
        })
        .await
    }
}
