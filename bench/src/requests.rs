//! Measures the CPU time that Envoy takes per request, for each filter. One Envoy has a listener per case.
//! The cases get short bursts in turn (A B C A B C ...), so that other load on the machine affects all of
//! them alike. This program sends the requests, and its time is not counted. Where the code and memory of
//! a case are placed is decided when Envoy starts, and changes the cost by some percent. So Envoy is
//! started several times.

mod agreement;
pub(crate) mod cases;
mod contexts;
pub(crate) mod delivery;
mod load;
pub(crate) mod memory;
mod mix;
pub(crate) mod node;
pub(crate) mod policies;
pub(crate) mod processor;
mod routes;
mod setup;
mod targets;
mod upstream;

use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::{Value, json};

use crate::statistics::{Estimate, median};
use crate::{cpu, machine, plot, report};
use cases::{Build, Case, Kind, Policy};
use load::Connections;
use setup::{Answers, Setup};
use targets::{Cost, TARGETS, Target};

/// Requests of one burst.
const BURST: usize = 1000;
/// Requests of a case before the first burst, so that all code is compiled and all memory is allocated.
const WARM_UP: usize = 2400;

/// The cases of the overview, each with a name that needs no explanation.
const OVERVIEW: [(&str, &str); 5] = [
    (targets::MODULE_IDLE, "ombre module, between releases"),
    (targets::MODULE_RELEASING, "ombre module, during a release"),
    (targets::IDLE, "ombre wasm, between releases"),
    (targets::RELEASING, "ombre wasm, during a release"),
    (cases::LUA_COUNTED, "a Lua script"),
];

/// How much time may be spent.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Effort {
    Quick,
    Full,
}

/// The cases of a run.
#[derive(clap::Args, Default)]
pub(crate) struct Selection {
    /// Only cases whose names contain this text.
    #[arg(long)]
    only: Vec<String>,
    /// Only the cases that have a target, and only with an upstream. Other builds run with the cluster specifier.
    #[arg(long)]
    targets: bool,
}

/// The cost of one case, in microseconds per request.
struct Measured<'a> {
    case: &'a Case,
    /// CPU time of Envoy: for each start, one value per round.
    starts: Vec<Vec<f64>>,
    /// CPU time of the external processor, if the case has one.
    processor: Vec<f64>,
}

impl<'a> Measured<'a> {
    const fn nothing(case: &'a Case) -> Self {
        Self {
            case,
            starts: Vec::new(),
            processor: Vec::new(),
        }
    }

    fn rounds(&self) -> Vec<f64> {
        self.starts.concat()
    }
}

impl Selection {
    /// The same as `--targets`.
    pub(crate) const TARGETS: Self = Self {
        only: Vec::new(),
        targets: true,
    };
}

impl Effort {
    /// The count for this effort.
    pub(crate) fn of(self, full: usize, quick: usize) -> usize {
        match self {
            Self::Full => full,
            Self::Quick => quick,
        }
    }
}

/// Measures the selected cases.
pub(crate) fn run(effort: Effort, builds: &[Build], selection: &Selection) -> Result<()> {
    let Selection { only, targets } = selection;
    let (mut cases, setups, rounds) = if *targets {
        (
            targets::cases(builds),
            &[Answers::Upstream][..],
            effort.of(6, 10),
        )
    } else {
        let mut cases = cases::all(builds);
        let is_shared =
            |case: &Case| [cases::NONE, cases::LUA_COUNTED].contains(&case.name.as_str());
        cases.extend(
            targets::cases(&[])
                .into_iter()
                .filter(|case| !is_shared(case)),
        );
        // Without an upstream, small differences between builds stand out.
        let setups = if builds.is_empty() && only.is_empty() {
            &[Answers::Upstream][..]
        } else {
            &[Answers::Envoy, Answers::Upstream]
        };
        (cases, setups, 12)
    };
    cases.retain(|case| only.is_empty() || only.iter().any(|part| case.name.contains(part)));
    let (mut text, mut all) = (String::new(), serde_json::Map::new());
    for &answers in setups {
        let load_before = machine::load();
        let mut measured: Vec<Measured<'_>> = cases.iter().map(Measured::nothing).collect();
        for start in 0..effort.of(10, 2) {
            let setup = Setup::start(&cases, answers, 1)?;
            if start == 0 && answers == Answers::Upstream {
                text.push_str(&agreement::check(&setup, &cases)?);
            }
            bursts(&setup, &mut measured, rounds)?;
        }
        let load_after = machine::load();
        let mut table = table(&measured, answers, &load_before, &load_after);
        if answers == Answers::Upstream {
            table.push_str(
                "| CPU time | compared | µs | ratio | target |\n| --- | --- | --- | --- | --- |\n",
            );
            table.extend(
                TARGETS
                    .iter()
                    .filter_map(|target| figure(&measured, target)),
            );
        }
        println!("{table}");
        text.push_str(&table);
        all.insert(
            answers.key().to_owned(),
            json_of(&measured, &load_before, &load_after),
        );
        let bars: Vec<_> = measured
            .iter()
            .map(|row| (row.case.name.as_str(), Estimate::of(&row.rounds())))
            .collect();
        let title = format!("CPU time of Envoy per request, {}", answers.title());
        report::file(
            &format!("requests-{}.svg", answers.key()),
            &plot::bars(&title, "µs", &bars),
        )?;
        if answers == Answers::Upstream && only.is_empty() {
            report::file("overview.svg", &overview(&measured))?;
        }
    }
    report::write("requests", &text, &Value::Object(all))
}

