//! Envoy's hot restart: the new process takes over without a lost request, and a fail-back that begins while
//! both processes live waits for both.

use std::fs;
use std::net::SocketAddr;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use ombre_tests::client::{Ask, ask};
use ombre_tests::load::Load;
use ombre_tests::poll::eventually;
use ombre_tests::process::{Group, Process};
use ombre_tests::release::{CONNECTIONS, LONG, command, phase, users};
use ombre_tests::stack::{Setup, Stack};
use ombre_tests::upstream::Upstream;
use ombre_tests::{binaries, module};
use serde_json::{Value, json};

use crate::operating::promises::shop;
use crate::operating::promises::writer::{Period, Writer, owners};

/// Starts an Envoy that can be restarted hot, on the configuration of the one that the harness has started.
fn envoy(stack: &Stack, arguments: &[&str]) -> Result<Process> {
    let mut envoy = Command::new(binaries::envoy()?);
    envoy.arg("-c").arg(stack.dir().join("envoy.yaml"));
    envoy.args(["--concurrency", "2", "--log-level", "info"]);
    // The old process lives until the test ends it, and closes no connection before.
    envoy.args(["--drain-time-s", "36000"]);
    envoy.args(["--parent-shutdown-time-s", "36000"]);
    envoy
        .args(arguments)
        .env(module::SEARCH_PATH, module::folder());
    let log = stack.dir().join("hot-restart.log");
    Process::start("envoy", envoy, &log, Group::Shared)
}

/// Waits until this many processes run the newest policy and decisions.
async fn serving(stack: &Stack, count: usize) -> Result<()> {
    let what = format!("{count} processes run the newest documents");
    eventually(LONG, &what, async || {
        let status = stack.controller.json("/v1/status").await?;
        let revision = |value: &Value, path: &str| value.pointer(path).and_then(Value::as_u64);
        let newest = ["policy", "decisions"].map(|kind| {
            let active = revision(&status, &format!("/{kind}/revision"));
            (active, format!("/applied/{kind}"))
        });
        let envoys = status.get("envoys").and_then(Value::as_array);
        let envoys = envoys.context("the status has no Envoys")?;
        let current = envoys.iter().filter(|envoy| {
            let applied = |(active, path): &(_, String)| revision(envoy, path) == *active;
            envoy.get("left") == Some(&json!(false)) && newest.iter().all(applied)
        });
        ensure!(current.count() == count, "{status:#}");
        Ok(())
    })
    .await
}

/// Waits until the new process accepts all connections, and both have the newest documents.
async fn taken_over(stack: &Stack, old: &Process) -> Result<()> {
    eventually(LONG, "the old process accepts no more", async || {
        // Both write to this log, but only the old one stops.
        let has_stopped = old.log().contains("closing and draining listeners");
        ensure!(has_stopped, "it listens");
        Ok(())
    })
    .await?;
    // Its workers stop a moment after it has said so.
    tokio::time::sleep(Duration::from_millis(200)).await;
    serving(stack, 2).await
}

/// Clients that come one after the other, each with a connection of its own. Returns when one is not served.
async fn arrive(address: SocketAddr) -> Result<()> {
    loop {
        let answer = ask(address, &Ask::get("/shop/a")).await?;
        ensure!(answer.status == 200, "{}", answer.seen());
    }
}

/// When `version` took a write for the first and for the last time.
fn reign(periods: &[Period], version: &str) -> Result<(Instant, Instant)> {
    let mut own = periods.iter().filter(|period| period.owner == version);
    let period = own
        .next()
        .with_context(|| format!("{version} took no write"))?;
    Ok((period.from, period.to))
}

/// Replaces the harness's Envoy by one that can be restarted hot. Returns it with its base ID.
async fn restartable(stack: &mut Stack) -> Result<(Process, String)> {
    stack.envoy.kill()?;
    let id_file = stack.dir().join("base-id");
    let path = id_file.display().to_string();
    let process = envoy(stack, &["--use-dynamic-base-id", "--base-id-path", &path])?;
    eventually(LONG, "it serves", async || stack.in_force().await).await?;
    Ok((process, fs::read_to_string(&id_file)?.trim().to_owned()))
}

