//! Versions with the team's own names, and lanes that fall back while they have no host.

use anyhow::{Result, ensure};
use ombre_tests::client::{Answer, Ask};
use ombre_tests::feed::Feed;
use ombre_tests::poll::eventually;
use ombre_tests::release::{LONG, SHOP, loaded, phase, set_weight, text};
use ombre_tests::stack::{Setup, Stack};
use ombre_tests::upstream::{Faults, Upstream};

const VERSIONS: &str = "[{ name: v1, cluster: demo_v1 }, { name: v2, cluster: demo_v2 }]";

/// The service `shop` with these versions, of which the first is the default.
fn shop(default: &str, versions: &str, more: &str) -> String {
    let text = SHOP.replace(VERSIONS, versions);
    text.replace("default: v1", &format!("default: {default}")) + more
}

fn decided(upstream: &'static str, decision: &'static str) -> impl Fn(&Answer) -> Result<()> {
    move |answer| {
        let is_decided = answer
            .header("x-ombre-decision")
            .is_some_and(|it| it.ends_with(decision));
        ensure!(
            is_decided && answer.echo()?.version == upstream,
            "{}",
            answer.seen()
        );
        Ok(())
    }
}

fn colored(color: &str) -> Ask {
    Ask::get("/shop/a").header("x-envoy-traffic-color", color)
}

#[tokio::test]
async fn unknown_minor_stays_within_its_major() -> Result<()> {
    let versions = ["1.0", "1.2", "2.0", "2.1"];
    let versions = versions.map(|name| format!("{{ name: '{name}', cluster: demo_v1 }}"));
    let policy = shop("'1.0'", &format!("[{}]", versions.join(", ")), "");
    let gets = async |stack: &Stack, asked: &str, expected: &str| {
        let request = Ask::get("/shop/a").header("x-api-version", asked);
        let answer = stack.ask(&request).await?;
        let is_served = answer.status == 200 && answer.decision("version") == Some(expected);
        ensure!(
            is_served || answer.status.to_string() == expected,
            "{asked}: {}",
            answer.seen()
        );
        Ok(())
    };
    Stack::with(&policy, async |stack| {
        for (asked, expected) in [("2.2", "2.1"), ("1.1", "1.2"), ("latest", "1.0")] {
            gets(stack, asked, expected).await?;
        }
        let rejecting = format!("{policy}    on_unknown: reject\n");
        stack.change_policy(&rejecting).await?;
        for (asked, expected) in [("1.1", "1.2"), ("latest", "400"), ("2024-05-01", "400")] {
            gets(stack, asked, expected).await?;
        }
        Ok(())
    })
    .await
}

#[tokio::test]
async fn names_reach_upstreams_as_they_are_written() -> Result<()> {
    let names = [
        "1.4.2",
        "v1.0.1",
        "v2-rc1",
        "blue",
        "9a3f2e1",
        "1e10",
        "2024-05-01",
        "no",
    ];
    let versions = names
        .map(|name| format!("{{ name: {name}, cluster: demo_v2 }}"))
        .join(", ");
    let versions = format!(
        "[{{ name: 1.1, cluster: demo_v1 }}, {{ name: 1.10, cluster: demo_v2 }}, {versions}]"
    );
    let policy = shop(
        "1.1",
        &versions,
        "    verification: open\n    colors: { ten: 1.10 }\n",
    );
    let setup = Setup::new(&policy).environment("ROUTE_VERSION", "blue");
    setup
        .run(async |stack| {
            for name in names {
                let answer = stack
                    .ask(&Ask::get("/shop/a").header("x-stage", name))
                    .await?;
                let seen = [answer.decision("version"), answer.decision("reason")];
                ensure!(
                    seen == [Some(name), Some("verification")],
                    "{}",
                    answer.seen()
                );
                ensure!(
                    answer.echo()?.header("x-ombre-version") == Some(name),
                    "{}",
                    answer.seen()
                );
            }
            let asking = |number| Ask::get("/shop/a").header("x-api-version", number);
            decided("v2", "version=1.10;reason=color")(&stack.ask(&colored("ten")).await?)?;
            decided("v1", "version=1.1;reason=header")(&stack.ask(&asking("1.1")).await?)?;
            decided("v2", "version=blue;reason=unknown_version")(&stack.ask(&asking("v2")).await?)?;
            decided("v2", "version=blue;reason=route_version")(
                &stack.ask(&Ask::get("/shop/a")).await?,
            )
        })
        .await
}

