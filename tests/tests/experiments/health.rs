//! A group whose requests fail, on whichever version serves them.

use std::time::Duration;

use anyhow::{Result, ensure};
use ombre_tests::client::Ask;
use ombre_tests::load::{Load, Shot};
use ombre_tests::poll::eventually;
use ombre_tests::release::LONG;
use ombre_tests::several;
use ombre_tests::stack::{Setup, Stack};
use ombre_tests::upstream::Faults;
use serde_json::json;

use super::{as_user, ombre, page, policy, results_with, visit};

/// Lets 30 % of the green users' requests fail on both versions: they write, and only writes fail.
async fn break_green(stack: &Stack) -> Result<Load> {
    let shots =
        visit(stack, 0..601).await?.into_iter().enumerate().map(
            |(user, is_green)| match is_green {
                true => Shot::new("green", as_user(Ask::new("POST", "/shop/cart"), user), None),
                false => Shot::new("control", page(user), None),
            },
        );
    for upstream in [&stack.v1, &stack.v2] {
        upstream.set_faults(Faults {
            fail: 0.3,
            only_writes: true,
            ..Faults::default()
        });
    }
    Load::start(
        stack.envoy.address(),
        4,
        Duration::from_millis(20),
        shots.collect(),
    )
}

async fn prints(stack: &Stack, arguments: &[&str], parts: &[&str]) -> Result<String> {
    eventually(LONG, "the command says so", async || {
        let text = ombre(stack, arguments).await?;
        ensure!(parts.iter().all(|part| text.contains(part)), "{text}");
        Ok(text)
    })
    .await
}

#[tokio::test]
async fn harmful_group_is_stopped() -> Result<()> {
    Stack::with(&policy(""), async |stack| {
        let load = break_green(stack).await?;
        let stopped = [
            "needs attention",
            "group green of experiment button was stopped (ombre at",
            "% of its requests fail",
        ];
        prints(stack, &["status"], &stopped).await?;
        drop(load);
        stack.in_force().await?;
        stack.v1.set_faults(Faults::default());
        eventually(LONG, "nobody gets green", async || {
            ensure!(visit(stack, 0..100).await? == [false; 100]);
            Ok(())
        })
        .await?;
        ombre(
            stack,
            &[
                "experiment",
                "resume",
                "shop",
                "button",
                "--reason",
                "fixed",
            ],
        )
        .await?;
        // The failures before the stop are no reason for another.
        let results = ombre(stack, &["experiment", "results", "shop", "button"]).await?;
        ensure!(
            results.contains("running") && !results.contains("harmful"),
            "{results}"
        );
        Ok(())
    })
    .await
}

#[tokio::test]
async fn harmful_group_is_stopped_without_the_experiment_store() -> Result<()> {
    Stack::with(
        &policy("      on_harm: stop\n      goals: [{ name: views, route: pages }]\n"),
        async |stack| {
            let file = stack.controller.state_dir().join("experiments.db");
            stack.controller.kill()?;
            let _ = std::fs::remove_file(file.with_extension("db-wal"));
            std::fs::write(&file, [b'x'; 8192])?;
            stack.controller.restart()?;
            let green = visit(stack, 0..601)
                .await?
                .into_iter()
                .filter(|is_green| *is_green)
                .count();
            let _load = break_green(stack).await?;
            let shown = [
                "group green of experiment button was stopped",
                "the experiment store is unavailable",
            ];
            prints(stack, &["status"], &shown).await?;
            // The held reports are stored when the store works again.
            std::fs::remove_file(file)?;
            results_with(
                stack,
                &[
                    ("/goals/0/groups/1/units", json!(green)),
                    ("/lost", json!(0)),
                ],
            )
            .await?;
            Ok(())
        },
    )
    .await
}

/// Waits until the metrics count this many requests of all groups.
async fn counts_requests(stack: &Stack, expected: u64) -> Result<()> {
    eventually(LONG, "the metrics count every request", async || {
        let (_, metrics) = stack.controller.text("/metrics").await?;
        let lines = metrics
            .lines()
            .filter(|it| it.starts_with("ombre_group_requests_total"));
        let total: u64 = lines
            .filter_map(|it| it.rsplit(' ').next()?.parse::<u64>().ok())
            .sum();
        ensure!(total == expected, "{total} requests, not {expected}");
        Ok(())
    })
    .await
}

/// Takes one table of the experiment store away, while releases and the other tables work.
async fn harmful_group_is_stopped_without(table: &str) -> Result<()> {
    let database = several::database()?;
    let policy = policy("      on_harm: stop\n      goals: [{ name: views, route: pages }]\n");
    let setup = Setup::new(&policy).arguments(&["--store", &database.url()]);
    setup
        .run(async |stack| {
            let mut groups = visit(stack, 0..200).await?;
            counts_requests(stack, 200).await?;
            database.execute(&format!("ALTER TABLE {table} RENAME TO missing"))?;
            groups.extend(visit(stack, 200..601).await?);
            counts_requests(stack, 601).await?;
            let _load = break_green(stack).await?;
            let shown = [
                "group green of experiment button was stopped",
                "the experiment store is unavailable",
            ];
            prints(stack, &["status"], &shown).await?;
            database.execute(&format!("ALTER TABLE missing RENAME TO {table}"))?;
            let green = groups.iter().filter(|is_green| **is_green).count();
            let whole = [
                ("/goals/0/groups/1/units", json!(green)),
                ("/lost", json!(0)),
            ];
            results_with(stack, &whole).await.map(drop)
        })
        .await
}

#[tokio::test]
async fn harmful_group_is_stopped_while_postgres_cannot_read_health() -> Result<()> {
    harmful_group_is_stopped_without("experiment_strata").await
}

mod long {
    use super::*;

    #[tokio::test]
    async fn harmful_group_is_stopped_while_postgres_cannot_store_units() -> Result<()> {
        harmful_group_is_stopped_without("experiment_facts").await
    }

    #[tokio::test]
    async fn harmful_group_is_named_instead_of_the_versions() -> Result<()> {
        let release = "    rollout: { candidate: v2, weight: 50, hold: 1h }
    degrade:
      # Errors that both versions have from the start would count as the usual rate.
      disable: [errors]
      sustained: { for: 3s, errors: 0.05 }
      evidence: { judge: 1s, short: 3s, window: 5s, longest: 30s, enough: 100 }
";
        Stack::with(&policy(&format!("      on_harm: alert\n{release}")), async |stack| {
            let _load = break_green(stack).await?;
            let named = [
                "group green of experiment button is harmful: ",
                "`ombre experiment stop shop button green --reason WHY`",
                "group green of experiment button fails on v2 and on v1",
            ];
            let status = prints(stack, &["status", "shop"], &named).await?;
            ensure!(status.contains("v1 50%, v2 50%") && !status.contains("a shared cause"), "{status}");
            prints(stack, &["history"], &["group green of experiment button is harmful"]).await?;
            let (_, metrics) = stack.controller.text("/metrics").await?;
            for (name, group, value) in [("harmful", "green", 1), ("harmful", "control", 0), ("failed_requests_total", "control", 0)] {
                let line = format!(r#"ombre_group_{name}{{service="shop",experiment="button",group="{group}"}} {value}"#);
                ensure!(metrics.lines().any(|it| it == line), "{line}\n{metrics}");
            }
            let list = stack.controller.json("/v1/fleet").await?;
            ensure!(list.pointer("/experiments/0/state") == Some(&json!("running")), "{list}");
            Ok(())
        })
        .await
    }
}
