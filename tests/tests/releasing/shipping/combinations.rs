//! Slots with other features, on what `ombre init` writes, over two releases each.

use ombre_tests::access;
use ombre_tests::release::printed;
use ombre_tests::upstream::Upstream;

use super::*;

const UI_TOKEN: &str = "ombre_0101010101010101010101010101010101010101010101010101010101010101";
const UI_TOKEN_HASH: &str =
    "sha256:e5414cd0cc79b16c9bb3cb206097e100b103bdfa6105c0ddd5265183bf58c549";
const ON_CANDIDATE: &str = "    experiment:
      experiment: look
      groups: [{ name: old, weight: 50 }, { name: new, weight: 50, version: candidate }]
";

fn setup(policy: &str) -> Setup {
    Setup::new(policy).admin(String::new())
}

/// A policy whose releases stay at this weight.
fn manual_policy(weight: u8) -> String {
    quick_policy("watch: 1s, ramp: manual").replace("weight: 50", &format!("weight: {weight}"))
}

fn upstream<'s>(stack: &'s Stack, slot: &str) -> &'s Upstream {
    if slot == "v1" { &stack.v1 } else { &stack.v2 }
}

async fn begin(stack: &Stack, service: &str, build: &str) -> Result<()> {
    run(
        stack,
        &format!("release {service} --idle --build {build} --wait"),
        0,
        "v",
    )
    .await?;
    run(
        stack,
        &format!("release {service} --build {build}"),
        0,
        "is the candidate",
    )
    .await
}

async fn promote(stack: &Stack, build: &str) -> Result<()> {
    set_weight(stack, 100.0).await?;
    run(
        stack,
        &format!("release shop --build {build} --wait"),
        0,
        "is promoted",
    )
    .await
}

/// Ships a good build to the slot that has just had a broken one.
async fn repair(stack: &Stack, slot: &str) -> Result<()> {
    upstream(stack, slot).set_faults(Faults::default());
    let build = format!("fixed-{slot}");
    begin(stack, "shop", &build).await?;
    promote(stack, &build).await
}

fn failing_writes() -> Faults {
    Faults {
        only_writes: true,
        ..failing()
    }
}

#[tokio::test]
async fn experiment_ends_with_its_build() -> Result<()> {
    setup(&(manual_policy(0) + ON_CANDIDATE))
        .run(async |stack| {
            let _load = traffic(stack)?;
            begin(stack, "shop", "a").await?;
            prints(stack, &["status", "shop"], "50%").await?;
            run(
                stack,
                "experiment ship shop look new --reason won",
                0,
                "new",
            )
            .await?;
            serves(stack, "v2").await?;
            prints(stack, &["status", "shop"], "v2 100%").await?;
            promote(stack, "a").await?;
            begin(stack, "shop", "b").await?;
            prints(stack, &["status"], "tested build a").await?;
            serves(stack, "v2").await
        })
        .await
}

#[tokio::test]
async fn freeze_and_smoke_test_follow_each_build() -> Result<()> {
    setup(&(manual_policy(0) + "    verification: open\n")).environment("ROUTE_VERSION", "v1").run(async |stack| {
        let _load = traffic(stack)?;
        for (build, stable, spare) in [("7f3a", "v1", "v2"), ("1.4.2", "v2", "v1")] {
            run(stack, "release shop --idle --wait", 0, "two pipelines can get the same slot").await?;
            run(stack, &format!("release shop --build {build}"), 0, "is the candidate").await?;
            for name in ["candidate", build] {
                stack.on_every_worker(&Ask::get("/shop/a").header("x-stage", name), |answer| {
                    ensure!(answer.echo()?.version == spare);
                    Ok(())
                }).await?;
            }
            serves(stack, stable).await?; stack.override_shop(serde_json::json!({ "frozen": { stable: { "until": ombre_tests::release::FAR } } })).await?;
            set_weight(stack, 100.0).await?;
            prints(stack, &["status", "shop"], &format!("when the override of {stable} ends")).await?;
            let write = Ask::new("POST", "/shop/a");
            ensure!(stack.ask(&write).await?.status == 503);
            stack.override_shop(serde_json::Value::Null).await?;
            run(stack, &format!("release shop --build {build} --wait"), 0, "is promoted").await?;
            ensure!(stack.ask(&write).await?.echo()?.version == spare);
        }
        Ok(())
    }).await
}

mod long {
    use super::*;

    #[tokio::test]
    async fn build_that_fails_one_group_does_not_stop_it() -> Result<()> {
        // The rollback takes longer than it takes to find a harmful group.
        let policy = manual_policy(50)
            .replace("sustained: {", "sustained: { for: 12s, errors: 0.2,")
            + &ON_CANDIDATE.replace(", version: candidate", "")
            + "      on_harm: stop\n";
        setup(&policy)
            .run(async |stack| {
                let mut shots = Vec::new();
                for user in 0..400 {
                    let ask =
                        |method| Ask::new(method, "/shop/a").header("x-user-id", user.to_string());
                    let is_new = stack
                        .ask(&ask("GET"))
                        .await?
                        .echo()?
                        .header("x-ombre-group")
                        == Some("look=new");
                    shots.push(Shot::new(
                        "user",
                        ask(if is_new { "POST" } else { "GET" }),
                        None,
                    ));
                }
                let _load = Load::start(stack.envoy.address(), 4, PACE, shots)?;
                for slot in ["v2", "v1"] {
                    upstream(stack, slot).set_faults(Faults {
                        fail: 0.6,
                        ..failing_writes()
                    });
                    run(
                        stack,
                        &format!("release shop --build on-{slot} -- true"),
                        2,
                        "rolled back",
                    )
                    .await?;
                    repair(stack, slot).await?;
                    let history = printed(stack, &["history", "shop"])?;
                    ensure!(!history.contains("experiment look"), "{history}");
                }
                Ok(())
            })
            .await
    }

