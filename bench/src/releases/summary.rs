//! The table of verdicts, with medians for rows that ran several times.

use std::collections::BTreeMap;
use std::fmt;

use ombre_tests::applications::{Losses, Shipment};
use serde::Serialize;

use super::rows::Row;
use crate::statistics::median;

/// The results by the name of their row.
#[derive(Default, Serialize)]
pub(super) struct Summary(BTreeMap<String, Runs>);

#[derive(Serialize)]
struct Runs {
    defect: Option<&'static str>,
    requests_per_second: f64,
    shipments: Vec<Shipment>,
    restart: Option<Losses>,
}

impl Summary {
    pub(super) fn add(&mut self, row: &Row, shipment: Shipment, restart: Option<Losses>) {
        let runs = self.0.entry(row.name.clone()).or_insert_with(|| Runs {
            defect: row.change.defect,
            requests_per_second: row.traffic.rate,
            shipments: Vec::new(),
            restart,
        });
        runs.shipments.push(shipment);
    }
}

impl Runs {
    fn verdicts(&self) -> String {
        if let [only] = self.shipments.as_slice() {
            return only.verdict.to_string();
        }
        let mut counts = BTreeMap::<_, usize>::new();
        for shipment in &self.shipments {
            *counts.entry(shipment.verdict).or_default() += 1;
        }
        let counts = counts
            .iter()
            .map(|(verdict, count)| format!("{count} {verdict}"));
        Vec::from_iter(counts).join(", ")
    }

    fn losses(&self) -> String {
        if let [only] = self.shipments.as_slice() {
            return only.losses.to_string();
        }
        let lost = Vec::from_iter(self.shipments.iter().map(|run| run.losses.lost()));
        let median = median(lost.iter().map(|count| *count as f64).collect());
        format!("{median}, the median of {lost:?}")
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "| release | defect | requests/s | verdict | seconds | actions that clients lost | lost in a plain restart |"
        )?;
        writeln!(f, "| --- | --- | --- | --- | --- | --- | --- |")?;
        for (name, runs) in &self.0 {
            writeln!(
                f,
                "| {name} | {} | {:.1} | {} | {:.0} | {} | {} |",
                runs.defect.unwrap_or("none"),
                runs.requests_per_second,
                runs.verdicts(),
                median(runs.shipments.iter().map(|run| run.seconds).collect()),
                runs.losses(),
                runs.restart
                    .as_ref()
                    .map(Losses::to_string)
                    .unwrap_or_default(),
            )?;
        }
        Ok(())
    }
}