#[tokio::test(flavor = "multi_thread")]
async fn patch_release_of_one_api_ramps_and_fails_back() -> Result<()> {
    let versions =
        "[{ name: 1.4.2, api: v1, cluster: demo_v1 }, { name: 1.4.3, api: v1, cluster: demo_v2 }]";
    let more = "    rollout: { candidate: 1.4.3, weight: 0, ramp: manual }
    degrade: { evidence: { interval: 250ms, judge: 500ms } }
";
    Stack::with(&shop("1.4.2", versions, more), async |stack| {
        let asking = ["v1", "v1.0"].map(|it| Ask::get("/shop/a").header("x-api-version", it));
        for (share, upstream, decision) in [
            (0.0, "v1", "version=1.4.2;reason=default"),
            (100.0, "v2", "version=1.4.3;reason=rollout"),
        ] {
            if share > 0.0 {
                set_weight(stack, share).await?;
            }
            for ask in &asking {
                stack
                    .on_every_worker(ask, decided(upstream, decision))
                    .await?;
            }
        }
        set_weight(stack, 50.0).await?;
        let _load = loaded(stack).await?;
        stack.v2.set_faults(Faults {
            fail: 1.0,
            ..Faults::default()
        });
        let failed = phase(stack, "failed_back").await?;
        ensure!(text(&failed, "/candidate") == "1.4.3", "{failed:#}");
        stack
            .on_every_worker(&asking[1], decided("v1", "version=1.4.2;reason=default"))
            .await
    })
    .await
}

fn lanes() -> String {
    let versions = "[{ name: main, cluster: demo_v1 }, { name: pr-1, cluster: demo_v2, on_no_hosts: default }, { name: pr-2, cluster: demo_v2 }]";
    shop("main", versions, "    colors: { pr-1: pr-1, pr-2: pr-2 }\n")
}

/// Stops the upstream of the lanes, and starts it again.
async fn lane_falls_back_and_returns(feed: Feed) -> Result<()> {
    let setup = Setup::new(&lanes()).feed(feed);
    setup
        .run(async |stack| {
            let (lane, own) = (colored("pr-1"), "version=pr-1;reason=color");
            stack.v2.set_faults(Faults {
                fail: 1.0,
                ..Faults::default()
            });
            eventually(
                LONG,
                "the controller has seen the lane's errors",
                async || {
                    let answer = stack.ask(&lane).await?;
                    ensure!(answer.status == 500, "{}", answer.seen());
                    let clusters = stack.controller.json("/v1/clusters").await?.to_string();
                    ensure!(clusters.contains("open"), "{clusters}");
                    Ok(())
                },
            )
            .await?;
            ensure!(
                stack.ask(&lane).await?.status == 500,
                "errors of a host are no reason to fall back"
            );

            let address = stack.v2.address();
            stack.v2.close();
            stack
                .on_every_worker(
                    &lane,
                    decided("v1", "version=main;reason=color;degraded=pr-1"),
                )
                .await?;
            let echo = stack.ask(&lane).await?.echo()?;
            ensure!(
                echo.header("x-envoy-traffic-color") == Some("pr-1"),
                "{echo:?}"
            );
            ensure!(stack.ask(&colored("pr-2")).await?.status == 503);
            let status = stack.controller.json("/v1/status").await?.to_string();
            ensure!(
                status.contains("pr-1 has no host, so main serves its requests"),
                "{status}"
            );

            stack.v2 = Upstream::start("v2", address).await?;
            stack.on_every_worker(&lane, decided("v2", own)).await
        })
        .await
}

// With a file the cluster has no health check, so only refused connections show it. Over xDS it has one.
ombre_tests::with_feed!(file, File, lane_falls_back_and_returns);
ombre_tests::with_feed!(sotw::long, Sotw, lane_falls_back_and_returns);

#[tokio::test]
async fn lane_without_endpoints_falls_back_without_a_failed_request() -> Result<()> {
    let endpoints = "cluster_name: demo_v2\n        endpoints:";
    let setup = Setup::new(&lanes()).feed(Feed::File);
    setup
        .edit(endpoints, "cluster_name: demo_v2\n        endpoints: [] #")
        .run(async |stack| {
            eventually(LONG, "the lane has fallen back", async || {
                let decisions = stack.controller.json("/v1/decisions").await?.to_string();
                ensure!(decisions.contains(r#""pr-1":"main""#), "{decisions}");
                Ok(())
            })
            .await?;
            ombre_tests::release::decisions_arrive(stack).await?;
            for _ in 0..20 {
                decided("v1", "degraded=pr-1")(&stack.ask(&colored("pr-1")).await?)?;
            }
            Ok(())
        })
        .await
}
