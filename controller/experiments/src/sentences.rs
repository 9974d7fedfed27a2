//! Experiments in words, the same for the API, the command line, the console and the history.

use ombre_analysis::{Harm, Symptom};
use ombre_api::experiments::ExperimentGroup;
use ombre_api::timestamp::short;
use ombre_language::experiments::ExperimentSpec;
use ombre_language::interventions::{Intervention, Signature};
use ombre_language::policy::TestedBuild;
use ombre_plan::experiments::MAX_GROUPS;

/// Whom the history names for an automatic stop.
pub(super) const CONTROLLER: &str = "ombre";

/// Whether it runs, or who ended it.
pub(super) fn state(spec: &ExperimentSpec) -> String {
    let (decided, first) = (&spec.interventions, name(spec, 0));
    if let Some(end) = &decided.end {
        let (verb, group) = end
            .shipped
            .as_ref()
            .map_or(("stopped", first), |it| ("shipped", it));
        return format!("{verb}: all its units get {group} {}", signed(&end.by));
    }
    let groups = spec
        .groups
        .iter()
        .map(|it| match decided.stopped_groups.get(&it.name) {
            Some(by) => format!("{} stopped {}", it.name, signed(by)),
            None => format!("{} {}", it.name, it.weight),
        });
    let limit = match spec.groups.len() {
        2..=MAX_GROUPS if spec.evaluation.goals.is_empty() => {
            "; it has no `goals`, so no group can win".to_owned()
        }
        2..=MAX_GROUPS => String::new(),
        _ => format!("; not measured, which needs 2 to {MAX_GROUPS} groups"),
    };
    let state = match spec.tested {
        Some(TestedBuild::Next) => "waiting for the next build",
        Some(TestedBuild::Ended { .. }) => "ended with its build",
        _ => "running",
    };
    format!("{state}: {}{limit}", Vec::from_iter(groups).join(", "))
}

/// What an intervention did.
pub(super) fn done(spec: &ExperimentSpec, change: &Intervention) -> String {
    let (experiment, first) = (&spec.name, name(spec, 0));
    match change {
        Intervention::Stop => {
            format!("experiment {experiment} is stopped, and all its units get {first}")
        }
        Intervention::StopGroup(group) => format!(
            "group {group} of experiment {experiment} is stopped, and its units get {first}"
        ),
        Intervention::Ship(group) => {
            format!("experiment {experiment} is shipped, and all its units get {group}")
        }
        Intervention::Resume => {
            format!("experiment {experiment} is resumed, and its units get their own groups")
        }
    }
}

/// How a group harms its users.
pub(super) fn harm(harm: &Harm, reference: &str) -> String {
    let verb = match harm.symptom {
        Symptom::Errors => "fail",
        Symptom::Latency => "are slow",
    };
    let (own, other) = (harm.rate * 100.0, harm.reference_rate * 100.0);
    format!("{own:.1}% of its requests {verb}, against {other:.1}% in {reference}")
}

/// A harmful group at this position, and what to type.
pub(super) fn harmful(spec: &ExperimentSpec, at: usize, harm: &str) -> String {
    let (experiment, group) = (&spec.name, name(spec, at));
    let fix = match at {
        0 => format!(
            "run {} to move its units to another group",
            command(spec, "ship", " GROUP")
        ),
        _ => format!(
            "run {} to move its units to {}",
            command(spec, "stop", &format!(" {group}")),
            name(spec, 0)
        ),
    };
    format!("group {group} of experiment {experiment} is harmful: {harm}; {fix}")
}

/// Harmful groups, and automatic stops that no person has confirmed.
pub(super) fn needs(spec: &ExperimentSpec, groups: &[ExperimentGroup]) -> Vec<String> {
    let groups = groups.iter().enumerate();
    let harms = groups.filter_map(|(at, group)| Some(harmful(spec, at, group.harm.as_ref()?)));
    let is_settled = spec
        .interventions
        .end
        .as_ref()
        .is_some_and(|end| end.by.actor.is_some());
    let stopped = spec.interventions.stopped_groups.iter();
    let stopped = stopped.filter(|(_, by)| by.actor.is_none() && !is_settled).map(|(group, by)| {
        let (resume, stop) = (command(spec, "resume", ""), command(spec, "stop", &format!(" {group}")));
        format!(
            "group {group} of experiment {} was stopped {}: run {resume} to retry it, or {stop} to confirm the stop",
            spec.name,
            signed(by)
        )
    });
    harms.chain(stopped).chain(outlived(spec)).collect()
}

fn outlived(spec: &ExperimentSpec) -> Option<String> {
    let Some(TestedBuild::Ended { build, .. }) = &spec.tested else {
        return None;
    };
    let build = build
        .as_ref()
        .map_or_else(|| "an earlier build".to_owned(), |id| format!("build {id}"));
    Some(format!(
        "experiment {} tested {build}, which is no longer the candidate: remove the experiment, or change its `salt` to test the next build",
        spec.name
    ))
}

fn signed(by: &Signature) -> String {
    format!(
        "({} at {}: {})",
        by.actor.as_deref().unwrap_or(CONTROLLER),
        short(by.at),
        by.reason
    )
}

fn command(spec: &ExperimentSpec, verb: &str, rest: &str) -> String {
    format!(
        "`ombre experiment {verb} {} {}{rest} --reason WHY`",
        spec.service, spec.name
    )
}

pub(super) fn name(spec: &ExperimentSpec, group: usize) -> &str {
    spec.groups.get(group).map_or("", |it| &it.name)
}