/// The chart in `docs/reference/performance.md`.
fn overview(measured: &[Measured<'_>]) -> String {
    let bar = |(name, label)| Some((label, added(measured, name)?));
    let bars: Vec<_> = OVERVIEW.into_iter().filter_map(bar).collect();
    let plain = find(measured, cases::NONE).map_or(0.0, |row| median(row.rounds()));
    let title = format!("CPU time that choosing a version adds to a request of {plain:.0} µs");
    plot::bars(&title, "µs, shorter is better", &bars)
}

/// What a case costs more than no filter.
fn added(measured: &[Measured<'_>], name: &str) -> Option<Estimate> {
    let (case, none) = (find(measured, name)?, find(measured, cases::NONE)?);
    Some(paired(case, none, |of, to| of - to).0)
}

/// The row of a target, if its cases were measured.
fn figure(measured: &[Measured<'_>], target: &Target) -> Option<String> {
    let Target { cost, of, to, most } = *target;
    let rows = [find(measured, of)?, find(measured, to)?];
    let (cost, costs, ratio) = match cost {
        Cost::Total => {
            let (ratio, _) = paired(rows[0], rows[1], |of, to| of / to);
            (
                "total",
                rows.map(|row| Estimate::of(&row.rounds())),
                ratio.median,
            )
        }
        Cost::Added => {
            let costs = [added(measured, of)?, added(measured, to)?];
            ("added", costs, costs[0].median / costs[1].median)
        }
    };
    let costs = costs.map(bracketed).join(" / ");
    let result = if (0.0..=most).contains(&ratio) {
        "met"
    } else {
        "missed"
    };
    Some(format!(
        "| {cost} | {of} / {to} | {costs} | {ratio:.2} | at most {most}: {result} |\n"
    ))
}

fn bursts(setup: &Setup, measured: &mut [Measured<'_>], rounds: usize) -> Result<()> {
    let mut connections = Vec::new();
    for (row, address) in measured.iter_mut().zip(setup.listeners()) {
        let mut opened = Connections::open(address, setup.answers().status())?;
        if row.case.policy() == Some(Policy::InnerHop) && setup.answers() == Answers::Upstream {
            opened.requests = contexts::mix_for(address)?;
        }
        let warmed = opened.burst(WARM_UP);
        warmed.with_context(|| format!("case `{}`", row.case.name))?;
        connections.push(opened);
        row.starts.push(Vec::new());
    }
    for _ in 0..rounds {
        for (row, connections) in measured.iter_mut().zip(&mut connections) {
            // The first requests after a switch between cases find cold caches. That cost is not the
            // case's own.
            connections.burst(BURST / 10)?;
            let processor = setup.processor_id(row.case);
            let before = (cpu::of(setup.envoy())?, processor.map(cpu::of).transpose()?);
            connections.burst(BURST)?;
            let after = (cpu::of(setup.envoy())?, processor.map(cpu::of).transpose()?);
            let each = |before: Duration, after: Duration| {
                after.saturating_sub(before).as_secs_f64() * 1e6 / BURST as f64
            };
            if let Some(rounds) = row.starts.last_mut() {
                rounds.push(each(before.0, after.0));
            }
            let processor = before.1.zip(after.1);
            row.processor
                .extend(processor.map(|(before, after)| each(before, after)));
        }
    }
    Ok(())
}

/// Compares two cases round by round. Also returns the lowest and the highest median of one start.
fn paired(
    of: &Measured<'_>,
    to: &Measured<'_>,
    compare: impl Fn(f64, f64) -> f64,
) -> (Estimate, [f64; 2]) {
    let pairs = of.starts.iter().zip(&to.starts);
    let starts: Vec<Vec<f64>> = pairs
        .map(|(of, to)| {
            of.iter()
                .zip(to)
                .map(|(of, to)| compare(*of, *to))
                .collect()
        })
        .collect();
    let mut medians: Vec<f64> = starts.iter().cloned().map(median).collect();
    medians.sort_unstable_by(f64::total_cmp);
    let ends = [medians.first(), medians.last()].map(|end| end.copied().unwrap_or_default());
    (Estimate::of(&starts.concat()), ends)
}

/// The comparisons that are printed: the fixed ones, and this build with others.
fn compared<'m>(measured: &'m [Measured<'_>]) -> Vec<(&'m str, &'m str)> {
    let all = measured.iter().map(|row| row.case);
    let builds = all.filter(|case| case.name.starts_with(cases::BUILD));
    let builds = builds.map(|build| {
        let is_module = matches!(build.kind, Kind::Module { .. });
        let own = match (build.policy(), is_module) {
            (Some(Policy::Idle), true) => targets::MODULE_IDLE,
            (Some(Policy::Idle), false) => targets::IDLE,
            (Some(Policy::Releasing), true) => targets::MODULE_RELEASING,
            (Some(Policy::Releasing), false) => targets::RELEASING,
            (_, true) => cases::MODULE,
            (_, false) => cases::DEMO,
        };
        (own, build.name.as_str())
    });
    cases::COMPARED.into_iter().chain(builds).collect()
}

fn find<'m, 'a>(measured: &'m [Measured<'a>], name: &str) -> Option<&'m Measured<'a>> {
    measured.iter().find(|row| row.case.name == name)
}

fn table(measured: &[Measured<'_>], answers: Answers, before: &str, after: &str) -> String {
    let starts = measured.first().map_or(0, |row| row.starts.len());
    let rounds = measured.first().map_or(0, |row| row.rounds().len());
    let mut text = format!(
        "### {}\n\n{starts} starts of Envoy, together {rounds} bursts of {BURST} requests per case, interleaved; load of the machine {before} before, {after} after. \
         Medians, in brackets their 95 % intervals.\n\n\
         | filter | µs per request | more than no filter, µs |\n| --- | --- | --- |\n",
        answers.title()
    );
    for row in measured {
        let cost = bracketed(Estimate::of(&row.rounds()));
        let more = added(measured, &row.case.name).map(bracketed);
        text.push_str(&format!(
            "| {} | {cost} | {} |\n",
            row.case.name,
            more.unwrap_or_default()
        ));
    }
    for row in measured.iter().filter(|row| !row.processor.is_empty()) {
        text.push_str(&format!(
            "\n`{}`: the external processor took another {} µs per request, in its own process.\n",
            row.case.name,
            bracketed(Estimate::of(&row.processor))
        ));
    }
    text.push_str(
        "\n| compared, round by round | ratio | the same in each start | difference, µs | ratio of what they add |\n| --- | --- | --- | --- | --- |\n",
    );
    for (of, to) in compared(measured) {
        if let (Some(of_row), Some(to_row)) = (find(measured, of), find(measured, to)) {
            let (ratio, [lowest, highest]) = paired(of_row, to_row, |of, to| of / to);
            let both = added(measured, of).zip(added(measured, to).filter(|it| it.median > 0.0));
            let of_added = both.map(|(of, to)| format!("{:.2}", of.median / to.median));
            let (difference, _) = paired(of_row, to_row, |of, to| of - to);
            text.push_str(&format!(
                "| {of} / {to} | {:.3} [{:.3}, {:.3}] | {lowest:.3} to {highest:.3} | {} | {} |\n",
                ratio.median,
                ratio.low,
                ratio.high,
                bracketed(difference),
                of_added.unwrap_or_default()
            ));
        }
    }
    text.push('\n');
    text
}

fn bracketed(estimate: Estimate) -> String {
    let Estimate { median, low, high } = estimate;
    format!("{median:.1} [{low:.1}, {high:.1}]")
}

fn json_of(measured: &[Measured<'_>], before: &str, after: &str) -> Value {
    let cases: Vec<Value> = measured
        .iter()
        .map(|row| {
            let processor = (!row.processor.is_empty()).then(|| Estimate::of(&row.processor));
            json!({ "name": row.case.name, "cost_us": Estimate::of(&row.rounds()), "asked_us": processor, "rounds_us": row.starts })
        })
        .collect();
    let compared: Vec<Value> = compared(measured)
        .into_iter()
        .filter_map(|(of, to)| {
            let (of_row, to_row) = (find(measured, of)?, find(measured, to)?);
            Some(json!({
                "of": of,
                "to": to,
                "ratio": paired(of_row, to_row, |of, to| of / to).0,
                "difference_us": paired(of_row, to_row, |of, to| of - to).0,
            }))
        })
        .collect();
    json!({ "load_before": before, "load_after": after, "burst": BURST, "cases": cases, "compared": compared })
}
