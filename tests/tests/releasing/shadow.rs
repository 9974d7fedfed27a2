//! A release that begins in the shadow, on a real Envoy: it copies requests to the candidate, and clients see nothing of it.

use anyhow::{Result, ensure};
use ombre_tests::client::Ask;
use ombre_tests::feed::Feed;
use ombre_tests::load::Load;
use ombre_tests::poll::eventually;
use ombre_tests::release::{
    CONNECTIONS, IGNORING_LATENCY, LONG, PACE, SHOP, phase, release, text, users,
};
use ombre_tests::stack::{Setup, Stack};
use ombre_tests::upstream::{Faults, Upstream};

const ROUTE: &str = "route: { cluster: demo_v1, timeout: 15s }";
/// The mirror policy of `docs/releasing/safeguards.md`.
const COPYING: &str = "route: { cluster: demo_v1, timeout: 15s, request_mirror_policies: [{ cluster_header: x-ombre-shadow, disable_shadow_host_suffix_append: true }] }";

fn policy() -> String {
    format!(
        r#"{SHOP}    rollout: {{ candidate: v2, weight: 50, steps: [{{ shadow: 50, for: 2s }}, 50, 100], hold: 1s }}
    degrade: {{ evidence: {{ interval: 250ms, judge: 500ms }}, verify: {{ hold: 1s, requests: 20 }}, {IGNORING_LATENCY} }}
"#
    )
}

async fn fails_in_the_shadow(stack: &mut Stack) -> Result<()> {
    stack.v2.set_faults(Faults {
        fail: 1.0,
        ..Faults::default()
    });
    let load = Load::start(stack.envoy.address(), CONNECTIONS, PACE, users())?;
    let failed = phase(stack, "failed_back").await?;
    let why = text(&failed, "/why");
    ensure!(why.contains("failed verification"), "{why}");
    let report = load.stop().await?;
    let hosts = |upstream: &Upstream| upstream.counts().hosts.into_keys().collect::<Vec<_>>();
    ensure!(
        hosts(&stack.v2) == hosts(&stack.v1),
        "a copy has another host: {:?}",
        hosts(&stack.v2)
    );
    ensure!(
        report.lost == 0 && stack.v2.counts().total > 0,
        "{}",
        report.line()
    );
    Ok(())
}

#[tokio::test]
async fn candidate_that_fails_in_the_shadow_is_seen_by_nobody() -> Result<()> {
    let setup = Setup::new(&policy()).statistics().edit(ROUTE, COPYING);
    setup.run(fails_in_the_shadow).await
}

#[tokio::test]
async fn over_xds_envoy_copies_requests_by_itself() -> Result<()> {
    Stack::fed(Feed::Delta, &policy(), fails_in_the_shadow).await
}

#[tokio::test]
async fn candidate_that_serves_in_the_shadow_gets_users() -> Result<()> {
    // Envoy has no statistics of this route.
    let critical = policy().replace("name: pages,", "name: pages, critical: true,");
    ensure!(critical != policy());
    let setup = Setup::new(&critical).statistics().edit(ROUTE, COPYING);
    setup
        .run(async |stack| {
            phase(stack, "verifying").await?;
            for number in 0..50 {
                let user = number.to_string();
                let write = Ask::new("POST", "/shop/a").header("x-user-id", &user);
                let answer = stack.ask(&write).await?;
                ensure!(answer.status == 200, "{}", answer.seen());
            }
            ensure!(stack.v2.counts().total == 0, "a write was copied");
            let load = Load::start(stack.envoy.address(), CONNECTIONS, PACE, users())?;
            eventually(LONG, "it has users", async || {
                let now = release(stack).await?;
                ensure!(now["share"] != 0, "{now:#}");
                Ok(())
            })
            .await?;
            let report = load.stop().await?;
            ensure!(report.lost == 0, "{}", report.line());
            Ok(())
        })
        .await
}
