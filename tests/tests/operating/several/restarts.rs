//! The database restarts and goes back in time, and no request notices.

use std::process::Command;

use anyhow::{Result, ensure};
use ombre_tests::binaries;
use ombre_tests::client::{Answer, Ask};
use ombre_tests::load::Load;
use ombre_tests::poll::eventually;
use ombre_tests::release::{CONNECTIONS, LONG, PACE, SHOP, text, users};
use ombre_tests::several::database;
use ombre_tests::stack::Setup;
use serde_json::json;

use crate::operating::several::three::command;

/// Restarts the database so many times under load and changes, and then brings back its data from before a fail-back.
pub(crate) async fn restarts(number: u32) -> Result<()> {
    let mut database = database()?;
    let policy = format!("{SHOP}    rollout: {{ candidate: v2, weight: 10 }}\n");
    let setup = Setup::new(&policy).arguments(&["--store", &database.url()]);
    setup
        .run(async |stack| {
            let load = Load::start(stack.envoy.address(), CONNECTIONS, PACE, users())?;
            for restart in 1..=number {
                database.restart()?;
                let share = json!({ "set_weight": 10 + restart });
                command(&[&mut stack.controller], 0, &share).await?;
            }
            database.save()?;
            let rollback = json!({ "rollback": { "force": false } });
            command(&[&mut stack.controller], 0, &rollback).await?;
            let page = Ask::get("/shop/a").header("x-user-id", "1");
            let serves_v1 = |answer: &Answer| {
                ensure!(answer.echo()?.version == "v1", "not v1");
                Ok(())
            };
            for user in 0..100 {
                let page = page.clone().header("x-user-id", user.to_string());
                stack.on_every_worker(&page, serves_v1).await?;
            }
            let before = stack.v2.counts().total;
            database.go_back()?;
            eventually(LONG, "the controller notices it", async || {
                let (_, text) = stack.controller.text("/readyz").await?;
                ensure!(text.contains("went back in time"), "{text}");
                Ok(())
            })
            .await?;
            load.stop().await?.check()?;
            // Also Envoys that start now get what was decided last.
            stack.envoy.restart()?;
            stack.envoy.ready().await?;
            stack.in_force().await?;
            stack.on_every_worker(&page, serves_v1).await?;
            let url = database.url();
            let accept = ["accept-store", "--store", &url, "--stable", "shop"];
            let accept = [&accept[..], &["--reason", "test"]].concat();
            let accepted = Command::new(binaries::ombre()?).args(accept).output()?;
            ensure!(accepted.status.success(), "{accepted:?}");
            eventually(LONG, "the release stays failed back", async || {
                ensure!(stack.controller.text("/readyz").await?.0 == 200);
                let now = stack.controller.json("/v1/services/shop").await?;
                ensure!(text(&now, "/phase") == "failed_back", "{now:#}");
                Ok(())
            })
            .await?;
            let after = stack.v2.counts().total;
            ensure!(after == before, "v2 got {} requests", after - before);
            Ok(())
        })
        .await
}
