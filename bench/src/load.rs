//! Measures how long the built program takes to load and compile a large policy.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use ombre_tests::binaries;

use crate::table::Table;
use crate::{plans, report};

const ROUTES: usize = 100_000;

/// The two programs take turns, so that noise affects both alike.
pub(crate) fn measure(rounds: usize, against: Option<&Path>) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let policy = dir.path().join("policy.yaml");
    fs::write(&policy, plans::policy(ROUTES))?;

    let program = binaries::ombre()?;
    let (mut own, mut other) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        own.push(validate(&program, &policy)?);
        if let Some(against) = against {
            other.push(validate(against, &policy)?);
        }
    }

    let mut table = Table::default();
    if against.is_some() {
        table.add_ratio("this program / the other", &own, &other);
        table.add(format!("{ROUTES} routes, the other program"), other);
    }
    table.add(format!("{ROUTES} routes"), own);
    print!("{table}");
    report::write("load", &table.markdown(), &table.json())
}

fn validate(program: &Path, policy: &Path) -> Result<Duration> {
    let start = Instant::now();
    let output = Command::new(program)
        .arg("validate")
        .arg(policy)
        .output()
        .with_context(|| format!("cannot run `{}`", program.display()))?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(start.elapsed())
}
