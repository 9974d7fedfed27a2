//! Envoy counts critical routes by themselves, and a step waits for their requests.

use anyhow::{Result, ensure};
use ombre_tests::client::Ask;
use ombre_tests::feed::Feed;
use ombre_tests::load::{Load, Shot};
use ombre_tests::poll::eventually;
use ombre_tests::release::{CONNECTIONS, LONG, PACE, held, phase, release, text, users};
use ombre_tests::stack::{Setup, Stack};
use ombre_tests::with_every_feed;
use serde_json::json;

/// Up to a twentieth of all requests may fail, and the purchases are a fiftieth of them.
const POLICY: &str = r#"apiVersion: ombre/v1
services:
  - name: shop
    routes:
      - { name: purchases, methods: [POST], path: /shop/purchases, critical: true }
      - { name: pages, path: "/shop/{*rest}" }
    versions: [{ name: v1, cluster: demo_v1 }, { name: v2, cluster: demo_v2 }]
    default: v1
    unit: [{ header: x-user-id }]
    experiment: { experiment: look, groups: [{ name: dark, weight: 100 }] }
    rollout: { candidate: v2, weight: 50, steps: [50, 100], hold: 2s }
    degrade:
      sustained: { for: 3s, latency: 200ms, slow: 0.05, errors: 0.05 }
      evidence: { interval: 250ms, judge: 500ms, short: 6s, window: 6s, longest: 12s, stale: 3s }
      guards: { ask_after: 5m }
"#;

fn purchase(user: u32) -> Ask {
    Ask::new("POST", "/shop/purchases").header("x-user-id", user.to_string())
}

/// Reads, and a purchase after each fifty of them.
fn customers() -> Vec<Shot> {
    let some = |buyer: u32| {
        let reads = users().into_iter().take(50);
        reads.chain([Shot::new("purchase", purchase(buyer), None)])
    };
    (0..20).flat_map(some).collect()
}

async fn step_waits_for_purchases(feed: Feed) -> Result<()> {
    let waiting = async |stack: &mut Stack| {
        let load = Load::start(stack.envoy.address(), CONNECTIONS, PACE, users())?;
        eventually(LONG, "only purchases are missing", async || {
            let now = release(stack).await?;
            ensure!(text(&now, "/judgement/route") == "purchases", "{now:#}");
            ensure!(
                now.pointer("/judgement/assessment") == Some(&json!("idle")),
                "{now:#}"
            );
            ensure!(
                text(&now, "/next")
                    .contains("20 more successful requests to v2 on the route purchases"),
                "{now:#}"
            );
            ensure!(now.pointer("/share") == Some(&json!(50)), "{now:#}");
            Ok(())
        })
        .await?;
        load.stop().await?.check()?;
        let load = Load::start(stack.envoy.address(), CONNECTIONS, PACE, customers())?;
        let done = phase(stack, "stable").await?;
        ensure!(done.pointer("/share") == Some(&json!(100)), "{done:#}");
        load.stop().await?.check()
    };
    Stack::fed(feed, POLICY, waiting).await
}

#[tokio::test]
async fn envoy_that_does_not_count_a_critical_route_is_named() -> Result<()> {
    let policy = POLICY.replace("evidence: { ", "evidence: { source: statistics, ");
    Stack::with(&policy, async |stack| {
        let load = Load::start(stack.envoy.address(), CONNECTIONS, PACE, customers())?;
        eventually(LONG, "the missing statistic is named", async || {
            let now = release(stack).await?;
            ensure!(held(&now, "unknown evidence"), "{now:#}");
            let all = stack.controller.json("/v1/services").await?;
            let error = text(&all, "/sources/0/error");
            ensure!(error.contains("`purchases@v1` is not counted"), "{all:#}");
            Ok(())
        })
        .await?;
        load.stop().await?.check()
    })
    .await
}

/// Envoy counts a request in one virtual cluster only, and those are for cohorts.
#[tokio::test]
async fn purchases_count_for_their_cohort_too() -> Result<()> {
    Setup::new(POLICY)
        .feed(Feed::Sotw)
        .run(async |stack| {
            for user in 0..9 {
                stack.ask(&purchase(user)).await?;
            }
            for (statistic, expected) in [
                (r"vhost\.all\.vcluster\.look_dark", 9),
                (r"vhost\.all\.route\.purchases@v[12]", 9),
            ] {
                let name = format!("^{statistic}\\.upstream_rq_completed$");
                let counted = stack.envoy.sum(&name).await?;
                ensure!(counted == expected, "{statistic}: {counted}");
            }
            Ok(())
        })
        .await
}

mod long {
    use super::*;

    with_every_feed!(step_waits_for_purchases);
}
