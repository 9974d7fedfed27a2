//! Envoys push their statistics, and the controller has no list of addresses: a candidate that fails is taken back, an
//! Envoy that pushes nothing holds the ramp, and one that restarts or leaves holds nothing.

use std::time::{Duration, Instant, SystemTime};

use anyhow::{Result, ensure};
use ombre_tests::controller::{self, Controller};
use ombre_tests::envoy::Envoy;
use ombre_tests::feed::Feed;
use ombre_tests::load::Load;
use ombre_tests::poll::{benchmark_limit, eventually};
use ombre_tests::process::Group;
use ombre_tests::release::{
    CONNECTIONS, LONG, PACE, SHOP, fails_back_for_errors, held, hold, loaded, phase, release, text,
    transitions, users,
};
use ombre_tests::simulated::{SimulatedEnvoy, Simulation};
use ombre_tests::stack::{NO_PUSHES, Setup, Stack};
use ombre_tests::upstream::Faults;
use serde_json::{Value, json};
use tokio::time::sleep;

/// Half of the users get v2, and a step needs clear evidence of a few seconds.
fn policy() -> String {
    format!(
        r#"{SHOP}    rollout: {{ candidate: v2, weight: 50, steps: [50, 100], hold: 3s }}
    degrade:
      sustained: {{ for: 3s, latency: 200ms, slow: 0.05, errors: 0.01 }}
      evidence: {{ source: statistics, judge: 1s, short: 6s, window: 6s, longest: 12s, stale: 3s }}
      guards: {{ trips_per_day: 9, ask_after: 5m }}
"#
    )
}

/// The controller has no address of an Envoy.
fn setup() -> Setup {
    Setup::new(&policy()).statistics().admin(String::new())
}

/// The `node.id`s whose statistics are read, and those that serve without.
async fn nodes(stack: &Stack) -> Result<(Vec<String>, Vec<String>)> {
    let now = stack.controller.json("/v1/services").await?;
    ensure!(text(&now, "/sources/0/url") == "pushed", "{now:#}");
    let names = |path: &str| {
        let names = now.pointer(path).and_then(Value::as_array);
        let names = names.into_iter().flatten().filter_map(Value::as_str);
        names.map(str::to_owned).collect()
    };
    Ok((names("/sources/0/nodes"), names("/unseen")))
}

async fn fails(stack: &Stack) -> Result<()> {
    stack.v2.set_faults(Faults {
        fail: 1.0,
        ..Faults::default()
    });
    fails_back_for_errors(stack).await
}

async fn failing_candidate(setup: Setup) -> Result<()> {
    setup
        .run(async |stack| {
            hold(stack).await?;
            let load = loaded(stack).await?;
            let (seen, unseen) = nodes(stack).await?;
            ensure!(
                seen == ["envoy-1"] && unseen.is_empty(),
                "{seen:?} {unseen:?}"
            );
            fails(stack).await?;
            load.stop().await.map(drop)
        })
        .await
}

#[tokio::test]
async fn failing_candidate_is_taken_back() -> Result<()> {
    failing_candidate(setup()).await
}

/// Waits until exactly these Envoys are seen, and none is unseen.
async fn all_seen(stack: &Stack, names: &[&str]) -> Result<()> {
    eventually(LONG, "every Envoy is seen", async || {
        let (seen, unseen) = nodes(stack).await?;
        ensure!(seen == names && unseen.is_empty(), "{seen:?} {unseen:?}");
        Ok(())
    })
    .await
}

/// Waits until an Envoy that was killed no longer counts.
async fn only_first_is_left(stack: &Stack) -> Result<()> {
    let begun = Instant::now();
    all_seen(stack, &["envoy-1"]).await?;
    let (held, limit) = (begun.elapsed(), benchmark_limit(Duration::from_secs(4)));
    println!("an Envoy counted for {held:.1?} after it was killed");
    ensure!(held < limit, "it was held for {held:?}");
    Ok(())
}

async fn unseen(stack: &Stack, name: &str) -> Result<()> {
    eventually(
        LONG,
        "the ramp is held, and the Envoy is named",
        async || {
            let (_, unseen) = nodes(stack).await?;
            ensure!(unseen.iter().any(|id| id.starts_with(name)), "{unseen:?}");
            let now = release(stack).await?;
            ensure!(held(&now, "unseen Envoys"), "{now:#}");
            Ok(())
        },
    )
    .await
}

/// Sends requests through another Envoy too.
fn load(envoy: &Envoy) -> Result<Load> {
    Load::start(envoy.address(), CONNECTIONS, PACE, users())
}

/// Envoys that come and go.
const TURN: Duration = Duration::from_secs(5);
/// Two ticks, the time in which a tick waits for counters, and the time between two looks at the status.
const HELD: Duration = Duration::from_millis(2600);

fn unix_millis() -> Result<u64> {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?;
    Ok(u64::try_from(now.as_millis())?)
}

