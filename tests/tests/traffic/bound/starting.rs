//! An Envoy that starts routes as it last did, from its first request on.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use ombre_plan::document::{open, split};
use ombre_plan::routing::LAST_KNOWN_FILE;
use ombre_tests::client::{Answer, Ask, Connection};
use ombre_tests::poll::{SOON, eventually};
use ombre_tests::release::{command, hold, phase};
use ombre_tests::stack::Stack;
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::{SHOP, is_from, page, setup};

const RULES: &str = "    routes: [{ name: admin, path: '/admin/{*rest}' }]
    audiences: { bank: { header: x-tenant, is: bank } }
    rules: [{ audience: bank, never: v2 }]
    rollout: { candidate: v2, weight: 50, steps: [50, 100] }
    degrade: {}
";

/// Promotes v2, disables `admin`, and waits until the file has both.
async fn decide(stack: &Stack) -> Result<()> {
    hold(stack).await?;
    command(stack, json!("promote")).await?;
    command(stack, json!("promote")).await?;
    phase(stack, "stable").await?;
    stack
        .override_shop(json!({ "disabled_routes": { "admin": true } }))
        .await?;
    let file = stack
        .controller
        .local_socket()
        .with_file_name(LAST_KNOWN_FILE);
    eventually(SOON, "the file has the newest decisions", async || {
        let newest = stack.controller.document("decisions").await?;
        let kept = open(split(&fs::read(&file)?)?.decisions)?.revision;
        ensure!(kept == open(&newest)?.revision, "it has {kept}");
        Ok(())
    })
    .await
}

/// Restarts Envoy, and sends a request as soon as it listens.
async fn first_answer(stack: &mut Stack, request: &Ask) -> Result<Answer> {
    stack.envoy.kill()?;
    stack.envoy.restart()?;
    let connected = timeout(SOON, async {
        loop {
            match Connection::open(stack.envoy.address()).await {
                Ok(connection) => return connection,
                Err(_) => sleep(Duration::from_millis(1)).await,
            }
        }
    });
    connected.await?.ask(request).await
}

async fn starts_as_decided(stack: &mut Stack) -> Result<()> {
    let request = Ask::new("POST", "/admin/users").body("name=ann");
    let disabled = first_answer(stack, &request).await?;
    ensure!(disabled.status == 404, "{}", disabled.seen());
    is_from(&stack.ask(&page("/a")).await?, "v2")?;
    is_from(
        &stack.ask(&page("/a").header("x-tenant", "bank")).await?,
        "v1",
    )
}

#[tokio::test]
async fn first_request_waits_for_the_controller() -> Result<()> {
    // As beside a remote controller, there is no file to read.
    let setup = setup(&format!("{SHOP}{RULES}"), &[]).edit("ombre-run/last-known", "/nowhere");
    setup
        .run(async |stack| {
            decide(stack).await?;
            starts_as_decided(stack).await?;
            let held = first_answer(stack, &Ask::new("POST", "/a").body("name=ann")).await?;
            is_from(&held, "v2")
        })
        .await
}

#[tokio::test]
async fn without_the_controller_it_routes_as_it_last_did() -> Result<()> {
    setup(&format!("{SHOP}{RULES}"), &[])
        .run(async |stack| {
            decide(stack).await?;
            stack.controller.process().stop()?;
            starts_as_decided(stack).await?;
            stack.controller.kill()?;
            starts_as_decided(stack).await?;

            stack.controller.restart()?;
            stack.controller.healthy().await?;
            stack
                .override_shop(json!({ "disabled_routes": { "admin": false } }))
                .await?;
            stack
                .on_every_worker(&page("/admin/users"), |answer| is_from(answer, "v2"))
                .await
        })
        .await
}

#[tokio::test]
async fn with_a_damaged_file_it_serves_the_fallback() -> Result<()> {
    setup(&format!("{SHOP}{RULES}"), &[])
        .run(async |stack| {
            decide(stack).await?;
            stack.controller.kill()?;
            let file = stack
                .controller
                .local_socket()
                .with_file_name(LAST_KNOWN_FILE);
            let mut cut = fs::read(&file)?;
            cut.pop();
            fs::write(&file, cut)?;
            is_from(&first_answer(stack, &page("/a")).await?, "v1")?;
            stack.controller.restart()?;
            stack
                .on_every_worker(&page("/a"), |answer| is_from(answer, "v2"))
                .await
        })
        .await
}
