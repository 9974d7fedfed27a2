//! Moves that skip the ramp, and builds that fail after their promotion.

use ombre_tests::release::text;

use super::*;

#[tokio::test]
async fn build_that_fails_during_its_watch_is_rolled_back() -> Result<()> {
    for keys in ["watch: 2m", "watch: 2m, home: v1"] {
        quick(keys)
            .run(async |stack| {
                let _load = traffic(stack)?;
                let _operator = promoter(stack)?;
                let job = start(stack, "release shop --build 1 --wait")?;
                prints(stack, &["status", "shop"], "after its watch").await?;
                run(
                    stack,
                    "wait shop --for promoted --timeout 1s",
                    3,
                    "after its watch",
                )
                .await?;
                stack.v2.set_faults(failing());
                ends(job, 2, "build 1 rolled back").await?;
                serves(stack, "v1").await?;
                run(
                    stack,
                    "release shop --idle --timeout 2s",
                    3,
                    "keeps its build until",
                )
                .await?;
                run(stack, "release shop --idle --force", 0, "v2\n").await
            })
            .await?;
    }
    Ok(())
}

#[tokio::test]
async fn rollback_after_a_refused_release_undoes_nothing() -> Result<()> {
    quick("watch: 1s")
        .run(async |stack| {
            let _load = traffic(stack)?;
            let _operator = promoter(stack)?;
            for (build, slot, refused) in
                [("1", "v2", "--build undeployed"), ("2", "v1", "--build=")]
            {
                run(
                    stack,
                    &format!("release shop --build {build} --slot {slot} --wait"),
                    0,
                    "is promoted",
                )
                .await?;
                run(stack, &format!("release shop {refused}"), 1, "").await?;
                run(
                    stack,
                    "rollback shop --reason failed",
                    1,
                    "has no candidate",
                )
                .await?;
                serves(stack, slot).await?;
            }
            run(
                stack,
                "rollback shop --reason failed",
                1,
                "--undo --build 1 -- DEPLOY",
            )
            .await
        })
        .await
}

#[tokio::test]
async fn progress_names_the_build_and_what_holds_it() -> Result<()> {
    let policy = quick_policy("").replace("disable: [", "disable: [test, ");
    Setup::new(&policy)
        .run(async |stack| {
            stack.v2.set_forbidden(Some("/shop/login"));
            let shots = (0..2000).map(|user| {
                let path = if user % 50 == 0 {
                    "/shop/login"
                } else {
                    "/shop/a"
                };
                Shot::new(
                    "user",
                    Ask::get(path).header("x-user-id", user.to_string()),
                    None,
                )
            });
            let _load = Load::start(stack.envoy.address(), 1, PACE / 5, shots.collect())?;
            run(stack, "release shop --build 7f3a", 0, "is the candidate").await?;
            prints(stack, &["status", "shop"], "healthy (GET /shop/login").await?;
            let job = start(stack, "release shop --build 7f3a --wait --timeout 3s")?;
            let output = tokio::task::spawn_blocking(|| job.wait_with_output()).await??;
            let progress = String::from_utf8(output.stderr)?;
            for expected in [
                "GET /shop/login answered 403",
                "failed: GET /shop/login -> 403",
            ] {
                ensure!(progress.contains(expected), "{progress}");
            }
            ensure!(
                progress.matches("release of build 7f3a started").count() == 1,
                "{progress}"
            );
            ensure!(
                !progress.contains("ombre promote") && !progress.contains("v2"),
                "{progress}"
            );
            let listed = stack.controller.json("/v1/services/shop/commands").await?;
            ensure!(listed.to_string().contains("accept"), "{listed}");
            run(stack, "accept shop --reason intended", 0, "").await?;
            let audit = stack.controller.json("/v1/audit?limit=1").await?;
            let entry = ["action", "outcome"].map(|it| text(&audit, &format!("/entries/0/{it}")));
            ensure!(entry == ["accept", "done"], "{audit:#}");
            Ok(())
        })
        .await
}

