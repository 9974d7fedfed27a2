//! `ombre release -- ./deploy` with a home slot.

use std::fs;
use std::process::Command;

use ombre_tests::binaries;
use rustix::process::{Pid, Signal, kill_process};

use super::*;

/// Logs each deployment. It lasts while `block-SLOT` exists, and fails if `fail-SLOT` does.
const DEPLOY: &str = r#"
trap 'sleep 1; echo stopped >> log; exit 1' TERM
trap 'echo interrupted >> log; exit 0' INT
echo "$OMBRE_SLOT=$OMBRE_BUILD" | tee -a log
while [ -e block-$OMBRE_SLOT ]; do sleep 0.05; done
[ ! -e fail-$OMBRE_SLOT ] || exit 7
"#;

pub(super) async fn with_home(test: impl AsyncFnOnce(&mut Stack) -> Result<()>) -> Result<()> {
    with_deploy(quick("home: v1, watch: 1s"), test).await
}

pub(super) async fn with_deploy(
    setup: Setup,
    test: impl AsyncFnOnce(&mut Stack) -> Result<()>,
) -> Result<()> {
    setup
        .run(async |stack| {
            fs::write(stack.dir().join("deploy"), DEPLOY)?;
            test(stack).await
        })
        .await
}

pub(super) fn line(options: &str) -> String {
    format!("release shop {options} -- sh deploy")
}

/// Waits until the log has exactly these deployments, and empties it.
pub(super) async fn deployed(stack: &Stack, expected: &str) -> Result<()> {
    let path = stack.dir().join("log");
    eventually(LONG, expected, async || {
        let log = fs::read_to_string(&path)?;
        ensure!(
            log.split_whitespace().eq(expected.split_whitespace()),
            "{log}"
        );
        Ok(())
    })
    .await?;
    Ok(fs::write(path, "")?)
}

#[tokio::test]
async fn one_line_brings_only_good_builds_home() -> Result<()> {
    with_home(async |stack| {
        let load = traffic(stack)?;
        let _operator = promoter(stack)?;
        run(stack, &line("--undo"), 1, "nothing to undo: v1 is stable").await?;
        run(stack, &line("--undo --build x"), 1, "does not know build x").await?;
        run(
            stack,
            &line("--build a"),
            0,
            "v2=a\nv1=a\nshop: build a is promoted, and stable on v1",
        )
        .await?;
        run(stack, &line("--build a"), 0, "stable on v1").await?;
        run(stack, &line("--build b"), 0, "stable on v1").await?;
        run(stack, &line("--build a"), 2, "later replaced by build b").await?;
        deployed(stack, "v2=a v1=a v2=b v1=b").await?;
        run(stack, "release shop --undo", 1, "add the deploy command").await?;
        run(
            stack,
            &line("--undo"),
            0,
            "build a is promoted, and stable on v1",
        )
        .await?;
        run(stack, &line("--undo --build a"), 0, "stable on v1").await?;
        run(stack, &line("--build b"), 2, "was undone").await?;
        deployed(stack, "v2=a v1=a").await?;
        load.stop().await?.check()?;

        let _load = traffic(stack)?;
        stack.v2.set_faults(failing());
        run(stack, &line("--build c"), 2, "build a on v1 is stable").await?;
        run(
            stack,
            &line("--undo --build b"),
            2,
            "build b rolled back from 50%",
        )
        .await?;
        deployed(stack, "v2=c v2=b").await?;
        serves(stack, "v1").await
    })
    .await
}

#[tokio::test]
async fn job_outlasts_an_upgrade_of_its_program() -> Result<()> {
    with_home(async |stack| {
        let _load = traffic(stack)?;
        let _operator = promoter(stack)?;
        // A link needs the same file system. A copy could still be open in the child of another test.
        let bin = tempfile::tempdir_in(binaries::ombre()?.with_file_name(""))?;
        let program = bin.path().join("ombre");
        fs::hard_link(binaries::ombre()?, &program)?;
        // The first deployment replaces the program by one that cannot supervise.
        let upgrade = format!("cp /bin/false {0}.new && mv {0}.new {0}", program.display());
        fs::write(stack.dir().join("deploy"), format!("{upgrade}\n{DEPLOY}"))?;

        let line = line("--build a --stop true");
        let usual = stack.controller.cli(&Vec::from_iter(line.split(' ')))?;
        let job = Command::new(&program)
            .args(usual.get_args())
            .env("OMBRE_TOKEN", stack.controller.token())
            .current_dir(stack.dir())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()?;
        ends(job, 0, "build a is promoted, and stable on v1").await?;
        deployed(stack, "v2=a v1=a").await
    })
    .await
}

