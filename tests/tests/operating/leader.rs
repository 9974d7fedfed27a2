//! Two controllers with one PostgreSQL: each serves Envoys, and one of them decides.

use anyhow::{Result, ensure};
use ombre_tests::client::{Ask, ask};
use ombre_tests::controller::Controller;
use ombre_tests::load::Load;
use ombre_tests::poll::eventually;
use ombre_tests::release::{CONNECTIONS, LONG, PACE, SHOP, phase, synced_policy, text, users};
use ombre_tests::several::{add_to_envoy, another_controller, database, endpoint, leads};
use ombre_tests::stack::{Setup, Stack};
use ombre_tests::upstream::{Faults, Upstream};
use serde_json::{Value, json};

/// Gives all users this share of v2, and waits until Envoy does that.
async fn move_all(stack: &Stack, controller: &Controller, share: u32) -> Result<()> {
    let (status, text) = controller
        .command("shop", json!({ "set_weight": share }))
        .await?;
    ensure!(status == 200, "{status}: {text}");
    let version = if share == 0 { "v1" } else { "v2" };
    let page = Ask::get("/shop/a").header("x-user-id", "1");
    stack
        .on_every_worker(&page, |answer| {
            ensure!(answer.echo()?.version == version, "not {version}");
            Ok(())
        })
        .await
}

/// Both Envoys are known, serve, and run the newest decisions.
async fn knows_both(controller: &Controller) -> Result<()> {
    eventually(LONG, "both Envoys are up to date", async || {
        let list = controller.json("/v1/envoys").await?;
        let envoys = list.pointer("/envoys").and_then(Value::as_array);
        let runs = envoys.into_iter().flatten();
        let runs: Vec<_> = runs
            .map(|it| (text(it, "/name"), text(it, "/runs")))
            .collect();
        let newest = "what was decided last";
        ensure!(
            runs == [("envoy-1", newest), ("envoy-2", newest)],
            "{runs:?}"
        );
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn envoys_of_another_controller_count() -> Result<()> {
    let database = database()?;
    let applier = Upstream::start("applier", "127.0.0.1:0".parse()?).await?;
    let policy = synced_policy(applier.address(), "timeout: 10s, settle: 250ms");
    // Envoys push once a second.
    let policy = policy.replace("interval: 250ms, judge: 500ms", "interval: 1s");
    let setup = Setup::new(&policy)
        .admin(String::new())
        .arguments(&["--store", &database.url()]);
    setup
        .run(async |stack| {
            let second = another_controller(stack, "second", &["--store", &database.url()]).await?;
            let (one, two) = (endpoint(&stack.controller), endpoint(&second));
            let envoy = stack.another_envoy("envoy-2", &[(&one, &two)]).await?;
            for controller in [&stack.controller, &second] {
                knows_both(controller).await?;
            }
            // Only the second Envoy sees that v2 fails, and it pushes that to the second controller. The first one leads.
            let load = Load::start(envoy.address(), CONNECTIONS, PACE, users())?;
            eventually(LONG, "the statistics of both are read", async || {
                let now = stack.controller.json("/v1/services").await?;
                let nodes = now.pointer("/sources/0/nodes");
                ensure!(nodes == Some(&json!(["envoy-1", "envoy-2"])), "{now:#}");
                Ok(())
            })
            .await?;
            stack.v2.set_faults(Faults {
                fail: 1.0,
                ..Faults::default()
            });
            phase(stack, "failed_back").await?;
            let page = Ask::get("/shop/a").header("x-user-id", "1");
            eventually(LONG, "the second Envoy follows", async || {
                let answer = ask(envoy.address(), &page).await?;
                ensure!(answer.echo()?.version == "v1", "not v1");
                Ok(())
            })
            .await?;
            load.stop().await.map(drop)
        })
        .await
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn envoy_follows_the_next_leader() -> Result<()> {
        let database = database()?;
        let url = database.url();
        let policy = format!("{SHOP}    rollout: {{ candidate: v2, weight: 10 }}\n");
        let setup = Setup::new(&policy)
            .statistics()
            .arguments(&["--store", &url]);
        setup
            .run(async |stack| {
                let second =
                    another_controller(stack, "second", &["--store", &database.url()]).await?;
                add_to_envoy(
                    &mut stack.envoy,
                    &stack.controller,
                    std::iter::once(&second),
                )
                .await?;
                move_all(stack, &stack.controller, 100).await?;
                let load = Load::start(stack.envoy.address(), CONNECTIONS, PACE, users())?;
                stack.controller.kill()?;
                eventually(LONG, "the second controller leads", async || {
                    ensure!(leads(&second).await, "it follows");
                    second.json("/v1/services/shop").await
                })
                .await?;
                move_all(stack, &second, 0).await?;
                move_all(stack, &second, 100).await?;

                // The first one follows now, and gives Envoy nothing old.
                stack.controller.restart()?;
                stack.controller.healthy().await?;
                move_all(stack, &second, 0).await?;
                load.stop().await?.check()
            })
            .await
    }
}