    #[tokio::test]
    async fn users_of_a_group_are_evidence_at_weight_zero() -> Result<()> {
        let rescuing = manual_policy(0).replace("degrade: {", "degrade: { rescue: {},");
        setup(&rescuing)
            .run(async |stack| {
                let _load = traffic(stack)?;
                for (slot, policy) in [("v2", &rescuing), ("v1", &manual_policy(0))] {
                    let policy = policy.replace("sustained: {", "sustained: { errors: 0.05,");
                    stack
                        .change_policy(&format!("{policy}{ON_CANDIDATE}      salt: on-{slot}\n"))
                        .await?;
                    upstream(stack, slot).set_faults(Faults {
                        fail: 0.22,
                        ..Faults::default()
                    });
                    run(
                        stack,
                        &format!("release shop --build on-{slot} -- true"),
                        2,
                        "rolled back",
                    )
                    .await?;
                    eventually(LONG, "only that group has failures", async || {
                        let (_, metrics) = stack.controller.text("/metrics").await?;
                        let failing = Vec::from_iter(metrics.lines().filter(|it| {
                            it.starts_with("ombre_group_failed_requests_total")
                                && !it.ends_with(" 0")
                        }));
                        ensure!(
                            matches!(failing[..], [line] if line.contains("\"new\"")),
                            "{failing:?}"
                        );
                        Ok(())
                    })
                    .await?;
                    repair(stack, slot).await?;
                }
                Ok(())
            })
            .await
    }

    #[tokio::test]
    async fn build_that_fails_versioned_clients_is_rolled_back() -> Result<()> {
        setup(&manual_policy(50))
            .run(async |stack| {
                let versioned = (200..400).map(|user| {
                    Ask::new("POST", "/shop/b")
                        .header("x-api-version", "v1")
                        .header("x-user-id", user.to_string())
                });
                let shots = versioned
                    .map(|ask| Shot::new("versioned", ask, None))
                    .collect();
                let _loads = [
                    traffic(stack)?,
                    Load::start(stack.envoy.address(), 1, PACE, shots)?,
                ];
                for slot in ["v2", "v1"] {
                    upstream(stack, slot).set_faults(failing_writes());
                    run(
                        stack,
                        &format!("release shop --build on-{slot} -- true"),
                        2,
                        "POST /shop/b -> 500",
                    )
                    .await?;
                    repair(stack, slot).await?;
                }
                Ok(())
            })
            .await
    }

    #[tokio::test]
    async fn raising_a_group_needs_the_role_for_each_member() -> Result<()> {
        let dir = tempfile::tempdir()?;
        let file = dir.path().join("access.yaml");
        let principal =
            format!("name: ui, role: operator, services: [ui], tokens: ['{UI_TOKEN_HASH}']");
        std::fs::write(&file, access::file(&[&principal]))?;
        let api = manual_policy(50).replace("hold:", "group: store, hold:");
        let (_, ui) = api.split_once("services:\n").context("no service")?;
        let policy = format!("{api}{}", ui.replace("shop", "ui").replace("pages", "ui"));
        Setup::new(&policy)
            .arguments(&["--access", &file.to_string_lossy()])
            .run(async |stack| {
                let as_ui = async |line: &str, code, expected| {
                    let mut command = stack.controller.cli(&Vec::from_iter(line.split(' ')))?;
                    command
                        .env("OMBRE_TOKEN", UI_TOKEN)
                        .stdout(Stdio::piped())
                        .stderr(Stdio::piped());
                    ends(command.spawn()?, code, expected)
                        .await
                        .context(line.to_owned())
                };
                let refused = "needs the operator role for `shop`";
                for build in ["a", "b"] {
                    begin(stack, "shop", build).await?;
                    begin(stack, "ui", build).await?;
                    as_ui("pause ui --reason test", 0, "also applied to shop").await?;
                    for command in ["promote ui", "set-weight ui 100", "resume ui"] {
                        as_ui(&format!("{command} --reason test"), 1, refused).await?;
                    }
                    run(stack, "resume ui --reason test", 0, "also applied to shop").await?;
                    as_ui("rollback ui --reason test", 0, "also applied to shop").await?;
                    as_ui("promote ui --reason test", 1, refused).await?;
                    run(stack, "set-weight shop 50 --force --reason test", 0, "50%").await?;
                    promote(stack, build).await?;
                    as_ui("release ui --undo", 1, refused).await?;
                }
                run(stack, "release ui --undo", 0, "shop: went back too").await
            })
            .await
    }
}