#[tokio::test]
async fn slot_that_refuses_everything_does_not_keep_the_users() -> Result<()> {
    quick("ramp: manual")
        .run(async |stack| {
            stack.v2.set_forbidden(Some("/shop/a"));
            run(stack, "release shop --build 1", 0, "is the candidate").await?;
            set_weight(stack, 100.0).await?;
            let _load = traffic(stack)?;
            run(
                stack,
                "release shop --build 1 --wait",
                2,
                "failed: GET /shop/a -> 403",
            )
            .await?;
            stack.v2.set_forbidden(None);
            run(stack, "release shop --build 2", 0, "is the candidate").await?;
            set_weight(stack, 100.0).await?;
            run(stack, "release shop --build 2 --wait", 0, "is promoted").await?;
            stack.v1.set_forbidden(Some("/shop/a"));
            run(
                stack,
                "release shop --undo --wait",
                2,
                "the undo was reverted",
            )
            .await
        })
        .await
}

mod long {
    use super::*;

    #[tokio::test]
    async fn all_users_by_a_command_are_still_judged() -> Result<()> {
        for keys in ["ramp: manual", "ramp: manual, home: v1, watch: 2s"] {
            quick(keys)
                .run(async |stack| {
                    stack.v2.set_faults(failing());
                    for (build, code, outcome) in [
                        ("bad", 2, "build bad rolled back"),
                        ("good", 0, "is promoted"),
                    ] {
                        let line = format!("release shop --build {build}");
                        run(stack, &line, 0, "is the candidate").await?;
                        set_weight(stack, 100.0).await?;
                        let load = traffic(stack)?;
                        run(stack, &format!("{line} --wait"), code, outcome).await?;
                        load.stop().await?;
                        stack.v2.set_faults(Faults::default());
                    }
                    Ok(())
                })
                .await?;
        }
        Ok(())
    }

    #[tokio::test]
    async fn stable_build_that_fails_raises_an_alert() -> Result<()> {
        quick("")
            .run(async |stack| {
                let _load = traffic(stack)?;
                let _operator = promoter(stack)?;
                run(stack, "release shop --build 1 --wait", 0, "is promoted").await?;
                let mut queued = start(stack, "release shop --idle --wait")?;
                stack.v2.set_faults(failing());
                for command in ["status", "history"] {
                    prints(
                        stack,
                        &[command, "shop"],
                        "run `ombre release shop --undo --build BUILD -- DEPLOY`",
                    )
                    .await?;
                }
                let (_, metrics) = stack.controller.text("/metrics").await?;
                ensure!(metrics.contains("ombre_stable_builds_failing 1"));
                serves(stack, "v2").await?;
                run(stack, "rollback shop --reason errors", 0, "v1 is stable").await?;
                run(stack, "rollback shop --reason again", 1, "has no candidate").await?;
                serves(stack, "v1").await?;
                ensure!(
                    queued.try_wait()?.is_none(),
                    "another pipeline has taken the slot"
                );
                queued.kill()?;
                queued.wait()?;
                run(
                    stack,
                    "release shop --idle --timeout 7s",
                    0,
                    "keeps its build until",
                )
                .await
            })
            .await
    }

    #[tokio::test]
    async fn undo_to_a_stopped_slot_is_reverted() -> Result<()> {
        for keys in ["", "home: v1, watch: 2s"] {
            quick(keys)
                .run(async |stack| {
                    let _load = traffic(stack)?;
                    let _operator = promoter(stack)?;
                    run(stack, "release shop --build 1 --wait", 0, "is promoted").await?;
                    run(stack, "release shop --undo --wait", 0, "v1 is stable").await?;
                    let forward = "release shop --undo --build 1";
                    run(stack, forward, 0, "build 1 on v2 is stable").await?;
                    stack.v1.close();
                    run(
                        stack,
                        "release shop --undo --wait",
                        2,
                        "the undo was reverted",
                    )
                    .await?;
                    serves(stack, "v2").await?;
                    run(stack, "release shop --build 1", 0, "is promoted").await?;
                    run(
                        stack,
                        "override send shop v2 --to v1 --reason why",
                        1,
                        "is the idle slot",
                    )
                    .await
                })
                .await?;
        }
        Ok(())
    }
}
