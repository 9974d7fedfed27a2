//! Plays many drawn incidents on all cores, and sums up what they show.

use std::collections::BTreeMap;
use std::ops::Range;
use std::thread;

use anyhow::{Context, ensure};
use parking_lot::Mutex;

use super::guarantees::{self, Guarantee, Verdict};
use super::outcome::Outcome;
use super::scenario::Scenario;
use super::trace::Trace;
use super::{generator, world};

pub struct Sweep {
    /// In the order of their seeds.
    pub outcomes: Vec<Outcome>,
    /// The guarantees whose situation arose in no seed.
    pub untested: Vec<Guarantee>,
    summary: BTreeMap<String, u64>,
}

impl Sweep {
    /// The seeds with a violation.
    pub fn failed(&self) -> Vec<u64> {
        let failed = self.outcomes.iter().filter(|it| !it.broken.is_empty());
        failed.map(|it| it.seed).collect()
    }

    /// Whether those are fewer than 1 %. `docs/reference/limits.md` names the incidents in which a guarantee cannot be kept.
    pub fn passes(&self) -> bool {
        self.failed().len() * 100 < self.outcomes.len()
    }
}

/// Reads `FROM..TO`.
pub fn parse_seeds(text: &str) -> anyhow::Result<Range<u64>> {
    let (from, to) = text
        .split_once("..")
        .context("write the seeds as FROM..TO")?;
    let seeds = from.parse()?..to.parse()?;
    ensure!(
        !seeds.is_empty(),
        "there is no seed: raise TO, which is excluded"
    );
    Ok(seeds)
}

/// Plays these seeds, and prints each violation and a summary.
pub fn sweep(seeds: impl Iterator<Item = u64> + Clone + Send) -> Sweep {
    let is_single = seeds.clone().count() == 1;
    let sweep = Mutex::new(Sweep {
        outcomes: Vec::new(),
        untested: Guarantee::ALL.into(),
        summary: BTreeMap::new(),
    });
    for_each(seeds, |seed| play(seed, is_single, &sweep));
    let mut sweep = sweep.into_inner();
    sweep.outcomes.sort_by_key(|it| it.seed);
    for (line, seeds) in &sweep.summary {
        println!("{seeds:>6} {line}");
    }
    sweep
}

/// The seeds that meet a condition, which is tested on all cores.
pub fn select(
    seeds: impl Iterator<Item = u64> + Send,
    condition: impl Fn(u64) -> bool + Sync,
) -> Vec<u64> {
    let selected = Mutex::new(Vec::new());
    for_each(seeds, |seed| {
        if condition(seed) {
            selected.lock().push(seed);
        }
    });
    selected.into_inner()
}

/// Works on all cores.
pub fn for_each(seeds: impl Iterator<Item = u64> + Send, work: impl Fn(u64) + Sync) {
    let seeds = Mutex::new(seeds);
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().unwrap().get() {
            scope.spawn(|| std::iter::from_fn(|| seeds.lock().next()).for_each(&work));
        }
    });
}

fn play(seed: u64, is_shown: bool, sweep: &Mutex<Sweep>) {
    let scenario = generator::draw(seed);
    let trace = world::play(&scenario);
    let comparison = compare_with_no_failover(&scenario, &trace);
    let verdicts = guarantees::check(&scenario, &trace);
    let outcome = Outcome::new(&scenario, &trace, &verdicts);
    let mut sweep = sweep.lock();
    let mut lines =
        Vec::from_iter(comparison.map(|it| format!("with `degrade_to`, clients lose {it}")));
    for (guarantee, verdict) in verdicts {
        if let Verdict::Broken(how) = &verdict {
            println!("seed {seed} breaks {guarantee:?}: {how}");
        }
        if verdict != Verdict::Untested {
            sweep.untested.retain(|it| *it != guarantee);
        }
        lines.push(format!("{guarantee:?}: {}", verdict.name()));
    }
    let wrong = outcome.jobs.iter().filter(|it| it.is_wrong);
    lines.extend(wrong.map(|_| "wrong verdicts".to_owned()));
    for line in lines {
        *sweep.summary.entry(line).or_default() += 1;
    }
    if is_shown || !outcome.broken.is_empty() {
        println!("{scenario}{trace}");
    }
    sweep.outcomes.push(outcome);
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
