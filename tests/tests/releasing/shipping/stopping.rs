//! Each way of stopping a release does what the operator meant.

use std::fs;

use futures_util::future::try_join_all;
use ombre_tests::link::Link;
use ombre_tests::release::decisions_arrive;
use rustix::process::{Pid, Signal, kill_process};

use super::home::{deployed, line, with_home};
use super::*;

async fn is_candidate(stack: &Stack, build: &str, slot: &str) -> Result<()> {
    let expected = format!("build {build} on {slot} is the candidate");
    prints(stack, &["status", "shop"], &expected).await?;
    Ok(())
}

#[tokio::test]
async fn signal_rolls_an_unpromoted_build_back() -> Result<()> {
    with_home(async |stack| {
        let load = traffic(stack)?;
        for (build, signal) in [("a", Signal::INT), ("b", Signal::TERM)] {
            let job = start(stack, &line(&format!("--build {build}")))?;
            is_candidate(stack, build, "v2").await?;
            kill_process(Pid::from_child(&job), signal)?;
            ends(job, 2, "its job was interrupted").await?;
            serves(stack, "v1").await?;
        }
        let _operator = promoter(stack)?;
        run(stack, &line("--build b --retry"), 0, "stable on v1").await?;
        load.stop().await?.check()
    })
    .await
}

#[tokio::test]
async fn second_undo_repeats_the_first() -> Result<()> {
    with_home(async |stack| {
        let _load = traffic(stack)?;
        let _operator = promoter(stack)?;
        run(stack, &line("--build a"), 0, "stable on v1").await?;
        run(stack, &line("--build b"), 0, "stable on v1").await?;
        for _ in 0..2 {
            run(stack, &line("--undo"), 0, "build a is promoted").await?;
        }
        deployed(stack, "v2=a v1=a v2=b v1=b v2=a v1=a").await?;
        run(stack, &line("--undo --build b"), 0, "build b is promoted").await
    })
    .await
}

#[tokio::test]
async fn rollback_that_would_move_nobody_is_refused() -> Result<()> {
    with_home(async |stack| {
        let _load = traffic(stack)?;
        fs::write(stack.dir().join("block-v1"), "")?;
        let operator = promoter(stack)?;
        let job = start(stack, &line("--build a"))?;
        deployed(stack, "v2=a v1=a").await?;
        drop(operator);
        fs::remove_file(stack.dir().join("block-v1"))?;
        prints(stack, &["status", "shop"], "return").await?;
        eventually(LONG, "the rollback is refused", async || {
            let path = "/v1/services/shop/commands/preview";
            let command = serde_json::json!({ "command": { "rollback": { "force": false } } });
            let (_, answer) = stack.controller.post(path, &command).await?;
            ensure!(answer.contains("both slots run the new build"), answer);
            Ok(())
        })
        .await?;
        let undo = "go back with `ombre release shop --undo";
        run(stack, "rollback shop --reason errors", 1, undo).await?;
        let _operator = promoter(stack)?;
        ends(job, 0, "stable on v1").await
    })
    .await
}

#[tokio::test]
async fn failed_build_gets_a_weight_only_by_force() -> Result<()> {
    quick("watch: 1s")
        .run(async |stack| {
            let load = traffic(stack)?;
            stack.v2.set_faults(failing());
            run(stack, "release shop --build a --wait", 2, "rolled back").await?;
            load.stop().await?;
            let line = "set-weight shop 30 --reason test";
            run(stack, line, 1, "this build has failed").await?;
            serves(stack, "v1").await?;
            run(stack, &format!("{line} --force"), 0, "30%").await?;
            run(stack, "status shop", 0, "hold at this weight").await
        })
        .await
}

async fn builds(stack: &Stack) -> Result<Vec<String>> {
    try_join_all((0..40).map(|user| version(stack, "/shop/a", user))).await
}

#[tokio::test]
async fn share_expires_over_xds() -> Result<()> {
    let setup = verdicts::setup("5m").feed(Feed::Delta);
    setup
        .run(async |stack| {
            run(stack, "release shop --build a", 0, "is the candidate").await?;
            stack.settle().await?;
            let assigned = builds(stack).await?;
            ensure!(
                assigned.contains(&"v2".to_owned()),
                "the build has no users"
            );
            stack.controller.kill()?;
            serves(stack, "v1").await?;
            stack.controller.restart()?;
            eventually(LONG, "the same users are back", async || {
                ensure!(builds(stack).await? == assigned);
                Ok(())
            })
            .await
        })
        .await
}

#[tokio::test]
async fn home_waits_for_a_cut_off_envoy_that_shares_its_id() -> Result<()> {
    let setup = quick("home: v1, watch: 1s");
    super::home::with_deploy(setup, async |stack| {
        let (socket, path) = (stack.controller.local_socket(), stack.dir().join("link"));
        let link = Link::start(path.clone(), socket.clone())?;
        let [direct, linked] = [&socket, &path].map(|it| it.display().to_string());
        let _older = stack
            .another_envoy("envoy-1", &[(&direct, &linked)])
            .await?;
        prints(stack, &["doctor"], "2 Envoys have the `node.id`").await?;
        let _newer = stack.another_envoy("envoy-1", &[]).await?;
        prints(stack, &["doctor"], "3 Envoys have the `node.id`").await?;

        let _load = traffic(stack)?;
        let job = start(stack, &line("--build a"))?;
        is_candidate(stack, "a", "v2").await?;
        decisions_arrive(stack).await?;
        drop(link);
        let _operator = promoter(stack)?;
        prints(stack, &["envoys"], "left").await?;
        prints(stack, &["status", "shop"], "build a on v2 is stable").await?;
        tokio::time::sleep(std::time::Duration::from_secs(5)).await;
        deployed(stack, "v2=a").await?;

        fs::remove_file(&path)?;
        let _link = Link::start(path, socket)?;
        ends(job, 0, "stable on v1").await
    })
    .await
}