#[tokio::test]
async fn separate_commands_finish_under_an_adopted_home() -> Result<()> {
    quick("watch: 1s")
        .run(async |stack| {
            let load = traffic(stack)?;
            let _operator = promoter(stack)?;
            run(stack, "release shop --idle --build a --wait", 0, "v2\n").await?;
            run(stack, "release shop --build a --wait", 0, "stable on v2").await?;
            stack.v1.reset_counts();
            stack
                .change_policy(&quick_policy("home: v1, watch: 1s"))
                .await?;
            run(
                stack,
                "release shop --build a --wait",
                0,
                "next: deploy it to v1",
            )
            .await?;
            run(stack, "release shop --idle --build a --wait", 0, "v1\n").await?;
            ensure!(!stack.v1.counts().paths.contains_key("/shop/a"));
            run(stack, "release shop --build a --wait", 0, "stable on v1").await?;
            run(
                stack,
                "release shop --idle --build a --wait",
                0,
                "needs no deployment",
            )
            .await?;
            load.stop().await?.check()
        })
        .await
}

#[tokio::test]
async fn failing_build_is_not_deployed_to_home() -> Result<()> {
    with_home(async |stack| {
        let _load = traffic(stack)?;
        let _operator = promoter(stack)?;
        run(stack, "release shop --build a --wait", 0, "stable on v2").await?;
        stack.v2.set_faults(failing());
        prints(stack, &["status", "shop"], "build a on v2 failed").await?;
        run(
            stack,
            &line("--build a"),
            1,
            "so home keeps the previous build",
        )
        .await?;
        run(stack, &line("--undo"), 0, "v1 is stable").await?;
        ensure!(!stack.dir().join("log").exists());
        Ok(())
    })
    .await
}

mod long {
    use super::*;

    #[tokio::test]
    async fn group_goes_home_and_is_undone_together() -> Result<()> {
        let api = quick_policy("home: v1, watch: 2s, group: store");
        let (_, ui) = api.split_once("services:\n").context("no service")?;
        let policy = format!("{api}{}", ui.replace("shop", "ui").replace("pages", "ui"));
        Setup::new(&policy)
            .run(async |stack| {
                fs::write(stack.dir().join("deploy"), DEPLOY)?;
                let shot = |path, user: u32| {
                    Shot::new(
                        "user",
                        Ask::get(path).header("x-user-id", user.to_string()),
                        None,
                    )
                };
                let shots = (0..200).flat_map(|user| [shot("/ui/a", user), shot("/shop/a", user)]);
                let load = Load::start(stack.envoy.address(), CONNECTIONS, PACE, shots.collect())?;
                let _operators = [promoter(stack)?, Promoter::start(&stack.controller, "ui")?];
                for (options, build) in [("--build a", "a"), ("--build b", "b"), ("--undo", "a")] {
                    let job = start(stack, &line(options))?;
                    if options == "--undo" {
                        prints(
                            stack,
                            &["status", "shop"],
                            "build b on v1 is stable; build a on v2 is idle",
                        )
                        .await?;
                    }
                    let outcome = format!("build {build} is promoted, and stable on v1");
                    run(stack, &line(options).replace("shop", "ui"), 0, &outcome).await?;
                    ends(job, 0, &outcome).await?;
                }
                load.stop().await?.check()
            })
            .await
    }

    #[tokio::test]
    async fn first_release_is_undone_by_naming_the_build_before_it() -> Result<()> {
        with_home(async |stack| {
            let load = traffic(stack)?;
            let _operator = promoter(stack)?;
            run(stack, &line("--build a"), 0, "stable on v1").await?;
            run(stack, &line("--undo"), 1, "Name it with `--undo --build").await?;
            run(
                stack,
                &line("--undo --build first"),
                0,
                "build first is promoted, and stable on v1",
            )
            .await?;
            deployed(stack, "v2=a v1=a v2=first v1=first").await?;
            run(
                stack,
                "release shop --stable v2",
                0,
                "build first on v2 is stable",
            )
            .await?;
            run(
                stack,
                "rollback shop --reason why",
                1,
                "--undo --build a --",
            )
            .await?;
            load.stop().await?.check()
        })
        .await
    }

