//! What Envoy's statistics hide, and Envoys whose statistics nobody reads: no release goes on as if all were well.

mod blind_spots;
mod pushed;
mod sources;

use anyhow::{Result, ensure};
use ombre_tests::client::Ask;
use ombre_tests::load::{Load, Shot};
use ombre_tests::poll::eventually;
use ombre_tests::release::{
    CONNECTIONS, LONG, PACE, SHOP, fails_back_for_errors, held, loaded, phase, release, text, users,
};
use ombre_tests::stack::{NO_PUSHES, Setup, Stack};
use ombre_tests::upstream::{Faults, GRPC};
use serde_json::{Value, json};

/// Half of the users get v2, and a step needs clear evidence of a few seconds.
fn policy(more: &str) -> String {
    format!(
        r#"{SHOP}    rollout: {{ candidate: v2, weight: 50, steps: [50, 100], hold: 2s }}
    degrade:
      sustained: {{ for: 3s, latency: 200ms, slow: 0.05, errors: 0.01 }}
      evidence: {{ source: statistics, interval: 250ms, judge: 500ms, short: 6s, window: 6s, longest: 12s, stale: 3s }}
      guards: {{ trips_per_day: 9{more} }}
"#
    )
}

async fn sources(stack: &Stack) -> Result<Value> {
    stack.controller.json("/v1/services").await
}

#[tokio::test]
async fn candidate_that_answers_404_fails_back() -> Result<()> {
    Setup::new(&policy(""))
        .statistics()
        .run(async |stack| {
            stack.v2.set_faults(Faults {
                fail: 1.0,
                status: 404,
                ..Faults::default()
            });
            let load = Load::start(stack.envoy.address(), CONNECTIONS, PACE, users())?;
            phase(stack, "failed_back").await?;
            load.stop().await.map(drop)
        })
        .await
}

#[tokio::test]
async fn candidate_whose_grpc_calls_fail_fails_back() -> Result<()> {
    Setup::new(&policy(""))
        .statistics()
        .run(async |stack| {
            stack.v2.set_faults(Faults {
                fail: 1.0,
                ..Faults::default()
            });
            let calls = (0..100).map(|user: u32| {
                let call = Ask::new("POST", "/shop/a").header("content-type", GRPC);
                Shot::new("call", call.header("x-user-id", user.to_string()), None)
            });
            let load = Load::start(stack.envoy.address(), CONNECTIONS, PACE, calls.collect())?;
            fails_back_for_errors(stack).await?;
            // To clients and to all other statistics every call was a 200.
            let report = load.stop().await?;
            let good = report.statuses.get(&200).copied().unwrap_or_default();
            ensure!(good > 0 && good == report.sent, "{report:#?}");
            Ok(())
        })
        .await
}

#[tokio::test]
async fn excluded_latencies_are_named() -> Result<()> {
    let excluded = "stats_config:\n  stats_matcher: { exclusion_list: { patterns: [{ suffix: upstream_rq_time }] } }\n";
    let setup = Setup::new(&policy(""))
        .unbound()
        .statistics()
        .edit_output("stats_config:\n", excluded);
    setup
        .run(async |stack| {
            eventually(LONG, "the missing statistic is named", async || {
                // Envoy creates the histogram with a cluster's first response.
                stack.ask(&Ask::get("/shop/a")).await?;
                let now = sources(stack).await?;
                let error = text(&now, "/sources/0/error");
                ensure!(error.contains("demo_v1.upstream_rq_time"), "{now:#}");
                Ok(())
            })
            .await
        })
        .await
}

mod long {
    use super::*;

    #[tokio::test]
    async fn candidate_that_fails_behind_retries_fails_back() -> Result<()> {
        let retries = "timeout: 15s, retry_policy: { retry_on: 5xx, num_retries: 5 }";
        let setup = Setup::new(&policy(""))
            .statistics()
            .edit("timeout: 15s", retries);
        setup
            .run(async |stack| {
                stack.v2.set_faults(Faults {
                    fail: 0.1,
                    ..Faults::default()
                });
                let load = Load::start(stack.envoy.address(), CONNECTIONS, PACE, users())?;
                fails_back_for_errors(stack).await?;
                load.stop().await?.check()
            })
            .await
    }

    #[tokio::test]
    async fn candidate_that_hangs_until_clients_give_up_fails_back() -> Result<()> {
        // Envoy waits for 15 s and the clients for 10 s, so that no request of v2 is ever answered or timed out.
        let policy = policy("").replace(
            "short: 6s, window: 6s, longest: 12s",
            "short: 6s, window: 30s",
        );
        Setup::new(&policy)
            .statistics()
            .run(async |stack| {
                stack.v2.set_faults(Faults {
                    hang: 1.0,
                    ..Faults::default()
                });
                let load = Load::start(stack.envoy.address(), CONNECTIONS, PACE, users())?;
                fails_back_for_errors(stack).await?;
                load.stop().await.map(drop)
            })
            .await
    }

    #[tokio::test]
    async fn envoy_that_restarts_without_the_cluster_is_named_and_v2_fails_back() -> Result<()> {
        Setup::new(&policy(", ask_after: 5m"))
            .statistics()
            .run(async |stack| {
                // The share stays as it is until the restart.
                ombre_tests::release::hold(stack).await?;
                let load = loaded(stack).await?;
                let config = stack.envoy.config()?.replace("demo_v2", "demo_v9");
                stack.envoy.restart_with(&config)?;
                stack.envoy.ready().await?;
                phase(stack, "failed_back").await?;
                eventually(LONG, "the missing cluster is named", async || {
                    let now = sources(stack).await?;
                    let error = text(&now, "/sources/0/error");
                    ensure!(error.contains("no cluster `demo_v2` any more"), "{now:#}");
                    Ok(())
                })
                .await?;
                load.stop().await.map(drop)
            })
            .await
    }

    #[tokio::test]
    async fn ramp_waits_while_an_envoy_is_not_seen() -> Result<()> {
        Setup::new(&policy(""))
            .statistics()
            .run(async |stack| {
                let mut other = stack.another_envoy("envoy-2", &[NO_PUSHES]).await?;
                let load = Load::start(stack.envoy.address(), CONNECTIONS, PACE, users())?;
                let clear = eventually(LONG, "the evidence is clear", async || {
                    let now = release(stack).await?;
                    ensure!(
                        now.pointer("/judgement/assessment/quiet") == Some(&json!("clear")),
                        "{now:#}"
                    );
                    ensure!(held(&now, "unseen Envoys"), "{now:#}");
                    Ok(now)
                })
                .await?;
                ensure!(clear.pointer("/share") == Some(&json!(50)), "{clear:#}");
                let now = sources(stack).await?;
                ensure!(
                    now.pointer("/unseen/0")
                        .is_some_and(|it| it.to_string().contains("envoy-2")),
                    "{now:#}"
                );
                // When it has left, the ramp goes on.
                other.kill()?;
                let done = phase(stack, "stable").await?;
                ensure!(done.pointer("/share") == Some(&json!(100)), "{done:#}");
                load.stop().await?.check()
            })
            .await
    }
}
