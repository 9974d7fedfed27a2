//! Three controllers with one PostgreSQL, of which the leader is killed, stopped or cut off: another one leads, no command
//! is lost, and never do two versions take writes. With `OMBRE_BENCH_FAILOVER`, the long tests also check how soon.

mod restarts;
mod rounds;
mod three;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use ombre_tests::client::{Ask, ask};
use ombre_tests::load::Load;
use ombre_tests::network;
use ombre_tests::poll::{benchmark_limit, eventually};
use ombre_tests::release::{CONNECTIONS, LONG, PACE, SHOP, users};
use ombre_tests::upstream::Faults;
use ombre_tests::writes::Writer;
use serde_json::Value;

use restarts::restarts;
use rounds::{round, with_sync_log};
use three::{FAULTS, Fault, with_three};

/// In so many fail-backs another controller leads within `limit`.
async fn rounds(count: usize, limit: Duration) -> Result<()> {
    if !network::is_own()? {
        return Ok(());
    }
    with_sync_log(async |three, log| {
        for number in 0..count {
            let took = round(three, log, number).await?;
            ensure!(took < limit, "it took {took:?}");
        }
        Ok(())
    })
    .await
}

/// v2 begins to fail when the leader has its fault. Clients of both Envoys get v1 within `limit`.
async fn outage(fault: Fault, limit: Duration) -> Result<()> {
    let policy = format!("{SHOP}    rollout: {{ candidate: v2, weight: 50 }}\n    degrade: {{}}\n");
    with_three(&policy, async |three| {
        let [envoy, _] = three.envoys;
        let load = Load::start(envoy.address(), CONNECTIONS, PACE, users())?;
        let (number, leader) = three.leader(None).await?;
        eventually(LONG, "the release is judged", async || {
            let now = leader.json("/v1/services/shop").await?;
            let checks = now.pointer("/judgement/votes/of").and_then(Value::as_u64);
            ensure!(checks > Some(0), "{now:#}");
            Ok(())
        })
        .await?;
        three.v2.set_faults(Faults {
            fail: 1.0,
            ..Faults::default()
        });
        let begun = Instant::now();
        three.hit(number, fault).await?;
        for envoy in three.envoys {
            eventually(LONG, "everybody gets v1", async || {
                for user in 0..20 {
                    let page = Ask::get("/shop/a").header("x-user-id", user.to_string());
                    ensure!(
                        ask(envoy.address(), &page).await?.status == 200,
                        "{user} does not"
                    );
                }
                Ok(())
            })
            .await?;
        }
        let took = begun.elapsed();
        println!("{fault:?}: failed back after {took:.1?}");
        ensure!(took < limit, "it took {took:?}");
        three.mend(number, fault).await?;
        load.stop().await.map(drop)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn outage_that_begins_with_the_end_of_the_leader_is_taken_out() -> Result<()> {
    match network::is_own()? {
        true => outage(Fault::CutFromBoth, LONG).await,
        false => Ok(()),
    }
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn leader_may_end_a_hundred_times() -> Result<()> {
        rounds(100, benchmark_limit(Duration::from_secs(5))).await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn outage_is_taken_out_in_time_after_every_fault() -> Result<()> {
        if network::is_own()? {
            for fault in FAULTS {
                outage(fault, benchmark_limit(Duration::from_secs(8))).await?;
            }
        }
        Ok(())
    }

    /// A third Envoy is refused by the controllers, and sends all writes to its default cluster.
    #[tokio::test(flavor = "multi_thread")]
    async fn check_of_a_round_finds_two_owners() -> Result<()> {
        if !network::is_own()? {
            return Ok(());
        }
        with_sync_log(async |three, log| {
            let ([envoy, _], dir) = (three.envoys, tempfile::tempdir()?);
            let refused = envoy
                .another(
                    "envoy-3",
                    &[("\"token\": \"", "\"token\": \"x")],
                    dir.path(),
                )
                .await?;
            let writer = Writer::start(&refused);
            writer.reaches("v1").await?;
            let found = round(three, log, 0)
                .await
                .err()
                .context("nothing was found")?;
            ensure!(found.to_string().starts_with("two owners"), found);
            Ok(())
        })
        .await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn requests_need_no_database_for_long() -> Result<()> {
        restarts(20).await
    }
}