/// Envoy leaves it there when it is killed.
fn remove_shared_memory(id: &str) -> Result<()> {
    let id: u64 = id.parse()?;
    fs::remove_file(format!("/dev/shm/envoy_shared_memory_{}", id * 10)).ok();
    Ok(())
}

mod long {
    use ombre_plan::filter_kind::FilterKind;
    use ombre_tests::feed::Feed;
    use ombre_tests::release::{printed, set_weight};

    use super::*;

    #[tokio::test]
    async fn deployment_does_not_wait_for_the_old_process() -> Result<()> {
        let policy = shop(
            "v1",
            "    rollout: { slots: [v1, v2], weight: 50, watch: 1s }\n",
        );
        let setup = Setup::new(&policy).feed(Feed::File);
        setup
            .filter(FilterKind::Wasm)
            .run(async |stack| {
                let (mut old, id) = restartable(stack).await?;
                printed(stack, &["release", "shop", "--build", "r1"])?;
                let new = envoy(stack, &["--restart-epoch", "1", "--base-id", &id])?;
                taken_over(stack, &old).await?;
                // The old process passes its gauges on with each flush of statistics.
                tokio::time::sleep(Duration::from_secs(7)).await;
                old.kill()?;
                set_weight(stack, 100.0).await?;
                let idle = ["release", "shop", "--idle", "--wait", "--timeout", "50s"];
                let slot = printed(stack, &idle);
                drop(new);
                remove_shared_memory(&id)?;
                ensure!(slot?.contains("v1"));
                Ok(())
            })
            .await
    }

    #[tokio::test]
    async fn freeze_waits_for_both_processes_of_a_hot_restart() -> Result<()> {
        let applier = Upstream::start("applier", ([127, 0, 0, 1], 0).into()).await?;
        let release = format!(
            r#"    rollout: {{ candidate: v2, weight: 100 }}
    degrade:
      sync_log: {{ apply_url: "http://{}/apply" }}
      drain: {{ settle: 500ms }}
      evidence: {{ interval: 250ms, judge: 500ms }}
"#,
            applier.address()
        );
        Setup::new(&shop("v1", &release))
            .run(async |stack| {
                phase(stack, "stable").await?;
                let (mut old, id) = restartable(stack).await?;
                let of_old = Writer::start(stack.envoy.address()).await?;
                let pace = Duration::from_millis(20);
                let load = Load::start(stack.envoy.address(), CONNECTIONS, pace, users())?;

                let arriving = arrive(stack.envoy.address());
                let new = envoy(stack, &["--restart-epoch", "1", "--base-id", &id])?;
                tokio::select! {
                    lost = arriving => lost?,
                    taken_over = taken_over(stack, &old) => taken_over?,
                }
                // Until then the old process may accept the writer's connection.
                eventually(LONG, "the old process closes its listeners", async || {
                    let log = old.log();
                    ensure!(log.contains("closing and draining listeners"), "{log}");
                    Ok(())
                })
                .await?;
                tokio::time::sleep(Duration::from_millis(50)).await;
                let of_new = Writer::start(stack.envoy.address()).await?;
                command(stack, json!({ "rollback": { "force": false } })).await?;
                phase(stack, "failed_back").await?;
                serving(stack, 2).await?;
                tokio::time::sleep(Duration::from_millis(50)).await;

                let report = load.stop().await?;
                println!("{}", report.line());
                report.check()?;
                let of_old = of_old.stop().await?;
                // The connection of the other writer is the new process's, and outlives the old one.
                old.kill()?;
                tokio::time::sleep(Duration::from_millis(50)).await;
                let of_new = of_new.stop().await?;
                for periods in [&of_old, &of_new] {
                    ensure!(owners(periods) == ["v2", "none", "v1"], "{periods:?}");
                }
                let last = reign(&of_old, "v2")?.1.max(reign(&of_new, "v2")?.1);
                let first = reign(&of_old, "v1")?.0.min(reign(&of_new, "v1")?.0);
                ensure!(last < first, "both versions took writes");

                drop(new);
                remove_shared_memory(&id)
            })
            .await
    }
}
