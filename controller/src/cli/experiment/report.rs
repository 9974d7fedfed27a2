//! Experiments as tables for a terminal.

use ombre_api::experiments::{Experiment, ExperimentGroup, ExperimentResults, GoalResults};

use crate::cli::output::URGENT;
use crate::cli::table::{headed, optional, table};

pub(super) fn list(all: &[Experiment]) -> String {
    if all.is_empty() {
        return "no service has an experiment".to_owned();
    }
    let row = |it: &Experiment| [it.service.clone(), it.name.clone(), it.line()];
    headed(
        ["SERVICE", "EXPERIMENT", "STATE AND VERDICT"],
        all.iter().map(row),
    )
}

pub(super) fn results(results: &ExperimentResults) -> String {
    let experiment = &results.experiment;
    let state = format!("{}, {}", experiment.name, experiment.text);
    let mut head = vec![["experiment".to_owned(), state]];
    if let Some(verdict) = &experiment.verdict {
        head.push(["verdict".to_owned(), verdict.text.clone()]);
    }
    for note in &results.notes {
        head.push(["note".to_owned(), note.clone()]);
    }
    let urgent = experiment.needs_person.iter();
    let mut parts = Vec::from_iter(urgent.map(|it| format!("{URGENT}\n  {it}")));
    parts.push(table(&head).trim_end().to_owned());
    parts.extend(results.goals.iter().map(goal));
    parts.push(health(&experiment.groups));
    parts.join("\n\n")
}

fn goal(goal: &GoalResults) -> String {
    let is_rate = goal.value == "conversion";
    let mean = if is_rate { "RATE" } else { "MEAN" };
    let head = [
        &*goal.name,
        "UNITS",
        "CONVERTED",
        mean,
        "LIFT",
        "95% INTERVAL",
    ];
    let percent = |share: f64| format!("{:+.1}%", share * 100.0);
    let rows = goal.groups.iter().map(|group| {
        let interval = group
            .lift
            .map(|it| [it.low, it.high].map(percent).join(" to "));
        [
            format!("  {}", group.group),
            group.units.to_string(),
            group.converted.to_string(),
            optional(group.mean.map(|mean| match is_rate {
                true => format!("{:.2}%", mean * 100.0),
                false => format!("{mean:.3}"),
            })),
            optional(group.lift.map(|it| percent(it.estimate))),
            optional(interval),
        ]
    });
    headed(head, rows)
}

fn health(groups: &[ExperimentGroup]) -> String {
    let millis = |time: Option<f64>| optional(time.map(|it| format!("{it:.1}ms")));
    let rows = groups.iter().map(|it| {
        [
            format!("  {}", it.name),
            it.requests.to_string(),
            it.failed.to_string(),
            it.slow.to_string(),
            millis(it.p50_ms),
            millis(it.p95_ms),
        ]
    });
    headed(["health", "REQUESTS", "FAILED", "SLOW", "P50", "P95"], rows)
}
