//! Several jobs for one service.

use std::fs;

use rustix::process::{Pid, Signal, kill_process};

use super::home::{deployed, line, with_home};
use super::*;

#[tokio::test]
async fn jobs_run_in_order_of_arrival_across_a_restart() -> Result<()> {
    with_home(async |stack| {
        let load = traffic(stack)?;
        fs::write(stack.dir().join("block-v2"), "")?;
        let mut jobs = Vec::new();
        for (build, status, output) in [
            ("a", "for build a", "stable on v1"),
            ("b", "queued: b", "place 1 in the queue"),
            ("c", "queued: b, c", "place 2 in the queue"),
            ("d", "queued: b, c, d", "place 3 in the queue"),
        ] {
            jobs.push((start(stack, &line(&format!("--build {build}")))?, output));
            prints(stack, &["status", "shop"], status).await?;
        }
        stack.controller.restart()?;
        stack.controller.healthy().await?;
        fs::remove_file(stack.dir().join("block-v2"))?;
        for (job, output) in jobs {
            ends(job, 0, output).await?;
        }
        deployed(stack, "v2=a v1=a v2=b v1=b v2=c v1=c v2=d v1=d").await?;
        load.stop().await?.check()
    })
    .await
}

#[tokio::test]
async fn next_job_takes_over_from_a_cancelled_one() -> Result<()> {
    with_home(async |stack| {
        let load = traffic(stack)?;
        let policy = quick_policy("home: v1, watch: 1s");
        stack
            .change_policy(&policy.replace("hold: 500ms", "hold: 5m"))
            .await?;
        let cancelled = start(stack, &line("--build a"))?;
        prints(stack, &["status", "shop"], "build a on v2 is the candidate").await?;
        kill_process(Pid::from_child(&cancelled), Signal::TERM)?;
        ends(cancelled, 143, "run this command again").await?;
        let next = start(stack, &line("--build b"))?;
        deployed(stack, "v2=a v2=b").await?;
        stack.change_policy(&policy).await?;
        ends(next, 0, "build b is promoted, and stable on v1").await?;
        prints(stack, &["history", "shop"], "build b takes over").await?;
        load.stop().await?.check()
    })
    .await
}

#[tokio::test]
async fn hotfix_overtakes_a_release_a_queue_and_a_blackout() -> Result<()> {
    with_home(async |stack| {
        let policy = quick_policy("home: v1, watch: 1s");
        stack
            .change_policy(&policy.replace("hold: 500ms", "hold: 5m"))
            .await?;
        let running = start(stack, &line("--build a"))?;
        prints(stack, &["status", "shop"], "build a on v2 is the candidate").await?;
        let queued = start(stack, &line("--build b"))?;
        prints(stack, &["status", "shop"], "queued: b").await?;
        run(stack, "blackout --for 1h --reason incident", 0, "").await?;
        run(stack, &line("--build fix --urgent"), 0, "stable on v1").await?;
        ends(running, 2, "the urgent build fix takes over").await?;
        ends(queued, 2, "would overwrite the later build fix").await?;
        run(stack, &line("--build b"), 2, "pass `--retry`").await?;
        deployed(stack, "v2=a v2=fix v1=fix").await?;
        run(stack, "audit", 0, "urgent: ombre release").await
    })
    .await
}

mod long {
    use super::*;

    #[tokio::test]
    async fn retired_envoy_delays_only_one_job() -> Result<()> {
        with_home(async |stack| {
            let mut retired = stack.another_envoy("edge-9", &[]).await?;
            prints(stack, &["envoys"], "edge-9").await?;
            retired.kill()?;
            let _load = traffic(stack)?;
            let mut job = start(stack, &line("--build a"))?;
            eventually(LONG * 3, "the job ends", async || {
                job.try_wait()?.context("it runs")
            })
            .await?;
            ends(job, 0, "waiting for them until").await?;
            run(stack, &line("--build b"), 0, "stable on v1").await
        })
        .await
    }
}
