//! Releases good and broken builds of real applications, and reports each verdict, its time and what clients lost.

mod rows;
mod summary;

use std::num::NonZeroUsize;

use anyhow::{Result, ensure};
use clap::Parser;
use futures_util::{StreamExt, stream};
use ombre_tests::applications::{Losses, Shipment, Site, SiteSettings};
use ombre_tests::binaries;
use tokio::sync::Semaphore;

use crate::report;
use crate::requests::Effort;
use rows::Row;
use summary::Summary;

/// A site needs seconds of CPU to start. Many at once would slow down the running releases.
static STARTING: Semaphore = Semaphore::const_new(2);

#[derive(Parser)]
pub(crate) struct Options {
    /// Run only the rows whose names contain one of these, such as `django` or `/quiet`.
    names: Vec<String>,
    /// The policy's `rollout.within`, unless a row has its own. `none` omits the key, and those rows.
    #[arg(long, value_name = "DURATION", default_value = "5m")]
    within: String,
    /// How long to wait for each release.
    #[arg(long, value_name = "DURATION", default_value = "12m")]
    timeout: String,
    /// The number of releases that run at once. More overload two cores, which slows good builds down.
    #[arg(long, default_value = "9")]
    jobs: NonZeroUsize,
    /// Run each row this many times. By default only the rows of `plain` are repeated.
    #[arg(long)]
    runs: Option<NonZeroUsize>,
}

pub(crate) async fn measure(effort: Effort, options: &Options) -> Result<()> {
    let rows = options.rows()?;
    // The first call installs the applications, which must not count against a deadline.
    binaries::applications()?;
    let runs = rows.iter().flat_map(|row| {
        let count = options
            .runs
            .map_or(effort.of(row.runs, 1), NonZeroUsize::get);
        std::iter::repeat_n(row, count)
    });
    let mut results = stream::iter(runs)
        .map(async |row| (row, measure_row(row, options).await))
        .buffer_unordered(options.jobs.get());
    let mut summary = Summary::default();
    let mut failed = Vec::new();
    while let Some((row, result)) = results.next().await {
        match result {
            Ok((shipment, restart)) => {
                println!("{}: {shipment}", row.name);
                summary.add(row, shipment, restart);
            }
            Err(error) => {
                eprintln!("{}: {error:#}", row.name);
                failed.push(row.name.as_str());
            }
        }
    }
    let markdown = format!(
        "within: {}, timeout: {}\n\n{summary}",
        options.within, options.timeout
    );
    println!("\n{markdown}");
    report::write("releases", &markdown, &serde_json::to_value(summary)?)?;
    ensure!(failed.is_empty(), "no verdict: {}", failed.join(", "));
    Ok(())
}

/// The release, and for a good build what clients lose in a plain restart instead.
async fn measure_row(row: &Row, options: &Options) -> Result<(Shipment, Option<Losses>)> {
    let shipment = ship(row, options).await?;
    if row.change.defect.is_some() || row.runs > 1 {
        return Ok((shipment, None));
    }
    let _permit = STARTING.acquire().await?;
    let restart = start(row, options)
        .await?
        .restart(row.change.candidate)
        .await?;
    Ok((shipment, Some(restart)))
}

async fn start(row: &Row, options: &Options) -> Result<Site> {
    Site::start(SiteSettings {
        application: row.change.application,
        stable: row.change.stable,
        traffic: row.traffic,
        within: row.within.or(options.within()),
        has_home: true,
    })
    .await
}

async fn ship(row: &Row, options: &Options) -> Result<Shipment> {
    let permit = STARTING.acquire().await?;
    let mut site = start(row, options).await?;
    drop(permit);
    site.ship(&[
        "--build",
        row.change.candidate,
        "--timeout",
        &options.timeout,
    ])
    .await
}

impl Options {
    fn within(&self) -> Option<&str> {
        (self.within != "none").then_some(&self.within)
    }

    fn rows(&self) -> Result<Vec<Row>> {
        let mut rows = rows::all();
        rows.retain(|row| row.within.is_none() || self.within().is_some());
        let known = Vec::from_iter(rows.iter().map(|row| row.name.as_str())).join("\n");
        for name in &self.names {
            ensure!(
                known.contains(name),
                "no row matches `{name}`; the rows are:\n{known}"
            );
        }
        if !self.names.is_empty() {
            rows.retain(|row| self.names.iter().any(|name| row.name.contains(name)));
        }
        Ok(rows)
    }
}

impl Default for Options {
    fn default() -> Self {
        Self::parse_from(["releases"])
    }
}
