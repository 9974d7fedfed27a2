//! The program behind `bench/run incidents` and `bench/run compare`.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::Parser;
use ombre_simulator::comparison::Comparison;
use ombre_simulator::outcome::Outcome;
use ombre_simulator::sweep::{parse_seeds, sweep};

#[derive(Parser)]
enum Command {
    /// Check the guarantees in drawn incidents. A single seed prints its timeline.
    Incidents {
        #[arg(value_name = "FROM..TO", value_parser = parse_seeds, default_value = "8..100")]
        seeds: Range<u64>,
    },
    /// Write the outcome of each drawn incident to a file.
    Record {
        #[arg(value_name = "FROM..TO", value_parser = parse_seeds)]
        seeds: Range<u64>,
        file: PathBuf,
    },
    /// Fail if the outcomes in the second file are worse than those in the first.
    Compare {
        before: PathBuf,
        after: PathBuf,
        /// Also fail if a fingerprint differs.
        #[arg(long)]
        identical: bool,
    },
}

fn main() -> Result<()> {
    match Command::parse() {
        Command::Incidents { seeds } => {
            let sweep = sweep(seeds);
            ensure!(
                sweep.passes(),
                "these seeds break a guarantee: {:?}",
                sweep.failed()
            );
        }
        Command::Record { seeds, file } => {
            let text = serde_json::to_string(&sweep(seeds).outcomes)?;
            fs::write(&file, text).with_context(|| format!("cannot write `{}`", file.display()))?;
        }
        Command::Compare {
            before,
            after,
            identical,
        } => {
            let comparison = Comparison::new(&read(&before)?, &read(&after)?)?;
            println!("{comparison}");
            let regressions = comparison.regressions();
            ensure!(
                regressions.is_empty(),
                "more {}",
                regressions.join(", and more ")
            );
            ensure!(
                !identical || comparison.changed.is_empty(),
                "decisions have changed"
            );
        }
    }
    Ok(())
}

fn read(file: &Path) -> Result<Vec<Outcome>> {
    let context = || format!("cannot read `{}`", file.display());
    serde_json::from_slice(&fs::read(file).with_context(context)?).with_context(context)
}
