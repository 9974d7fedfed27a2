//! A controller that knows less than its Envoys, and Envoys that lack their controller.

use std::fs;
use std::process::Command;

use ombre_tests::binaries;

use super::*;

const CONFIRM: &str = "confirm with `ombre release shop --stable v2`";

/// Leaves a good build on v2, and a failed one on v1.
async fn prepare(stack: &Stack) -> Result<()> {
    let load = traffic(stack)?;
    let _operator = promoter(stack)?;
    run(stack, "release shop --build r1 --wait", 0, "stable on v2").await?;
    stack.v1.set_faults(failing());
    run(
        stack,
        "release shop --build bad --slot v1 --force --wait",
        2,
        "failed",
    )
    .await?;
    stack.settle().await?;
    load.stop().await.map(drop)
}

/// Runs a command that needs no controller.
async fn offline(stack: &Stack, line: &str, code: i32, expected: &str) -> Result<()> {
    let mut command = Command::new(binaries::ombre()?);
    command
        .args(line.split(' '))
        .current_dir(stack.dir())
        .env("OMBRE_STATE_DIR", stack.controller.state_dir());
    ends(
        command
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()?,
        code,
        expected,
    )
    .await
}

fn remove_last_known(stack: &Stack) -> Result<()> {
    Ok(fs::remove_file(
        stack.controller.local_socket().with_file_name("last-known"),
    )?)
}

/// The controller moves to a new machine, so only the Envoy knows the slots.
async fn replace_controller(stack: &mut Stack) -> Result<()> {
    prepare(stack).await?;
    let load = traffic(stack)?;
    stack.controller.kill()?;
    fs::remove_dir_all(stack.controller.state_dir())?;
    remove_last_known(stack)?;
    stack.controller.restart()?;
    prints(stack, &["status"], CONFIRM).await?;
    run(
        stack,
        "release shop --idle",
        1,
        "where build r1 on v2 is stable",
    )
    .await?;
    run(stack, "release shop --stable v3", 1, "not a slot").await?;
    run(
        stack,
        "release shop --stable v2",
        0,
        "build r1 on v2 is stable",
    )
    .await?;
    run(stack, "release shop --build r1 --wait", 0, "stable on v2").await?;
    run(stack, "release shop --idle --force", 0, "v1\n").await?;
    load.stop().await?.check()
}

#[tokio::test]
async fn empty_state_moves_nobody() -> Result<()> {
    quick("").run(replace_controller).await
}

#[tokio::test]
async fn empty_state_moves_nobody_over_xds() -> Result<()> {
    Stack::fed(Feed::Sotw, &quick_policy(""), replace_controller).await
}

mod wasm {
    use super::*;

    #[tokio::test]
    async fn empty_state_moves_nobody_with_a_home() -> Result<()> {
        quick("home: v1, watch: 1s").run(replace_controller).await
    }
}

#[tokio::test]
async fn old_backup_and_wrong_directory_move_nobody() -> Result<()> {
    quick("")
        .run(async |stack| {
            offline(stack, "backup old.db", 0, "old.db").await?;
            prepare(stack).await?;
            let load = traffic(stack)?;
            offline(stack, "restore old.db", 0, "old.db").await?;
            prints(
                stack,
                &["status", "shop"],
                "build r1 on v2 is stable; v1 is idle",
            )
            .await?;
            load.stop().await?.check()?;

            // After a reboot, only `last-known` is left.
            let state = stack.controller.state_dir();
            stack.envoy.kill()?;
            stack.controller.kill()?;
            fs::rename(&state, stack.dir().join("real"))?;
            stack.controller.restart()?;
            stack.envoy.restart()?;
            stack.envoy.ready().await?;
            let load = traffic(stack)?;
            prints(stack, &["status"], CONFIRM).await?;
            stack.controller.kill()?;
            fs::remove_dir_all(&state)?;
            fs::rename(stack.dir().join("real"), &state)?;
            stack.controller.restart()?;
            stack.controller.healthy().await?;
            run(
                stack,
                "release shop --build bad --wait",
                2,
                "build r1 on v2 is stable",
            )
            .await?;
            load.stop().await?.check()
        })
        .await
}

