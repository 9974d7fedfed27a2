//! The program behind `bench/run incidents`, `compare` and `scoreboard`.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::{Parser, ValueEnum};
use ombre_simulator::comparison::Comparison;
use ombre_simulator::outcome::Outcome;
use ombre_simulator::scenario::{Scenario, Setup};
use ombre_simulator::scoreboard;
use ombre_simulator::sweep::{parse_seeds, sweep};

#[derive(Parser)]
enum Command {
    /// Check the guarantees in drawn incidents. A single seed prints its timeline.
    Incidents {
        #[arg(value_name = "FROM..TO", value_parser = parse_seeds, default_value = "8..100")]
        seeds: Range<u64>,
    },
    /// Print what clients lose in each kind of world.
    Scoreboard {
        #[arg(value_name = "FROM..TO", value_parser = parse_seeds, default_value = "0..20")]
        seeds: Range<u64>,
        /// Only the rows whose names contain this.
        #[arg(default_value = "")]
        row: String,
        #[arg(value_enum, default_value_t = Policy::Init)]
        policy: Policy,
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

/// How the policy differs from the one that `ombre init --canary` writes.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Policy {
    Init,
    /// A cap of 10%.
    Cap,
    NoDeadline,
    Statistics,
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
        Command::Scoreboard { seeds, row, policy } => {
            let setup = Scenario {
                setup: match policy {
                    Policy::Init | Policy::Cap => Setup::Init,
                    Policy::NoDeadline => Setup::NoDeadline,
                    Policy::Statistics => Setup::Statistics,
                },
                cap: (policy == Policy::Cap).then_some(10),
                ..Scenario::default()
            };
            ensure!(
                scoreboard::print(&seeds, &row, &setup),
                "no row has `{row}` in its name: omit it to see all rows"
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
