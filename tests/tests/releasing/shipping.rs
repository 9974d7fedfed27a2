//! `ombre release` as pipelines use it, with a real Envoy under load.

mod combinations;
mod draining;
mod evidence;
mod guards;
mod home;
mod jobs;
mod lost_state;
mod messages;
mod outages;
mod readiness;
mod recipes;
mod records;
mod signals;
mod smoke;
mod stopping;
mod stores;
mod upgrades;
pub(crate) mod verdicts;
mod views;

use std::process::{Child, Stdio};

use anyhow::{Context, Result, ensure};
use ombre_tests::client::{Ask, Connection};
use ombre_tests::feed::Feed;
use ombre_tests::load::{Load, Shot};
use ombre_tests::poll::eventually;
use ombre_tests::promoter::Promoter;
use ombre_tests::release::{
    CONNECTIONS, IGNORING_LATENCY, LONG, PACE, SHOP, prints, set_weight, users,
};
use ombre_tests::several::{add_to_envoy, another_controller, database};
use ombre_tests::stack::{Setup, Stack};
use ombre_tests::upstream::Faults;

/// A service with these keys in its rollout. A step outlasts the test, unless a [`promoter`] ends it.
fn quick_policy(keys: &str) -> String {
    policy_with(&format!("hold: 5m, {keys}"))
}

fn policy_with(rollout: &str) -> String {
    format!(
        "{SHOP}    rollout: {{ slots: [v1, v2], weight: 50, {rollout} }}
    degrade: {{ evidence: {{ interval: 250ms, judge: 500ms }}, {IGNORING_LATENCY} }}
"
    )
}

/// As `init` sets it up, without statistics.
fn quick(keys: &str) -> Setup {
    Setup::new(&quick_policy(keys))
        .feed(Feed::File)
        .admin(String::new())
}

/// The same with short steps that end by themselves. Only long tests wait for those.
fn automatic(keys: &str) -> Setup {
    Setup::new(&policy_with(&format!("hold: 500ms, {keys}"))).admin(String::new())
}

fn promoter(stack: &Stack) -> Result<Promoter> {
    Promoter::start(&stack.controller, "shop")
}

fn traffic(stack: &Stack) -> Result<Load> {
    Load::start(stack.envoy.address(), 4, PACE, users())
}

fn failing() -> Faults {
    Faults {
        fail: 1.0,
        ..Faults::default()
    }
}

/// Waits until this slot has all users.
async fn serves(stack: &Stack, slot: &str) -> Result<()> {
    eventually(LONG, "one slot has all users", async || {
        for user in 0..40 {
            ensure!(
                version(stack, "/shop/a", user).await? == slot,
                "user {user}"
            );
        }
        Ok(())
    })
    .await
}

fn start(stack: &Stack, line: &str) -> Result<Child> {
    let mut command = stack.controller.cli(&Vec::from_iter(line.split(' ')))?;
    Ok(command
        .current_dir(stack.dir())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?)
}

pub(super) async fn ends(mut job: Child, code: i32, expected: &str) -> Result<()> {
    if eventually(LONG, "the job ends", async || {
        job.try_wait()?.context("it runs")
    })
    .await
    .is_err()
    {
        job.kill()?;
    }
    let output = job.wait_with_output()?;
    let printed = String::from_utf8([output.stdout, output.stderr].concat())?;
    ensure!(
        output.status.code() == Some(code) && printed.contains(expected),
        "not {code} and `{expected}`: {}: {printed}",
        output.status
    );
    Ok(())
}

async fn run(stack: &Stack, line: &str, code: i32, expected: &str) -> Result<()> {
    ends(start(stack, line)?, code, expected)
        .await
        .context(line.to_owned())
}

async fn version(stack: &Stack, path: &str, user: u32) -> Result<String> {
    let answer = stack
        .ask(&Ask::get(path).header("x-user-id", user.to_string()))
        .await?;
    Ok(answer
        .decision("version")
        .context("no decision")?
        .to_owned())
}

#[tokio::test]
async fn slot_without_a_healthy_host_is_refused() -> Result<()> {
    let check = "    - name: demo_v2\n      health_checks: [{ timeout: 1s, interval: 0.2s, no_traffic_interval: 0.2s, unhealthy_threshold: 1, healthy_threshold: 1, tcp_health_check: {} }]\n";
    let setup = Setup::new(&quick_policy("watch: 1s")).feed(Feed::File);
    setup
        .edit("    - name: demo_v2\n", check)
        .run(async |stack| {
            stack.v2.close();
            let unhealthy = async || {
                (stack.envoy.sum("demo_v2.health_check.failure").await? > 20)
                    .then_some(())
                    .context("too few")
            };
            eventually(LONG, "Envoy and the controller have noticed", unhealthy).await?;
            run(
                stack,
                "release shop --build 1",
                1,
                "`demo_v2` has no healthy host",
            )
            .await?;
            run(stack, "status shop", 0, "v1 is stable; v2 is idle").await
        })
        .await
}

