//! Experiments as tables for a terminal.

use ombre_api::experiments::{Experiment, ExperimentGroup, ExperimentResults, GoalResults};

use crate::cli::output::URGENT;
use crate::cli::table::{optional, table};

pub(super) fn list(all: &[Experiment]) -> String {
    if all.is_empty() {
        return "no service has an experiment".to_owned();
    }
    let mut rows = vec![["SERVICE", "EXPERIMENT", "STATE AND VERDICT"].map(str::to_owned)];
    rows.extend(
        all.iter()
            .map(|it| [it.service.clone(), it.name.clone(), it.line()]),
    );
    table(&rows).trim_end().to_owned()
}

pub(super) fn results(results: &ExperimentResults) -> String {
    let experiment = &results.experiment;
    let urgent = experiment
        .needs_person
        .iter()
        .map(|it| format!("{URGENT}\n  {it}\n"));
    let mut head = vec![[
        "experiment".to_owned(),
        format!("{}, {}", experiment.name, experiment.text),
    ]];
    head.extend(
        experiment
            .verdict
            .iter()
            .map(|it| ["verdict".to_owned(), it.text.clone()]),
    );
    head.extend(
        results
            .notes
            .iter()
            .map(|it| ["note".to_owned(), it.clone()]),
    );
    let parts = urgent
        .chain([table(&head)])
        .chain(results.goals.iter().map(goal));
    let parts = Vec::from_iter(parts.chain([health(&experiment.groups)]));
    parts.join("\n").trim_end().to_owned()
}

fn goal(goal: &GoalResults) -> String {
    let is_rate = goal.value == "conversion";
    let mean = if is_rate { "RATE" } else { "MEAN" };
    let mut rows = vec![
        [
            &*goal.name,
            "UNITS",
            "CONVERTED",
            mean,
            "LIFT",
            "95% INTERVAL",
        ]
        .map(str::to_owned),
    ];
    let percent = |share: f64| format!("{:+.1}%", share * 100.0);
    rows.extend(goal.groups.iter().map(|group| {
        [
            format!("  {}", group.group),
            group.units.to_string(),
            group.converted.to_string(),
            optional(group.mean.map(|mean| match is_rate {
                true => format!("{:.2}%", mean * 100.0),
                false => format!("{mean:.3}"),
            })),
            optional(group.lift.map(|it| percent(it.estimate))),
            optional(
                group
                    .lift
                    .map(|it| format!("{} to {}", percent(it.low), percent(it.high))),
            ),
        ]
    }));
    table(&rows)
}

fn health(groups: &[ExperimentGroup]) -> String {
    let mut rows = vec![["health", "REQUESTS", "FAILED", "SLOW", "P50", "P95"].map(str::to_owned)];
    let millis = |time: Option<f64>| optional(time.map(|it| format!("{it:.1}ms")));
    rows.extend(groups.iter().map(|it| {
        let [requests, failed, slow] =
            [it.requests, it.failed, it.slow].map(|count| count.to_string());
        [
            format!("  {}", it.name),
            requests,
            failed,
            slow,
            millis(it.p50_ms),
            millis(it.p95_ms),
        ]
    }));
    table(&rows)
}
