//! The metrics of experiments' groups. Only the leader has them.

use std::fmt;

use ombre_api::experiments::{Experiment, ExperimentGroup};

use super::encoder::SampleEncoder;

pub(super) fn write(all: &[Experiment], out: &mut SampleEncoder<'_>) -> fmt::Result {
    let each = |value: fn(&ExperimentGroup) -> Option<u64>| {
        let groups = all
            .iter()
            .flat_map(|it| it.groups.iter().map(move |group| (it, group)));
        groups.filter_map(move |(experiment, group)| {
            let labels = [
                ("service", &*experiment.service),
                ("experiment", &experiment.name),
                ("group", &group.name),
            ];
            Some((labels, value(group)?))
        })
    };
    out.counters(
        "group_requests",
        "Requests of each experiment group",
        each(|it| Some(it.requests)),
    )?;
    out.counters(
        "group_failed_requests",
        "Failed requests of each experiment group",
        each(|it| Some(it.failed)),
    )?;
    out.counters(
        "group_slow_requests",
        "Slow requests of each experiment group",
        each(|it| Some(it.slow)),
    )?;
    out.gauges(
        "group_units",
        "Units whose first exposure in the experiment was to this group",
        each(|it| it.units),
    )?;
    write_events(all, out)?;
    let help = "1 while the group has significantly more failed or slow requests than another";
    out.gauges(
        "group_harmful",
        help,
        each(|it| Some(it.harm.is_some().into())),
    )
}

fn write_events(all: &[Experiment], out: &mut SampleEncoder<'_>) -> fmt::Result {
    let goals = all
        .iter()
        .flat_map(|experiment| experiment.events.iter().map(move |goal| (experiment, goal)));
    let samples = goals.flat_map(|(experiment, (goal, account))| {
        account.fields().map(|(fate, count)| {
            (
                [
                    ("service", &*experiment.service),
                    ("experiment", &experiment.name),
                    ("goal", goal),
                    ("fate", fate),
                ],
                count,
            )
        })
    });
    out.gauges("goal_events", "Accepted events of each goal, by fate (counted, capped, before_exposure, unmatched, outside_window, excluded or dropped)", samples)
}