/// Follows users until the job ends, and promotes once they are split. Returns how many of them had the new UI, and how many the old.
async fn watch_users(stack: &Stack, job: &mut Child, new: &str) -> Result<[u32; 2]> {
    let (mut seen, mut user, mut operator) = ([0, 0], 0, None);
    while job.try_wait()?.is_none() {
        user += 1;
        // Over one connection, so that one worker answers. A decision may arrive between two requests.
        let mut connection = Connection::open(stack.envoy.address()).await?;
        let mut has_new = async |path| {
            let answer = connection
                .ask(&Ask::get(path).header("x-user-id", user.to_string()))
                .await?;
            anyhow::Ok(answer.decision("version") == Some(new))
        };
        let [before, api, after] = [
            has_new("/ui/a").await?,
            has_new("/shop/a").await?,
            has_new("/ui/a").await?,
        ];
        ensure!(
            api || !(before && after),
            "user {user} has the new UI with the old API"
        );
        let [with, without] = &mut seen;
        *(if before { with } else { without }) += 1;
        if operator.is_none() && seen.iter().all(|users| *users >= 20) {
            operator = Some(promoter(stack)?);
        }
        tokio::time::sleep(PACE / 4).await;
    }
    Ok(seen)
}

#[tokio::test]
async fn no_user_has_the_new_ui_with_the_old_api() -> Result<()> {
    let api = quick_policy("group: store, watch: 1s, steps: [50, 75, 100]");
    let (_, ui) = api.split_once("services:\n").context("no service")?;
    let policy = format!("{api}{}", ui.replace("shop", "ui").replace("pages", "ui"));
    Setup::new(&policy)
        .run(async |stack| {
            let shot = |user: u32, method, path| {
                Shot::new(
                    "user",
                    Ask::new(method, path).header("x-user-id", user.to_string()),
                    None,
                )
            };
            let shots = (0..200).flat_map(|user| {
                [
                    shot(user, "GET", "/ui/a"),
                    shot(user, "POST", "/shop/a"),
                    shot(user, "POST", "/shop/a"),
                ]
            });
            let shots = Vec::from_iter(shots);
            for (slot, code, outcome) in [
                ("v2", 0, "is promoted"),
                ("v1", 2, "failed: POST /shop/a -> 500"),
            ] {
                let line = |service| {
                    format!("release {service} --build on-{slot} --slot {slot} --timeout 1m")
                };
                for service in ["shop", "ui"] {
                    run(stack, &line(service), 0, "is the candidate").await?;
                }
                let mut job = start(stack, &format!("{} --wait", line("ui")))?;
                let load = Load::start(stack.envoy.address(), CONNECTIONS, PACE, shots.clone())?;
                let seen = watch_users(stack, &mut job, slot).await?;
                ends(job, code, outcome).await?;
                run(stack, &line("shop"), code, outcome).await?;
                ensure!(seen.iter().all(|users| *users > 0), "{seen:?}");
                load.stop().await?;
                // Only the API gets writes.
                stack.v1.set_faults(Faults {
                    fail: 1.0,
                    only_writes: true,
                    ..Faults::default()
                });
            }
            Ok(())
        })
        .await
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn next_leader_finishes_the_release() -> Result<()> {
        let database = database()?;
        let store = ["--store", &database.url()];
        let check = async |stack: &mut Stack| {
            let mut other = another_controller(stack, "second", &store).await?;
            add_to_envoy(&mut stack.envoy, &stack.controller, [&other].into_iter()).await?;
            run(
                stack,
                "release shop --build r1",
                0,
                "is the candidate on v2",
            )
            .await?;
            stack.controller.kill()?;
            std::mem::swap(&mut stack.controller, &mut other);
            let load = Load::start(stack.envoy.address(), CONNECTIONS, PACE, users())?;
            prints(
                stack,
                &["status", "shop"],
                "build r1 on v2 is the candidate",
            )
            .await?;
            // A new leader observes for a minute before it takes a step by itself.
            set_weight(stack, 100.0).await?;
            run(stack, "release shop --build r1 --wait", 0, "stable on v2").await?;
            run(stack, "release shop --idle --wait", 0, "v1\n").await?;
            load.stop().await?.check()
        };
        Setup::new(&quick_policy("watch: 1s"))
            .statistics()
            .feed(Feed::File)
            .arguments(&store)
            .run(check)
            .await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn slots_alternate_over_xds() -> Result<()> {
        Stack::fed(Feed::Delta, &quick_policy("watch: 1s"), async |stack| {
            let load = Load::start(stack.envoy.address(), CONNECTIONS, PACE, users())?;
            let _operator = promoter(stack)?;
            for slot in ["v2", "v1"] {
                run(stack, "release shop --idle", 0, slot).await?;
                run(
                    stack,
                    &format!("release shop --build on-{slot} --wait"),
                    0,
                    "is promoted",
                )
                .await?;
                ensure!(version(stack, "/shop/a", 1).await? == slot);
            }
            load.stop().await?.check()
        })
        .await
    }

    #[tokio::test]
    async fn job_that_runs_again_gets_the_same_result() -> Result<()> {
        let setup = Setup::new(&quick_policy("watch: 1s")).feed(Feed::File);
        setup
            .run(async |stack| {
                let load = Load::start(stack.envoy.address(), CONNECTIONS, PACE, users())?;
                let operator = promoter(stack)?;
                run(stack, "release shop --idle --build r1", 0, "v2\n").await?;
                run(
                    stack,
                    "release shop --idle --build other",
                    1,
                    "v2 is reserved",
                )
                .await?;
                run(
                    stack,
                    "release shop --idle --build other --wait --timeout 1s",
                    3,
                    "v2 is reserved",
                )
                .await?;
                let first = start(stack, "release shop --build r1 --wait")?;
                run(
                    stack,
                    "release shop --build r1 --wait",
                    0,
                    "build r1 is promoted",
                )
                .await?;
                ends(first, 0, "build r1 is promoted").await?;
                run(
                    stack,
                    "release shop --idle --build r1",
                    0,
                    "needs no deployment",
                )
                .await?;
                run(
                    stack,
                    "wait shop --build-id r1 --for promoted",
                    0,
                    "is promoted",
                )
                .await?;
                let doctor = start(
                    stack,
                    &format!("doctor --envoy-admin http://{}", stack.envoy.admin()),
                )?
                .wait_with_output()?;
                let findings = String::from_utf8(doctor.stdout)?;
                ensure!(
                    findings.contains("fall back to `demo_v1`, a slot"),
                    "{findings}"
                );

                run(stack, "release shop --idle", 0, "v1\n").await?;
                drop(operator);
                load.stop().await?.check()?;
                stack.v1.set_faults(Faults {
                    fail: 1.0,
                    ..Faults::default()
                });
                let job = start(stack, "release shop --build bad --wait")?;
                prints(
                    stack,
                    &["status", "shop"],
                    "build bad on v1 is the candidate",
                )
                .await?;
                run(stack, "release shop --idle", 1, "v2 is its rollback target").await?;
                stack.controller.restart()?;
                let _load = Load::start(stack.envoy.address(), CONNECTIONS, PACE, users())?;
                ends(job, 2, "failed: GET /shop/a -> 500").await?;

                stack.v1.set_faults(Faults::default());
                run(
                    stack,
                    "release shop --build fixed",
                    0,
                    "is the candidate on v1",
                )
                .await?;
                run(
                    stack,
                    "set-weight shop 100 --reason urgent",
                    0,
                    "mark the build as stable",
                )
                .await?;
                run(
                    stack,
                    "release shop --build fixed --wait",
                    0,
                    "stable on v1",
                )
                .await?;
                run(
                    stack,
                    "release shop --build bad --wait",
                    2,
                    "failed: GET /shop/a -> 500",
                )
                .await?;
                run(stack, "release shop --undo", 0, "build r1 on v2 is stable").await?;
                eventually(LONG, "v2 serves", async || {
                    (version(stack, "/shop/a", 1).await? == "v2")
                        .then_some(())
                        .context("v1 does")
                })
                .await?;
                run(stack, "release shop --build fixed --wait", 2, "was undone").await?;
                run(stack, "audit", 0, "undo").await?;

                // Envoy's own fallback is v1.
                stack.controller.kill()?;
                stack.envoy.restart()?;
                stack.envoy.ready().await?;
                ensure!(version(stack, "/shop/a", 1).await? == "v2");
                Ok(())
            })
            .await
    }
}
