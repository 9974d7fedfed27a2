//! `ombre experiment stop`, `ship` and `resume`, as users and the history see them.

use anyhow::{Result, ensure};
use ombre_tests::feed::Feed;
use ombre_tests::poll::{SOON, eventually};
use ombre_tests::release::prints;
use ombre_tests::stack::Stack;
use ombre_tests::with_every_feed;
use serde_json::json;

use super::{is_green, ombre, page, policy, results_with, visit};

with_every_feed!(decision_outlasts_restarts_and_edits);

const GOAL: &str = "      goals: [{ name: views, route: pages, value: count }]\n";

async fn command(stack: &Stack, words: &[&str]) -> Result<String> {
    let (verb, group) = words.split_at(1);
    let all = [
        &["experiment"],
        verb,
        &["shop", "button"],
        group,
        &["--reason", "a test"],
    ];
    ombre(stack, &all.concat()).await
}

async fn users_get(stack: &Stack, expected: &[bool]) -> Result<()> {
    eventually(SOON, "users get their groups", async || {
        ensure!(visit(stack, 0..expected.len()).await? == expected);
        Ok(())
    })
    .await
}

async fn decision_outlasts_restarts_and_edits(feed: Feed) -> Result<()> {
    Stack::fed(feed, &policy(GOAL), async |stack| {
        let own = visit(stack, 0..60).await?;
        let greens = own.iter().filter(|it| **it).count();
        let views = |each: usize| [("/goals/0/groups/1/total", json!((greens * each) as f64))];
        results_with(stack, &views(1)).await?;
        let status = ombre(stack, &["status", "shop"]).await?;
        ensure!(
            status.contains("button, running: control 50%, green 50%"),
            "{status}"
        );
        let refusal = command(stack, &["ship"])
            .await
            .err()
            .map(|it| it.to_string());
        ensure!(refusal.is_some_and(|it| it.contains("there is no winner")));

        command(stack, &["ship", "green"]).await?;
        stack.in_force().await?;
        users_get(stack, &[true; 60]).await?;
        stack.save_policy(&policy(GOAL).replace("name: green", "name: blue"))?;
        prints(stack, &["status"], "lacks `green`, which was shipped").await?;
        stack.controller.restart()?;
        stack
            .change_policy(&policy(&format!("{GOAL}      min_effect: 10\n")))
            .await?;
        ensure!(visit(stack, 0..60).await? == [true; 60]);

        command(stack, &["stop"]).await?;
        users_get(stack, &[false; 60]).await?;
        ensure!(is_green(
            &stack
                .ask(&page(0).header("x-stage", "button=green"))
                .await?
        )?);
        let stopped = results_with(stack, &views(1)).await?;
        ensure!(
            stopped.pointer("/experiment/state") == Some(&json!("stopped")),
            "{stopped}"
        );

        command(stack, &["resume"]).await?;
        users_get(stack, &own).await?;
        let history = ombre(stack, &["history"]).await?;
        ensure!(
            history.contains("experiment button is shipped, and all its units get green"),
            "{history}"
        );
        let audit = ombre(stack, &["audit"]).await?;
        for (action, times) in [
            ("experiment_ship", 2),
            ("experiment_stop", 1),
            ("experiment_resume", 1),
        ] {
            ensure!(
                audit.lines().filter(|it| it.contains(action)).count() == times,
                "{audit}"
            );
        }
        Ok(())
    })
    .await
}

#[tokio::test]
async fn ship_does_not_overrule_a_stop_that_it_has_not_seen() -> Result<()> {
    Stack::with(&policy(GOAL), async |stack| {
        command(stack, &["stop"]).await?;
        let shipped = command(stack, &["ship", "green", "--if-state", "running"]).await;
        let refusal = shipped.err().map(|it| it.to_string()).unwrap_or_default();
        ensure!(refusal.contains("your command was not applied"), refusal);
        users_get(stack, &[false; 60]).await?;
        command(stack, &["ship", "green", "--if-state", "stopped"]).await?;
        users_get(stack, &[true; 60]).await
    })
    .await
}

#[tokio::test]
async fn new_groups_under_an_old_name_start_new_results() -> Result<()> {
    Stack::with(&policy(GOAL), async |stack| {
        let controls = |seen: Vec<bool>| seen.iter().filter(|it| !**it).count();
        let units = |count| [("/goals/0/groups/0/units", json!(count))];
        let first = controls(visit(stack, 0..60).await?);
        results_with(stack, &units(first)).await?;

        let renamed = policy(GOAL).replace("name: green", "name: lime");
        stack.change_policy(&renamed).await?;
        let second = controls(visit(stack, 100..120).await?);
        results_with(stack, &units(second)).await?;
        eventually(SOON, "the old results are readable", async || {
            let line = [
                "experiment",
                "results",
                "shop",
                "button",
                "--previous",
                "-o",
                "json",
            ];
            let old: serde_json::Value = serde_json::from_str(&ombre(stack, &line).await?)?;
            let [(pointer, expected)] = units(first);
            ensure!(old.pointer(pointer) == Some(&expected), "{old}");
            Ok(())
        })
        .await
    })
    .await
}

#[tokio::test]
async fn users_from_before_the_split_are_exposed_anew() -> Result<()> {
    let split = policy("      goals: [{ name: view, route: pages }]\n");
    let dark = split
        .replacen("weight: 50", "weight: 100", 1)
        .replace("weight: 50", "weight: 0");
    Stack::with(&dark, async |stack| {
        visit(stack, 0..200).await?;
        stack.change_policy(&split).await?;
        let gray = visit(stack, 0..200)
            .await?
            .iter()
            .filter(|it| !**it)
            .count();
        let expected = [
            ("/goals/0/groups/0/converted", json!(gray)),
            ("/goals/0/groups/1/converted", json!(200 - gray)),
            ("/saw_several_groups", json!(0)),
        ];
        results_with(stack, &expected).await.map(drop)
    })
    .await
}

#[tokio::test]
async fn route_goal_counts_after_ship_within_its_window() -> Result<()> {
    Stack::with(
        &policy(&format!("{GOAL}      conversion_window: 8s\n")),
        async |stack| {
            let greens = visit(stack, 0..60).await?.iter().filter(|it| **it).count();
            command(stack, &["ship", "green"]).await?;
            stack.in_force().await?;
            visit(stack, 0..120).await?;
            let expected = [
                ("/goals/0/groups/1/units", json!(greens)),
                ("/goals/0/groups/1/mean", json!(2.0)),
            ];
            results_with(stack, &expected).await.map(drop)
        },
    )
    .await
}
