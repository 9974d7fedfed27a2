//! Experiments as tables for a terminal.

use ombre_api::experiments::{
    EventAccount, Experiment, ExperimentGroup, ExperimentResults, GoalResults,
};
use ombre_api::timestamp::short;
use ombre_experiments::verdict::{absolute, relative};
use ombre_release::duration::Moment;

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
    let time = |millis| short(Moment::from_unix_millis(millis));
    head.extend(results.since.map(|since| ["since".to_owned(), time(since)]));
    head.extend(results.changes.iter().map(|change| {
        [
            "change".to_owned(),
            format!("{}: {}", time(change.at), change.text),
        ]
    }));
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
    let rows = goal.groups.iter().map(|group| {
        let effect = group
            .lift
            .map(relative)
            .or_else(|| Some(absolute(goal, group.difference?)));
        let (estimate, interval) = effect
            .map(|[estimate, low, high]| (estimate, format!("{low} to {high}")))
            .unzip();
        [
            format!("  {}", group.group),
            group.units.to_string(),
            group.converted.to_string(),
            optional(group.mean.map(|mean| match is_rate {
                true => format!("{:.2}%", mean * 100.0),
                false => format!("{mean:.3}"),
            })),
            optional(estimate),
            optional(interval),
        ]
    });
    let fates = goal
        .events
        .iter()
        .flat_map(EventAccount::fields)
        .filter(|(_, count)| *count > 0);
    let fates: Vec<_> = fates
        .map(|(fate, count)| format!("{count} {}", fate.replace('_', " ")))
        .collect();
    let table = headed(head, rows);
    if fates.is_empty() {
        table
    } else {
        format!("{table}\n  events: {}", fates.join(", "))
    }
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
