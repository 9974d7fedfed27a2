//! `ombre backup` and `ombre restore` while the controller runs: what clients get and what the API shows goes back
//! to what was there.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use ombre_tests::binaries;
use ombre_tests::client::Ask;
use ombre_tests::feed::Feed;
use ombre_tests::load::Load;
use ombre_tests::poll::eventually;
use ombre_tests::release::{CONNECTIONS, LONG, PACE, command, release, users};
use ombre_tests::stack::Stack;
use ombre_tests::with_every_feed;
use serde_json::{Value, json};

const POLICY: &str = r#"apiVersion: ombre/v1
services:
  - name: shop
    routes:
      - { name: pages, path: "/shop/{*rest}" }
      - { name: admin, path: "/admin/{*rest}" }
    versions: [{ name: v1, cluster: demo_v1 }, { name: v2, cluster: demo_v2 }]
    default: v1
    unit: [{ header: x-user-id }]
    rollout: { candidate: v2, weight: 10 }
"#;

/// `ombre backup` or `ombre restore` on the directory of the running controller.
fn run(stack: &Stack, subcommand: &str, file: &Path) -> Result<()> {
    let output = Command::new(binaries::ombre()?)
        .arg(subcommand)
        .arg("--state-dir")
        .arg(stack.controller.state_dir())
        .arg(file)
        .output()?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{subcommand}: {errors}");
    Ok(())
}

/// Waits until the release has this share, clients get this version, and the route `admin` answers so.
async fn holds(stack: &Stack, share: u32, version: &str, admin: u16) -> Result<()> {
    eventually(LONG, &format!("the share is {share}"), async || {
        let now = release(stack).await?;
        ensure!(now.get("share") == Some(&json!(share)), "{now:#}");
        Ok(())
    })
    .await?;
    let page = Ask::get("/shop/a").header("x-user-id", "1");
    stack
        .on_every_worker(&page, |answer| {
            ensure!(answer.echo()?.version == version, "not {version}");
            Ok(())
        })
        .await?;
    stack
        .on_every_worker(&Ask::get("/admin/a"), |answer| {
            ensure!(answer.status == admin, "not {admin}");
            Ok(())
        })
        .await
}

async fn restored_backup_holds_while_the_controller_runs(feed: Feed) -> Result<()> {
    Stack::fed(feed, POLICY, async |stack| {
        let load = Load::start(stack.envoy.address(), CONNECTIONS, PACE, users())?;
        command(stack, json!({ "set_weight": 100 })).await?;
        stack
            .override_shop(json!({ "disabled_routes": { "admin": true } }))
            .await?;
        holds(stack, 100, "v2", 404).await?;
        let backup = stack.dir().join("backup.db");
        run(stack, "backup", &backup)?;

        command(stack, json!({ "set_weight": 0 })).await?;
        stack
            .override_shop(json!({ "disabled_routes": { "admin": null } }))
            .await?;
        holds(stack, 0, "v1", 200).await?;
        let edited = POLICY.replace("name: pages", "name: sites");
        stack.change_policy(&edited).await?;
        run(stack, "restore", &backup)?;
        holds(stack, 100, "v2", 404).await?;
        // The policy is that of the files, as after a restart.
        let page = Ask::get("/shop/a").header("x-user-id", "1");
        stack
            .on_every_worker(&page, |answer| {
                ensure!(answer.decision("route") == Some("sites"), "the old policy");
                Ok(())
            })
            .await?;
        let overrides = stack.controller.json("/v1/overrides").await?;
        let actor = overrides
            .pointer("/overrides/0/actor")
            .and_then(Value::as_str);
        ensure!(actor == Some("admin-token for test"), "{overrides:#}");

        // The controller goes on from there, and so does the next one.
        command(stack, json!({ "set_weight": 0 })).await?;
        holds(stack, 0, "v1", 404).await?;
        stack.controller.kill()?;
        stack.controller.restart()?;
        stack.controller.healthy().await?;
        holds(stack, 0, "v1", 404).await?;
        load.stop().await?.check()
    })
    .await
}

with_every_feed!(restored_backup_holds_while_the_controller_runs);
