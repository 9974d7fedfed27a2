//! Measures Envoy's resident memory by number of workers: without a filter, with a no-op filter and with
//! ombre. In wasm each worker has its own VM.

use anyhow::Result;
use serde_json::{Value, json};

use super::cases::{self, Case};
use super::load::Connections;
use super::setup::{Answers, Setup};
use crate::{memory, report};

const WORKERS: [usize; 3] = [1, 2, 4];
const COMPARED: [&str; 6] = [
    cases::NONE,
    cases::SDK,
    cases::DEMO,
    cases::LARGE,
    cases::MODULE,
    cases::MODULE_LARGE,
];
/// Enough for every worker to serve some: connections are spread over the workers.
const REQUESTS: usize = 4000;
/// Enough for the tables of outcomes to have been full.
const COUNTED: usize = 20_000;

/// Measures every filter with every number of workers.
pub(crate) fn measure() -> Result<()> {
    let mut text = "| resident memory of Envoy, MB |".to_owned();
    for workers in WORKERS {
        text.push_str(&format!(" {workers} workers |"));
    }
    text.push_str("\n| --- | --- | --- | --- |\n");
    let mut rows = Vec::new();
    for case in cases::all(&[]) {
        if !COMPARED.contains(&case.name.as_str()) {
            continue;
        }
        let name = case.name.clone();
        let cases = [case];
        let measured: Result<Vec<f64>> = WORKERS
            .map(|workers| one(&cases, workers))
            .into_iter()
            .collect();
        let measured = measured?;
        text.push_str(&format!("| {name} |"));
        for megabytes in &measured {
            text.push_str(&format!(" {megabytes:.1} |"));
        }
        text.push('\n');
        rows.push(json!({ "filter": name, "workers": WORKERS, "megabytes": measured }));
    }
    text.push_str(&format!(
        "\n| resident memory of Envoy, MB | after {COUNTED} requests | after ten times as many |\n| --- | --- | --- |\n"
    ));
    let counted = |case: &Case| [cases::COUNTED, cases::MODULE_COUNTED].contains(&&*case.name);
    for case in cases::all(&[]).into_iter().filter(counted) {
        let name = case.name.clone();
        let [few, many] = growth(&[case])?;
        text.push_str(&format!("| {name} | {few:.1} | {many:.1} |\n"));
        rows.push(json!({ "filter": name, "requests": [COUNTED, 10 * COUNTED], "megabytes": [few, many] }));
    }
    print!("{text}");
    report::write("memory", &text, &Value::Array(rows))
}

/// The megabytes after some counted requests, and after ten times as many.
fn growth(cases: &[Case]) -> Result<[f64; 2]> {
    let setup = Setup::start(cases, Answers::Upstream, 1)?;
    let after = |requests| -> Result<f64> {
        for address in setup.listeners() {
            Connections::open(address, setup.answers().status())?.burst(requests)?;
        }
        Ok(memory::of(setup.envoy())? / 1e6)
    };
    Ok([after(COUNTED)?, after(9 * COUNTED)?])
}

fn one(cases: &[Case], workers: usize) -> Result<f64> {
    let setup = Setup::start(cases, Answers::Envoy, workers)?;
    for address in setup.listeners() {
        // The kernel assigns connections to workers. Opening new ones several times reaches every worker.
        for _ in 0..workers * 4 {
            Connections::open(address, setup.answers().status())?
                .burst(REQUESTS / (workers * 4))?;
        }
    }
    Ok(memory::of(setup.envoy())? / 1e6)
}