    #[tokio::test]
    async fn canary_keeps_the_users_until_home_is_up() -> Result<()> {
        with_home(async |stack| {
            let _load = traffic(stack)?;
            let _operator = promoter(stack)?;
            run(
                stack,
                "release shop --build a -- ./missing",
                1,
                "v1 serves all users",
            )
            .await?;
            fs::write(stack.dir().join("fail-v1"), "")?;
            run(
                stack,
                &line("--build a"),
                1,
                "exit status: 7; build a on v2 serves all users",
            )
            .await?;
            fs::remove_file(stack.dir().join("fail-v1"))?;
            stack.v1.set_faults(failing());
            run(
                stack,
                &line("--build a"),
                1,
                "the users did not return to v1; build a on v2 serves",
            )
            .await?;
            serves(stack, "v2").await?;
            run(
                stack,
                "wait shop --build-id a --for promoted",
                0,
                "is promoted",
            )
            .await?;
            run(
                stack,
                &line("--build b"),
                1,
                "to keep it, rerun its pipeline (`ombre release shop --build a -- DEPLOY`)",
            )
            .await?;
            stack.v1.set_faults(Faults::default());
            run(stack, &line("--build b --force"), 0, "stable on v1").await?;
            deployed(stack, "v2=a v1=a v1=a v1=b").await
        })
        .await
    }

    #[tokio::test]
    async fn pause_keeps_the_way_back_and_undo_repairs_home() -> Result<()> {
        with_home(async |stack| {
            let _load = traffic(stack)?;
            let operator = promoter(stack)?;
            run(stack, &line("--build a"), 0, "stable on v1").await?;
            fs::write(stack.dir().join("fail-v1"), "")?;
            drop(operator);
            let job = start(stack, &line("--build b"))?;
            prints(stack, &["status", "shop"], "build b on v2 is the candidate").await?;
            run(stack, "pause shop --reason doubts", 0, "paused build b").await?;
            set_weight(stack, 100.0).await?;
            prints(stack, &["status", "shop"], "pause or blackout prolongs it").await?;
            run(
                stack,
                &line("--undo"),
                1,
                "end that with `ombre rollback shop`",
            )
            .await?;
            deployed(stack, "v2=a v1=a v2=b").await?;
            run(stack, "resume shop --reason fine", 0, "").await?;
            ends(job, 1, "build b on v2 serves all users").await?;
            fs::remove_file(stack.dir().join("fail-v1"))?;
            let _operator = promoter(stack)?;
            run(
                stack,
                &line("--undo"),
                0,
                "build a is promoted, and stable on v1",
            )
            .await?;
            deployed(stack, "v1=b v1=a").await
        })
        .await
    }

    #[tokio::test]
    async fn users_return_home_if_a_reboot_leaves_the_canary_down() -> Result<()> {
        for (watch, status) in [("1s", "v1 is reserved"), ("5m", "is being watched")] {
            with_deploy(quick(&format!("home: v1, watch: {watch}")), async |stack| {
                let _load = traffic(stack)?;
                let _operator = promoter(stack)?;
                fs::write(stack.dir().join("block-v1"), "")?;
                let mut job = start(stack, &line("--build a"))?;
                prints(stack, &["status", "shop"], status).await?;
                job.kill()?;
                job.wait()?;
                stack.controller.kill()?;
                stack.v2.close();
                stack.envoy.restart()?;
                stack.controller.restart()?;
                stack.envoy.ready().await?;
                stack.controller.healthy().await?;
                serves(stack, "v1").await?;
                run(stack, &line("--build a"), 2, "v1 is stable. Use `--retry`").await
            })
            .await
            .context(status)?;
        }
        Ok(())
    }

    #[tokio::test]
    async fn killed_pipeline_stops_deploying_before_the_next_begins() -> Result<()> {
        with_home(async |stack| {
            let load = traffic(stack)?;
            let _operator = promoter(stack)?;
            fs::write(stack.dir().join("block-v1"), "")?;
            let job = start(stack, &line("--build a"))?;
            deployed(stack, "v2=a v1=a").await?;
            kill_process(Pid::from_child(&job), Signal::INT)?;
            ends(job, 1, "it was interrupted; build a on v2 serves").await?;
            let mut killed = start(stack, &line("--build a"))?;
            deployed(stack, "interrupted v1=a").await?;
            stack.controller.restart()?;
            stack.controller.healthy().await?;
            run(
                stack,
                &line("--build a --force --timeout 5s"),
                3,
                "v1 is being deployed to",
            )
            .await?;
            let rerun = start(stack, &line("--build a"))?;
            killed.kill()?;
            killed.wait()?;
            deployed(stack, "stopped v1=a").await?;
            let next = start(stack, &line("--build b"))?;
            fs::remove_file(stack.dir().join("block-v1"))?;
            ends(rerun, 0, "stable on v1").await?;
            ends(next, 0, "stable on v1").await?;
            deployed(stack, "v2=b v1=b").await?;
            load.stop().await?.check()
        })
        .await
    }
}
