//! `make soak`: five minutes of edits, commands, overrides and clients that come and go, under load. No request is
//! lost, and neither the controller nor Envoy grows.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use ombre_tests::load::Load;
use ombre_tests::release::{CONNECTIONS, PACE, command, phase, users};
use ombre_tests::stack::{Setup, Stack};
use serde_json::json;
use tokio::time::sleep;

use crate::operating::promises::shop;

const MIB: u64 = 1024 * 1024;
/// Between two rounds of changes.
const PAUSE: Duration = Duration::from_millis(100);

/// How long it takes: `OMBRE_SOAK_SECONDS`, else five minutes.
fn length() -> Duration {
    let asked = std::env::var("OMBRE_SOAK_SECONDS").ok();
    Duration::from_secs(asked.and_then(|asked| asked.parse().ok()).unwrap_or(300))
}

fn policy(round: u64) -> String {
    let weight = 10 + round % 7 * 10;
    let release = format!(
        "    rollout: {{ candidate: v2, weight: {weight}, steps: [50, 100], hold: 1h }}\n    degrade:\n      evidence: {{ interval: 250ms, judge: 500ms }}\n"
    );
    // A route without requests, to be disabled and enabled.
    let spare = "routes: [{ name: spare, path: /spare }, ";
    shop("v1", &release).replace("routes: [", spare)
}

/// One of everything that people and programs do all day.
async fn change(stack: &mut Stack, round: u64) -> Result<()> {
    stack.save_policy(&policy(round))?;
    command(stack, json!({ "set_weight": round % 90 + 1 })).await?;
    let disabled = round.is_multiple_of(2);
    let change = json!({ "disabled_routes": { "spare": disabled } });
    stack.override_shop(change).await?;
    for path in ["/v1/status", "/v1/history", "/metrics", "/v1/services"] {
        let (status, text) = stack.controller.text(path).await?;
        ensure!(status == 200, "{path}: {status} {text}");
    }
    Ok(())
}

/// The memory of a program in each third of the time.
#[derive(Debug, Default)]
struct Highest([u64; 3]);

impl Highest {
    fn add(&mut self, third: usize, bytes: u64) {
        if let Some(highest) = self.0.get_mut(third) {
            *highest = bytes.max(*highest);
        }
    }

    /// The first third is the warm-up: caches, pools and the database's pages fill.
    fn check(&self, name: &str) -> Result<()> {
        let [first, second, third] = self.0.map(|bytes| bytes / MIB);
        println!("{name}: {first}, {second}, {third} MiB");
        ensure!(third <= second + second / 10 + 4, "{name} grows: {self:?}");
        Ok(())
    }
}

#[tokio::test]
async fn memory_stays_bounded_and_no_request_is_lost() -> Result<()> {
    Setup::new(&policy(0))
        .run(async |stack| {
            phase(stack, "ramping").await?;
            let load = Load::start(stack.envoy.address(), CONNECTIONS, PACE, users())?;
            let (mut controller, mut envoy) = (Highest::default(), Highest::default());
            let (start, length) = (Instant::now(), length());
            let mut round = 0;
            while start.elapsed() < length {
                round += 1;
                change(stack, round).await?;
                let third = (start.elapsed().as_millis() * 3 / length.as_millis()).min(2);
                let third = usize::try_from(third)?;
                controller.add(third, stack.controller.process().memory()?);
                envoy.add(third, stack.envoy.process().memory()?);
                sleep(PAUSE).await;
            }
            println!("{round} rounds");
            let report = load.stop().await?;
            println!("{}", report.line());
            report.check()?;
            stack.in_force().await?;
            controller.check("controller")?;
            envoy.check("Envoy")
        })
        .await
}
