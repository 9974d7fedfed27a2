//! Releases in a row and in trouble, on a real Envoy: a stable version that is gone gets no traffic, a candidate with all of
//! it is not forgotten, and pipelines learn how a release ended.

use anyhow::{Result, ensure};
use ombre_tests::client::Ask;
use ombre_tests::load::Load;
use ombre_tests::poll::eventually;
use ombre_tests::release::{
    CONNECTIONS, LONG, PACE, command, held, phase, release, set_weight, text, users,
};
use ombre_tests::stack::{Setup, Stack};
use ombre_tests::upstream::Faults;
use serde_json::{Value, json};

fn policy(versions: &str, default: &str, rollout: &str) -> String {
    format!(
        r#"apiVersion: ombre/v1
services:
  - name: shop
    routes: [{{ name: pages, path: "/shop/{{*rest}}" }}]
    versions: [{versions}]
    default: {default}
    unit: [{{ header: x-user-id }}]
    rollout: {{ {rollout} }}
    degrade:
      evidence: {{ interval: 250ms, judge: 500ms, short: 6s, window: 6s, longest: 12s, stale: 3s }}
      sustained: {{ for: 2s }}
"#
    )
}

const TWO: &str = "{ name: v1, cluster: demo_v1 }, { name: v2, cluster: demo_v2 }";
const THREE: &str = "{ name: v1, cluster: demo_v1 }, { name: v2, cluster: demo_v2 }, { name: v3, cluster: ombre_controller }";

#[tokio::test]
async fn next_candidate_takes_nothing_from_the_last_one() -> Result<()> {
    let first = policy(TWO, "v1", "candidate: v2, weight: 10, ramp: manual");
    Setup::new(&first)
        .unbound()
        .run(async |stack| {
            set_weight(stack, 100.0).await?;
            // `default` was left as it was: nearly everybody would go back to v1.
            let next = policy(THREE, "v1", "candidate: v3, weight: 1, ramp: manual");
            stack.write_policy(next.as_bytes())?;
            eventually(LONG, "the policy is held back", async || {
                let refused = stack.controller.refused_files().await?;
                let refused = serde_json::to_string(&refused)?;
                ensure!(refused.contains("write `default: v2`"), "{refused}");
                Ok(())
            })
            .await?;
            ensure!(release(stack).await?.pointer("/share") == Some(&json!(100)));
            let fixed = policy(THREE, "v2", "candidate: v3, weight: 0, ramp: manual");
            stack.change_policy(&fixed).await?;
            eventually(LONG, "v3 is released", async || {
                let now = release(stack).await?;
                ensure!(text(&now, "/candidate") == "v3", "{now:#}");
                Ok(())
            })
            .await?;
            // The edit is undone: v2 has the share that it had.
            stack.change_policy(&first).await?;
            for user in 0..20 {
                let user = Ask::get("/shop/a").header("x-user-id", user.to_string());
                let version = stack.ask(&user).await?.echo()?.version;
                ensure!(version == "v2", "{version}");
            }
            eventually(LONG, "the release goes on", async || {
                let now = release(stack).await?;
                let share = now.pointer("/share");
                ensure!(
                    text(&now, "/candidate") == "v2" && share == Some(&json!(100)),
                    "{now:#}"
                );
                Ok(())
            })
            .await
        })
        .await
}

mod long {
    use super::*;

    #[tokio::test]
    async fn nothing_fails_back_onto_a_stable_version_that_is_gone() -> Result<()> {
        let policy = policy(TWO, "v1", "candidate: v2, weight: 100");
        Stack::with(&policy, async |stack| {
            stack.v1.close();
            let load = Load::start(stack.envoy.address(), CONNECTIONS, PACE, users())?;
            eventually(LONG, "v2 is judged", async || {
                let now = release(stack).await?;
                let seen = now.pointer("/judgement/candidate/requests");
                ensure!(seen.and_then(Value::as_u64) > Some(1000), "{now:#}");
                Ok(())
            })
            .await?;
            stack.v2.set_faults(Faults {
                fail: 0.1,
                ..Faults::default()
            });
            eventually(LONG, "the stable version was probed", async || {
                let now = release(stack).await?;
                ensure!(held(&now, "stable version failed"), "{now:#}");
                ensure!(now.pointer("/share") == Some(&json!(100)), "{now:#}");
                Ok(())
            })
            .await?;
            let report = load.stop().await?;
            let good = report.statuses.get(&200).copied().unwrap_or(0);
            ensure!(good * 100 > report.sent * 85, "{}", report.line());
            Ok(())
        })
        .await
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn pipeline_learns_how_a_release_ended() -> Result<()> {
        let policy = policy(
            TWO,
            "v1",
            "candidate: v2, weight: 50, steps: [50, 100], hold: 1s",
        );
        Stack::with(&policy, async |stack| {
            let wait = |what: &str, timeout: &str| -> Result<Option<i32>> {
                let arguments = ["wait", "shop", "--for", what, "--timeout", timeout];
                Ok(stack.controller.cli(&arguments)?.output()?.status.code())
            };
            let early = tokio::task::block_in_place(|| wait("stable", "1s"))?;
            ensure!(early == Some(3), "it still ramps: {early:?}");
            let load = Load::start(stack.envoy.address(), CONNECTIONS, PACE, users())?;
            let done = tokio::task::block_in_place(|| wait("stable", "1m"))?;
            ensure!(done == Some(0), "{done:?}");
            command(stack, json!({ "rollback": { "force": false } })).await?;
            phase(stack, "failed_back").await?;
            let ends = ["stable", "failed-back"];
            let ends =
                tokio::task::block_in_place(|| ends.map(|end| wait(end, "1s").ok().flatten()));
            ensure!(ends == [Some(2), Some(0)], "{ends:?}");
            load.stop().await.map(drop)
        })
        .await
    }
}
