//! Several jobs for one service.

use std::fs;

use super::home::{deployed, line, with_home};
use super::*;

#[tokio::test]
async fn hotfix_overtakes_a_release_a_queue_and_a_blackout() -> Result<()> {
    with_home(async |stack| {
        let running = start(stack, &line("--build a"))?;
        prints(stack, &["status", "shop"], "build a on v2 is the candidate").await?;
        let queued = start(stack, &line("--build b"))?;
        prints(stack, &["status", "shop"], "queued: b").await?;
        run(stack, "blackout --for 1h --reason incident", 0, "").await?;
        run(stack, &line("--build fix --urgent"), 0, "stable on v1").await?;
        ends(running, 2, "was replaced by build fix").await?;
        ends(queued, 2, "would overwrite the later build fix").await?;
        run(stack, &line("--build b"), 2, "pass `--retry`").await?;
        deployed(stack, "v2=a v2=fix v1=fix").await?;
        run(stack, "audit", 0, "urgent: ombre release").await
    })
    .await
}

#[tokio::test]
async fn cancel_ends_a_hung_command_and_a_ramp() -> Result<()> {
    with_home(async |stack| {
        let load = traffic(stack)?;
        run(stack, "release shop --cancel", 1, "no such job").await?;
        fs::write(stack.dir().join("block-v2"), "")?;
        let hung = start(stack, &line("--build a"))?;
        deployed(stack, "v2=a").await?;
        let next = start(stack, &line("--build b --stop date>stopped"))?;
        prints(stack, &["status"], "job: shop, build b: queued at place 1").await?;
        run(
            stack,
            "release shop --cancel",
            0,
            "of build a in the stage `deploying`",
        )
        .await?;
        ends(hung, 2, "has cancelled this job").await?;
        deployed(stack, "stopped v2=b").await?;

        fs::remove_file(stack.dir().join("block-v2"))?;
        prints(stack, &["status", "shop"], "build b: ramping on v2").await?;
        run(
            stack,
            "release shop --cancel --build b",
            0,
            "is rolled back",
        )
        .await?;
        ends(next, 2, "its job was cancelled").await?;
        ensure!(stack.dir().join("stopped").exists());
        serves(stack, "v1").await?;
        run(stack, "audit", 0, "cancelled the job of build b").await?;
        load.stop().await?.check()
    })
    .await
}

mod long {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn jobs_outlast_a_pause_and_an_outage_of_the_controller() -> Result<()> {
        with_home(async |stack| {
            let load = traffic(stack)?;
            let mut jobs = Vec::new();
            for (build, stage) in [("a", "ramping"), ("b", "queued"), ("c", "queued")] {
                jobs.push(start(stack, &line(&format!("--build {build}")))?);
                prints(
                    stack,
                    &["status", "shop"],
                    &format!("build {build}: {stage}"),
                )
                .await?;
            }
            stack.controller.process().stop()?;
            tokio::time::sleep(Duration::from_secs(27)).await;
            stack.controller.process().go_on()?;
            tokio::time::sleep(Duration::from_secs(5)).await;
            stack.controller.kill()?;
            tokio::time::sleep(Duration::from_secs(45)).await;
            stack.controller.restart()?;
            stack.controller.healthy().await?;
            let _operator = promoter(stack)?;
            for job in jobs {
                ends(job, 0, "stable on v1").await?;
            }
            deployed(stack, "v2=a v1=a v2=b v1=b v2=c v1=c").await?;
            load.stop().await?.check()
        })
        .await
    }

    #[tokio::test]
    async fn retired_envoy_delays_only_one_job() -> Result<()> {
        with_home(async |stack| {
            let mut retired = stack.another_envoy("edge-9", &[]).await?;
            prints(stack, &["envoys"], "edge-9").await?;
            retired.kill()?;
            let _load = traffic(stack)?;
            let _operator = promoter(stack)?;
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

    #[tokio::test]
    async fn jobs_run_in_order_of_arrival_across_a_restart() -> Result<()> {
        with_home(async |stack| {
            let load = traffic(stack)?;
            let _operator = promoter(stack)?;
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
    async fn next_job_takes_over_from_a_killed_one() -> Result<()> {
        with_home(async |stack| {
            let load = traffic(stack)?;
            let mut cancelled = start(stack, &line("--build a"))?;
            prints(stack, &["status", "shop"], "build a on v2 is the candidate").await?;
            cancelled.kill()?;
            cancelled.wait()?;
            let next = start(stack, &line("--build b"))?;
            deployed(stack, "v2=a v2=b").await?;
            let _operator = promoter(stack)?;
            ends(next, 0, "build b is promoted, and stable on v1").await?;
            prints(stack, &["history", "shop"], "replaced by build b").await?;
            load.stop().await?.check()
        })
        .await
    }
}
