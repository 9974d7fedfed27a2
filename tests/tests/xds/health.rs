//! Envoys that get everything from ombre notice without a request that a host is down, and count failed gRPC calls.

use std::time::Duration;

use anyhow::{Result, ensure};
use ombre_tests::client::Ask;
use ombre_tests::feed::{self, Feed};
use ombre_tests::fleet::settles;
use ombre_tests::load::Load;
use ombre_tests::poll::eventually;
use ombre_tests::release::{CONNECTIONS, LONG, PACE, SHOP, held, release, text, users};
use ombre_tests::stack::{Setup, Stack};
use ombre_tests::upstream::{Faults, GRPC, Upstream};
use ombre_tests::with_every_xds;
use serde_json::{Value, json};

const ENVOY: &str = "envoy-1";

/// A policy with these services whose clusters are probed ten times a second.
fn probed(stack: &Stack, services: &str) -> String {
    let hosts = [
        ("demo_v1", stack.v1.address()),
        ("demo_v2", stack.v2.address()),
    ];
    let clusters =
        feed::clusters(&hosts).replace(" }\n", ", health_check: { interval: 100ms } }\n");
    let address = stack.envoy.address();
    let listener = feed::listener("traffic", address, "demo_v1", Duration::from_secs(15));
    format!("{services}{clusters}listeners:\n{listener}")
}

async fn failures_that_no_client_reports_are_counted(feed: Feed) -> Result<()> {
    Setup::new(SHOP)
        .feed(feed)
        .run(async |stack| {
            settles(&stack.controller, ENVOY).await?;
            stack.v2.set_faults(Faults {
                fail: 1.0,
                ..Faults::default()
            });
            let call = Ask::new("POST", "/shop/a").header("content-type", GRPC);
            let answer = stack.ask(&call.header("x-api-version", "2")).await?;
            ensure!(answer.status == 200, "{answer:?}");
            let failed = stack.envoy.sum(r"^cluster\.demo_v2\.grpc\.14$").await?;
            ensure!(failed == 1, "{failed} failed calls are counted");

            // The same policy with faster probes.
            stack.write_policy(probed(stack, SHOP).as_bytes())?;
            let healthy = async |expected: u64| {
                eventually(LONG, "the probes are counted", async || {
                    let healthy = stack
                        .envoy
                        .sum(r"^cluster\.demo_v2\.membership_healthy$")
                        .await?;
                    let probes = stack
                        .envoy
                        .sum(r"^cluster\.demo_v2\.health_check\.attempt$")
                        .await?;
                    ensure!(healthy == expected && probes > 2, "{healthy} of {probes}");
                    Ok(())
                })
                .await
            };
            healthy(1).await?;
            let asked = stack.v2.counts().total;
            stack.v2.close();
            healthy(0).await?;
            ensure!(stack.v2.counts().total == asked, "a probe is no request");
            Ok(())
        })
        .await
}

with_every_xds!(failures_that_no_client_reports_are_counted);

/// The controller has only what Envoy pushes, and no version names the candidate's cluster before its rollout does.
#[tokio::test]
async fn candidate_without_a_healthy_host_waits_for_one() -> Result<()> {
    let before = SHOP.replace(", { name: v2, cluster: demo_v2 }", "");
    let setup = Setup::new(&before).feed(Feed::Sotw).admin(String::new());
    setup
        .run(async |stack| {
            stack.v2.close();
            stack.write_policy(probed(stack, &before).as_bytes())?;
            let rollout = "    rollout: { candidate: v2, weight: 50 }\n    degrade: {}\n";
            let policy = probed(stack, &format!("{SHOP}{rollout}"));
            let files = json!({ "files": [{ "name": "policy.yaml", "text": policy }] });
            eventually(LONG, "the preview says that it would wait", async || {
                let (_, plan) = stack.controller.post("/v1/policy/preview", &files).await?;
                ensure!(plan.contains("until it has a healthy host"), "{plan}");
                Ok(())
            })
            .await?;

            let load = Load::start(stack.envoy.address(), CONNECTIONS, PACE, users())?;
            stack.write_policy(policy.as_bytes())?;
            eventually(LONG, "the release is judged while it waits", async || {
                let now = release(stack).await?;
                let served = now.pointer("/judgement/stable/requests");
                ensure!(served.and_then(Value::as_u64) > Some(0), "{now:#}");
                ensure!(held(&now, "no host") && now["share"] == 0.0, "{now:#}");
                ensure!(text(&now, "/why").contains("no healthy host"), "{now:#}");
                Ok(())
            })
            .await?;
            let sent = r"^cluster\.demo_v2\.upstream_rq_completed$";
            ensure!(stack.envoy.sum(sent).await? == 0, "users were sent to v2");

            let v2 = Upstream::start("v2", stack.v2.address()).await?;
            eventually(LONG, "v2 has users", async || {
                let now = release(stack).await?;
                ensure!(now["share"] == 50.0 && v2.counts().total > 0, "{now:#}");
                Ok(())
            })
            .await?;
            let report = load.stop().await?;
            ensure!(report.lost == 0, "{}", report.line());
            Ok(())
        })
        .await
}
