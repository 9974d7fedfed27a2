//! A worker whose filter has crashed, and which Envoy bypasses.

use anyhow::{Context, Result, ensure};
use ombre_tests::binaries;
use ombre_tests::client::Connection;
use ombre_tests::poll::eventually;
use ombre_tests::release::{
    LONG, SHOP, command, held, phase, prints, release, synced_policy, text,
};
use ombre_tests::stack::Stack;
use serde_json::json;

use super::{all_follow, forged, page, setup};
use crate::operating::promises::filter_crash::{DEADLY, write_mortal_filter};

/// Restarts Envoy with a filter that crashes on one worker, and returns a connection to that worker.
pub(crate) async fn crash(stack: &mut Stack) -> Result<Connection> {
    let mortal = stack.dir().join("mortal.wasm");
    write_mortal_filter(&mortal)?;
    let [filter, mortal] = [binaries::wasm()?, mortal].map(|it| it.display().to_string());
    stack
        .envoy
        .restart_with(&stack.envoy.config()?.replace(&filter, &mortal))?;
    stack.envoy.ready().await?;
    all_follow(stack).await?;
    let mut worker = stack
        .envoy
        .worker_connections()
        .await?
        .pop()
        .context("no worker")?;
    for number in 1..DEADLY + 10 {
        let answer = worker.ask(&page()).await?;
        ensure!(
            answer.status == 200 || number == DEADLY,
            "{number}: {}",
            answer.seen()
        );
    }
    prints(
        stack,
        &["status"],
        "the filter has crashed on 1 of the workers of envoy-1",
    )
    .await?;
    Ok(worker)
}

#[tokio::test]
async fn bypassed_worker_holds_the_ramp_until_envoy_restarts() -> Result<()> {
    let policy = format!("{SHOP}    rollout: {{ candidate: v2, weight: 50 }}\n    degrade: {{}}\n");
    setup(&policy)
        .run(async |stack| {
            let mut worker = crash(stack).await?;
            let answer = worker.ask(&forged("/shop/a", "a-guess")).await?;
            ensure!(
                answer.echo()?.version == "v1" && answer.decision("route").is_none(),
                "{}",
                answer.seen()
            );
            prints(
                stack,
                &["status", "shop"],
                "bypass a crashed filter: restart envoy-1",
            )
            .await?;
            let now = release(stack).await?;
            ensure!(held(&now, "unseen Envoys"), "{now:#}");
            stack.envoy.restart()?;
            eventually(LONG, "the hold ends", async || {
                let now = release(stack).await?;
                ensure!(!held(&now, "unseen Envoys"), "{now:#}");
                Ok(())
            })
            .await
        })
        .await
}

mod long {
    use super::*;

    #[tokio::test]
    async fn freeze_waits_only_if_the_fallback_may_reach_the_candidate() -> Result<()> {
        for (originals, waits) in [(r#""originals": ["demo_v1"], "#, false), ("", true)] {
            let applier =
                ombre_tests::upstream::Upstream::start("applier", ([127, 0, 0, 1], 0).into())
                    .await?;
            let setup = setup(&synced_policy(
                applier.address(),
                "timeout: 2m, settle: 100ms",
            ));
            let setup = setup.edit(r#""secret":"#, &format!(r#"{originals}"secret":"#));
            setup
                .run(async |stack| {
                    crash(stack).await?;
                    command(stack, json!({ "rollback": { "force": false } })).await?;
                    if waits {
                        prints(stack, &["status", "shop"], "a restart of envoy-1").await?;
                        // The other worker has confirmed by then.
                        tokio::time::sleep(std::time::Duration::from_secs(2)).await;
                        let now = release(stack).await?;
                        ensure!(text(&now, "/phase") == "freezing", "{now:#}");
                        stack.envoy.restart()?;
                    }
                    phase(stack, "failed_back").await.map(drop)
                })
                .await?;
        }
        Ok(())
    }
}