/// The times of all steps of the ramp, in Unix milliseconds, and whether it has ended.
async fn steps(controller: &Controller) -> Result<(Vec<u64>, bool)> {
    let history = controller
        .json("/v1/history?service=shop&limit=1000")
        .await?;
    let entries = history.pointer("/entries").and_then(Value::as_array);
    let moved = entries.into_iter().flatten();
    let moved = moved.filter(|entry| text(entry, "/kind") == "transition");
    let steps = moved.filter_map(|entry| entry.get("at").and_then(Value::as_u64));
    let now = controller.json("/v1/services/shop").await?;
    let is_over = now.get("share") == Some(&json!(100)) && text(&now, "/phase") == "stable";
    Ok((steps.collect(), is_over))
}

mod long {
    use super::*;

    #[tokio::test]
    async fn envoys_that_come_and_go_leave_no_ramp_blind_and_hold_none() -> Result<()> {
        let dir = tempfile::tempdir()?;
        let path = dir.path().join("policy.yaml");
        let steps_to_all = policy().replace("steps: [50, 100]", "steps: [50, 60, 70, 80, 90, 100]");
        std::fs::write(&path, steps_to_all)?;
        let mut controller = Controller::start(controller::Settings {
            policy: path,
            dir: dir.path().to_owned(),
            program: None,
            envoy_admin: String::new(),
            arguments: Vec::new(),
            environment: Vec::new(),
            group: Group::Shared,
        })?;
        controller.healthy().await?;
        let socket = controller.local_socket();
        let seen = Simulation {
            clusters: ["demo_v1", "demo_v2"]
                .map(|name| (name.to_owned(), 100, 0))
                .to_vec(),
            flush: Some(Duration::from_secs(1)),
        };
        let blind = Simulation {
            flush: None,
            ..seen.clone()
        };
        let start = |name: &str, simulation| SimulatedEnvoy::start(&socket, name, simulation);
        let _steady = ["a", "b", "c", "d", "e"].map(|name| start(name, &seen));
        // When an Envoy served that nobody saw.
        let mut blind_times = Vec::new();
        for turn in 0.. {
            ensure!(
                turn < 20,
                "the ramp does not end: {:#}",
                controller.json("/v1/services").await?
            );
            let envoys = [start("seen", &seen), start("blind", &blind)];
            let come = unix_millis()?;
            sleep(TURN).await;
            let now = controller.json("/v1/services").await?;
            ensure!(now.get("unseen") == Some(&json!(["blind"])), "{now:#}");
            drop(envoys);
            let left = Instant::now();
            blind_times.push(come..unix_millis()?);
            loop {
                let now = controller.json("/v1/services").await?;
                if now.get("unseen") == Some(&json!([])) {
                    break;
                }
                ensure!(
                    left.elapsed() < benchmark_limit(HELD),
                    "still held: {now:#}"
                );
                sleep(Duration::from_millis(50)).await;
            }
            sleep(TURN.saturating_sub(left.elapsed())).await;
            if steps(&controller).await?.1 {
                break;
            }
        }
        let (steps, _) = steps(&controller).await?;
        // A step may be under way when an Envoy connects.
        let under_way = 200;
        let blind_step = steps.iter().find(|at| {
            let mut blind = blind_times.iter();
            blind.any(|time| (time.start + under_way..time.end).contains(at))
        });
        ensure!(
            blind_step.is_none(),
            "{blind_step:?} of {steps:?} in {blind_times:?}"
        );
        Ok(())
    }

    #[tokio::test]
    async fn failing_candidate_is_taken_back_over_xds() -> Result<()> {
        failing_candidate(setup().feed(Feed::Delta)).await
    }

    #[tokio::test]
    async fn restarts_and_departures_hold_nothing() -> Result<()> {
        setup()
            .run(async |stack| {
                hold(stack).await?;
                let first = loaded(stack).await?;
                let mut other = stack.another_envoy("envoy-2", &[]).await?;
                let second = load(&other)?;
                all_seen(stack, &["envoy-1", "envoy-2"]).await?;
                // Counters that fall are no requests, and no errors.
                second.stop().await?.check()?;
                other.restart()?;
                other.ready().await?;
                let second = load(&other)?;
                all_seen(stack, &["envoy-1", "envoy-2"]).await?;
                second.stop().await?.check()?;
                other.kill()?;
                only_first_is_left(stack).await?;
                let moved = transitions(stack).await?;
                ensure!(moved.is_empty(), "{moved:#?}");
                fails(stack).await?;
                first.stop().await.map(drop)
            })
            .await
    }

    #[tokio::test]
    async fn envoy_that_pushes_nothing_holds_the_ramp_until_it_has_left() -> Result<()> {
        setup()
            .run(async |stack| {
                let mut silent = stack.another_envoy("envoy-2", &[NO_PUSHES]).await?;
                let load = Load::start(stack.envoy.address(), CONNECTIONS, PACE, users())?;
                unseen(stack, "envoy-2").await?;
                eventually(LONG, "the evidence is clear", async || {
                    let now = release(stack).await?;
                    let quiet = now.pointer("/judgement/assessment/quiet");
                    ensure!(quiet == Some(&json!("clear")), "{now:#}");
                    Ok(())
                })
                .await?;
                let now = release(stack).await?;
                ensure!(now.pointer("/share") == Some(&json!(50)), "{now:#}");
                silent.kill()?;
                only_first_is_left(stack).await?;
                phase(stack, "stable").await?;
                load.stop().await?.check()
            })
            .await
    }
}