#[tokio::test]
async fn envoy_alone_falls_back_to_the_promoted_build() -> Result<()> {
    quick("home: v1, watch: 1s")
        .run(async |stack| {
            let load = traffic(stack)?;
            let _operator = promoter(stack)?;
            run(stack, "release shop --build r1 -- true", 0, "stable on v1").await?;
            stack.v2.set_faults(failing());
            run(stack, "release shop --build bad -- true", 2, "failed").await?;
            load.stop().await?;
            stack.controller.kill()?;
            remove_last_known(stack)?;
            stack.envoy.restart()?;
            stack.envoy.ready().await?;
            ensure!(stack.ask(&Ask::get("/shop/a")).await?.status == 200);

            fs::write(stack.dir().join("adopted.yaml"), stack.envoy.config()?)?;
            let remove = format!(
                "init --remove --envoy-config adopted.yaml --policy {}",
                stack.policy_path().display()
            );
            offline(
                stack,
                &remove,
                1,
                "does not say which slot of `shop` is stable",
            )
            .await
        })
        .await
}

#[tokio::test]
async fn status_shows_a_deleted_fallback() -> Result<()> {
    Setup::new(&quick_policy(""))
        .feed(Feed::File)
        .run(async |stack| {
            let config = stack
                .envoy
                .config()?
                .replace("- name: demo_v1\n", "- name: other\n");
            stack.envoy.restart_with(&config)?;
            prints(
                stack,
                &["status"],
                "fall back to `demo_v1`, which Envoy lacks",
            )
            .await
            .map(drop)
        })
        .await
}

mod long {
    use super::*;

    #[tokio::test]
    async fn empty_state_moves_nobody_over_delta_xds() -> Result<()> {
        Stack::fed(Feed::Delta, &quick_policy(""), replace_controller).await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn database_that_goes_back_moves_nobody() -> Result<()> {
        let mut database = database()?;
        let url = database.url();
        quick("")
            .arguments(&["--store", &url])
            .run(async |stack| {
                run(stack, "release shop --build r1", 0, "is the candidate").await?;
                database.save()?;
                eventually(LONG, "the database is back", async || {
                    set_weight(stack, 100.0).await
                })
                .await?;
                prepare(stack).await?;
                let load = traffic(stack)?;
                database.go_back()?;
                let accept = format!("accept-store --store {url} --stable shop --reason test");
                eventually(LONG, "the loss is noticed", async || {
                    offline(stack, &accept, 0, "accepted").await
                })
                .await?;
                prints(stack, &["status"], CONFIRM).await?;
                run(stack, "release shop --stable v2", 0, "all Envoys updated").await?;
                load.stop().await?.check()
            })
            .await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn follower_tells_the_leader_of_a_new_database() -> Result<()> {
        let lost = database()?;
        let empty = database()?;
        quick("")
            .arguments(&["--store", &lost.url()])
            .run(async |stack| {
                prepare(stack).await?;
                let load = traffic(stack)?;
                stack.controller.kill()?;
                fs::remove_dir_all(stack.controller.state_dir())?;
                remove_last_known(stack)?;
                let leader =
                    another_controller(stack, "second", &["--store", &empty.url()]).await?;
                stack.controller.change_argument("--store", &empty.url())?;
                stack.controller.restart()?;
                eventually(LONG, "the leader has recovered the slots", async || {
                    let status = leader.json("/v1/status").await?.to_string();
                    ensure!(status.contains(CONFIRM), "{status}");
                    Ok(())
                })
                .await?;
                load.stop().await?.check()
            })
            .await
    }

    #[tokio::test]
    async fn disconnected_envoy_is_named_and_waited_for() -> Result<()> {
        quick("home: v1, watch: 1s")
            .run(async |stack| {
                let mut other = stack.another_envoy("edge-9", &[]).await?;
                prints(stack, &["envoys"], "edge-9").await?;
                other.kill()?;
                let _load = traffic(stack)?;
                let _operator = promoter(stack)?;
                run(stack, "release shop --build 1 --wait", 0, "is promoted").await?;
                run(
                    stack,
                    "release shop --idle --build 1 --timeout 1s",
                    3,
                    "waiting for them until",
                )
                .await?;
                run(
                    stack,
                    "release shop --idle --build 1 --force",
                    0,
                    "if they still run: edge-9",
                )
                .await
            })
            .await
    }
}
