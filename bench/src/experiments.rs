//! What experiments cost the controller: the time until an event counts, the time and memory of results and of
//! imports, and whether
//! events delay a fail-back.

mod events;
mod import;
mod units;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use ombre_tests::poll::{SOON, eventually};
use ombre_tests::stack::{Setup, Stack};
use serde_json::{Value, json};

use crate::requests::Effort;
use crate::table::Table;
use crate::{failback, memory, report};
use events::EventLoad;

const RESULTS: &str = "/v1/services/shop/experiments/button";
const EXPERIMENT: &str = "    experiment:
      experiment: button
      groups: [{ name: control, weight: 50 }, { name: green, weight: 50 }]
      goals:
        - { name: purchase, route: pages, status: 201 }
        - { name: orders, event: order, value: count }
        - { name: revenue, event: order, value: sum }
";
/// Units of the experiment, beside the users who post events.
const SIZES: [u64; 2] = [100_000, 1_000_000];

/// Runs all measurements.
pub(crate) async fn measure(effort: Effort, import: Option<u64>) -> Result<()> {
    let (mut table, mut peaks, mut times) = (Table::default(), Vec::new(), Vec::new());
    let setup = Setup::new(&format!("{}{EXPERIMENT}", failback::POLICY)).admin(String::new());
    for size in SIZES {
        let measured = async |stack: &mut Stack| {
            units::store(stack, size).await?;
            // A new process, whose peak is that of the results.
            stack.controller.restart()?;
            eventually(SOON, "it answers", async || {
                stack.controller.json(RESULTS).await
            })
            .await?;
            let took = results(stack, size, effort.of(20, 5)).await?;
            peaks.push(memory::peak(stack.controller.process().id())? / 1e6);
            table.add(format!("results, {size} units"), took.clone());
            times.push(took);
            let (stored, counted) =
                events::follow(stack, Duration::from_secs(effort.of(30, 10) as u64)).await?;
            table.add(format!("event stored, {size} units"), stored);
            table.add(format!("event counted, {size} units"), counted);
            Ok(())
        };
        setup.clone().run(measured).await?;
    }
    if let [small, large] = &*times {
        table.add_ratio("results, a million units / 100,000", large, small);
    }
    let [idle, loaded] = setup
        .clone()
        .run(async |stack| fail_backs(stack, effort.of(8, 4) as u64).await)
        .await?;
    table.add_ratio("fail-back, 5,000 events/s / none", &loaded, &idle);
    table.add("fail-back, no events".to_owned(), idle);
    table.add("fail-back, 5,000 events/s".to_owned(), loaded);
    let mut memory = format!("- peak memory of the controller with results, MB: {peaks:.0?}\n");
    let users = import.unwrap_or(effort.of(100_000, 20_000) as u64);
    let mut imports = Vec::new();
    for events in [users, 10 * users] {
        let (took, peaks) = setup
            .clone()
            .run(async |stack| import::measure(stack, users, events).await)
            .await?;
        memory += &format!(
            "- peak memory of the command and the controller with {events} imported events, MB: {peaks:.0?}\n"
        );
        table.add(format!("import, {events} events"), vec![took]);
        imports.push(took);
    }
    let (small, large) = imports.split_at(1);
    table.add_ratio("import, ten times the events", large, small);
    print!("{table}{memory}");
    report::write(
        "experiments",
        &(table.markdown() + &memory),
        &json!({ "times": table.json(), "peak_mb": peaks }),
    )
}

async fn results(stack: &Stack, units: u64, rounds: usize) -> Result<Vec<Duration>> {
    let mut took = Vec::new();
    for _ in 0..rounds {
        let begun = Instant::now();
        let results = stack.controller.json(RESULTS).await?;
        took.push(begun.elapsed());
        ensure!(sum(&results, 0, "units")? == units as f64, "{results}");
    }
    Ok(took)
}

/// A field of a goal, over both groups.
fn sum(results: &Value, goal: usize, field: &str) -> Result<f64> {
    let value = |group| {
        results
            .pointer(&format!("/goals/{goal}/groups/{group}/{field}"))?
            .as_f64()
    };
    (0..2).map(value).sum::<Option<f64>>().context("no results")
}

/// The times from a fault to the candidate's last request, in pairs without and with events.
async fn fail_backs(stack: &mut Stack, rounds: u64) -> Result<[Vec<Duration>; 2]> {
    units::store(stack, 100_000).await?;
    let traffic = failback::traffic(stack)?;
    let (mut idle, mut loaded) = (Vec::new(), Vec::new());
    for round in 0..rounds {
        idle.push(failback::fail_back(stack, round).await?.total());
        let load = EventLoad::start(stack, round)?;
        loaded.push(failback::fail_back(stack, round).await?.total());
        load.stop().await?;
    }
    traffic.stop().await?;
    Ok([idle, loaded])
}
