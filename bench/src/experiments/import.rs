//! Imports a CSV file into an experiment.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use ombre_tests::poll::eventually;
use ombre_tests::stack::Stack;

use super::{RESULTS, sum, units};
use crate::memory;

/// The time of an import, and the peak memory of the command and of the controller in MB.
pub(super) async fn measure(
    stack: &mut Stack,
    users: u64,
    events: u64,
) -> Result<(Duration, [f64; 2])> {
    units::store(stack, users).await?;
    let path = stack.dir().join("orders.csv");
    let mut file = BufWriter::new(File::create(&path)?);
    writeln!(file, "id,event,unit,value")?;
    for number in 0..events {
        writeln!(
            file,
            "order-{number},order,{},{}.90",
            number * 7919 % users,
            number % 90
        )?;
    }
    file.flush()?;
    let (begun, mut peak) = (Instant::now(), 0.0);
    let mut import = stack
        .controller
        .cli(&["experiment", "import", &path.to_string_lossy()])?
        .stdout(Stdio::null())
        .spawn()?;
    while import.try_wait()?.is_none() {
        peak = memory::peak(import.id()).unwrap_or(peak);
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let took = begun.elapsed();
    let results = eventually(Duration::from_secs(60), "it has results", async || {
        stack.controller.json(RESULTS).await
    })
    .await?;
    let counted = sum(&results, 1, "total")?;
    ensure!(
        counted == events as f64,
        "{counted} of {events} events count"
    );
    Ok((
        took,
        [peak, memory::peak(stack.controller.process().id())?].map(|bytes| bytes / 1e6),
    ))
}
