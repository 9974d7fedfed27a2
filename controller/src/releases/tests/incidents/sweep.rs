//! Plays many drawn incidents on all cores, and sums up what they show.

use std::collections::BTreeMap;
use std::thread;

use parking_lot::Mutex;
use serde_json::json;

use super::guarantees::{self, Guarantee, Verdict};
use super::outcome::Outcome;
use super::scenario::Scenario;
use super::trace::Trace;
use super::{generator, world};

pub(super) struct Sweep {
    /// The seeds with a violation.
    pub(super) failed: Vec<u64>,
    /// The guarantees whose situation arose in no seed.
    pub(super) untested: Vec<Guarantee>,
    summary: BTreeMap<String, u64>,
}

/// Plays these seeds, and prints each violation and a summary.
pub(super) fn sweep(seeds: impl Iterator<Item = u64> + Clone + Send) -> Sweep {
    let is_single = seeds.clone().count() == 1;
    let sweep = Mutex::new(Sweep {
        failed: Vec::new(),
        untested: Guarantee::ALL.into(),
        summary: BTreeMap::new(),
    });
    let failed = select(seeds, |seed| play(seed, is_single, &sweep));
    let sweep = Sweep {
        failed,
        ..sweep.into_inner()
    };
    for (line, seeds) in &sweep.summary {
        println!("{seeds:>6} {line}");
    }
    sweep
}

/// The seeds that meet a condition, which is tested on all cores.
pub(super) fn select(
    seeds: impl Iterator<Item = u64> + Send,
    condition: impl Fn(u64) -> bool + Sync,
) -> Vec<u64> {
    let (seeds, selected) = (Mutex::new(seeds), Mutex::new(Vec::new()));
    let next_seed = || seeds.lock().next();
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().unwrap().get() {
            scope.spawn(|| {
                while let Some(seed) = next_seed() {
                    if condition(seed) {
                        selected.lock().push(seed);
                    }
                }
            });
        }
    });
    selected.into_inner()
}

/// Returns whether the seed breaks a guarantee.
fn play(seed: u64, is_shown: bool, sweep: &Mutex<Sweep>) -> bool {
    let scenario = generator::draw(seed);
    let trace = world::play(&scenario);
    let comparison = compare_with_no_failover(&scenario, &trace);
    let mut sweep = sweep.lock();
    let mut has_failed = false;
    let verdicts = guarantees::check(&scenario, &trace);
    println!("{}", json!(Outcome::new(&scenario, &trace, &verdicts)));
    for (guarantee, verdict) in verdicts {
        if let Verdict::Broken(how) = &verdict {
            println!("seed {seed} breaks {guarantee:?}: {how}");
            has_failed = true;
        }
        if verdict != Verdict::Untested {
            sweep.untested.retain(|it| *it != guarantee);
        }
        *sweep
            .summary
            .entry(format!("{guarantee:?}: {}", verdict.name()))
            .or_default() += 1;
    }
    if let Some(comparison) = comparison {
        *sweep
            .summary
            .entry(format!("with `degrade_to`, clients lose {comparison}"))
            .or_default() += 1;
    }
    if has_failed || is_shown {
        println!("{scenario}{trace}");
    }
    has_failed
}

/// What all clients lose in an incident with a failover, beside the same one without `degrade_to`.
fn compare_with_no_failover(scenario: &Scenario, trace: &Trace) -> Option<&'static str> {
    let shop = &trace.services[0];
    shop.exchanges(..).find(|it| it.is_moved())?;
    let duration = shop.seconds.len() as u64;
    let [with, without] = [&trace.services, world::without_failover(scenario, trace)].map(|all| {
        let services = scenario.services.iter().zip(all);
        let of_shop = services.filter(|(it, _)| it.name.starts_with("shop"));
        let exchanges = of_shop.flat_map(|(_, it)| it.exchanges(..duration));
        exchanges.filter(|it| it.is_lost()).count()
    });
    if with <= without {
        return Some("no more");
    }
    println!(
        "seed {} loses {with} requests, and {without} without `degrade_to`\n{scenario}",
        scenario.seed
    );
    Some("more")
}
