//! `ombre simulate`: runs the release loop over a recording and prints when releases would have moved, and why.

mod evidence;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use ombre_delivery::policies::compiled::Compiled;
use ombre_engine::recording::Line;
use ombre_engine::simulation::Simulation;
use ombre_language::policy::SlotTables;
use ombre_release::fleet::ReleaseSpec;

use super::output::OutputFormat;

/// `ombre simulate`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct SimulateArgs {
    /// A policy file. May be repeated; the files are combined into one policy.
    #[arg(long = "policy", value_name = "FILE", required = true)]
    pub policies: Vec<PathBuf>,
    /// The recording to replay, as written by `ombre record`: one JSON object per line, in time order.
    #[arg(long, value_name = "FILE")]
    pub recording: PathBuf,
}

/// Prints what would have happened.
pub(crate) fn run(args: &SimulateArgs, output: OutputFormat) -> anyhow::Result<()> {
    let compiled = Compiled::from_files(&args.policies, &SlotTables::default())?;
    let mut simulation = Simulation::new(&compiled.policy);
    let releases = compiled.policy.planned_releases();
    let recording = || lines(&args.recording, &releases);
    for line in recording()? {
        simulation.expect(&line?);
    }
    for line in recording()? {
        for event in simulation.take(line?) {
            output.print_next(&event, &event)?;
        }
    }
    Ok(())
}

/// The lines of a recording, read as they are needed.
fn lines(
    path: &Path,
    releases: &BTreeMap<String, ReleaseSpec>,
) -> anyhow::Result<impl Iterator<Item = anyhow::Result<Line>>> {
    let name = path.display().to_string();
    let file = File::open(path).and_then(ombre_language::text::decoding);
    let file = file.with_context(|| format!("`{name}` cannot be read"))?;
    let lines = (1..).zip(BufReader::new(file).lines());
    let lines = lines.filter(|(_, text)| !text.as_ref().is_ok_and(|text| text.trim().is_empty()));
    Ok(lines.map(move |(number, text): (u64, _)| {
        let line = text.map_err(anyhow::Error::from);
        let line = line.and_then(|text| match evidence::read(&text)? {
            (_, Some(service)) if !releases.contains_key(&service) => {
                bail!("`{service}` is not a service with a `rollout`")
            }
            (line, _) => Ok(line),
        });
        line.with_context(|| format!("`{name}`, line {number}"))
    }))
}
