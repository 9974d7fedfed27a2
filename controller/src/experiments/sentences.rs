//! Experiments in words, the same for the API, the command line, the console and the history.

use ombre_analysis::{
    Analysis, Doubt, Harm, Lift, MAX_LOST_SHARE, MAX_SEVERAL_SHARE, Symptom, Verdict,
};
use ombre_api::experiments::{ExperimentGroup, ExperimentResults, ExperimentVerdict, VerdictKind};
use ombre_language::experiments::ExperimentSpec;
use ombre_language::interventions::{Intervention, Signature};
use ombre_plan::experiments::MAX_GROUPS;
use ombre_release::duration::Millis;

use crate::timestamp::{short, span};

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
    format!("running: {}{limit}", Vec::from_iter(groups).join(", "))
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
            "{} moves its units to another group",
            command(spec, "ship", " GROUP")
        ),
        _ => format!(
            "{} moves its units to {}",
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
            "group {group} of experiment {} was stopped {}: {resume} tries it again, and {stop} confirms the stop",
            spec.name,
            signed(by)
        )
    });
    harms.chain(stopped).collect()
}

pub(super) fn verdict(spec: &ExperimentSpec, analysis: &Analysis) -> ExperimentVerdict {
    let goal = spec.evaluation.goals.first().map_or("", |it| &it.name);
    let of = |kind, text| ExperimentVerdict {
        kind,
        winner: None,
        more_units: None,
        more_seconds: None,
        text,
    };
    match analysis.verdict {
        Verdict::Winner { group } => ExperimentVerdict {
            winner: Some(name(spec, group).to_owned()),
            ..of(VerdictKind::Winner, winner(spec, analysis, group))
        },
        Verdict::NoDifference => {
            let (effect, first) = (spec.evaluation.min_effect * 100.0, name(spec, 0));
            of(
                VerdictKind::NoDifference,
                format!(
                    "no difference: in {goal}, no group is more than {effect:.1}% from {first}"
                ),
            )
        }
        Verdict::KeepRunning { .. } if spec.interventions.end.is_some() => of(
            VerdictKind::KeepRunning,
            format!("undecided: it ended before {goal} showed a clear result"),
        ),
        Verdict::KeepRunning {
            more_units,
            more_ms,
        } => {
            let time =
                more_ms.map(|it| format!(", or {} at the recent rate", span(Millis::new(it))));
            let text = match more_units {
                Some(units) => format!(
                    "keep running: {goal} needs roughly {} more units{}",
                    rough(units),
                    time.unwrap_or_default()
                ),
                None => format!("keep running: too little data on {goal} to estimate for how long"),
            };
            let more_seconds = more_ms.map(|it| it.div_ceil(1000));
            ExperimentVerdict {
                more_units,
                more_seconds,
                ..of(VerdictKind::KeepRunning, text)
            }
        }
        Verdict::NotTrustworthy(doubt) => {
            let text = format!(
                "not trustworthy: {}; then restart it with another `salt`",
                reason(doubt)
            );
            of(VerdictKind::NotTrustworthy, text)
        }
    }
}

/// Rounded up to two digits, and to at least a hundred.
fn rough(units: u64) -> u64 {
    let step = 10_u64.pow(units.max(100).ilog10() - 1);
    units.max(100).div_ceil(step).saturating_mul(step)
}

fn reason(doubt: Doubt) -> String {
    match doubt {
        Doubt::SampleRatio => "the units are not split as the weights say (sample ratio mismatch). Look for ids that depend on the group, such as a login or a cookie that one group resets".to_owned(),
        Doubt::Losses => format!("more than {}% of the exposures and goals were lost. Keep the controller reachable", MAX_LOST_SHARE * 100.0),
        Doubt::SeveralGroups => format!("more than {}% of the units saw several groups. Settle the weights", MAX_SEVERAL_SHARE * 100.0),
    }
}

/// The winner with its lift, and the other goals by which it is clearly worse.
fn winner(spec: &ExperimentSpec, analysis: &Analysis, group: usize) -> String {
    let goals = spec.evaluation.goals.iter().zip(&analysis.goals);
    let mut lifts = goals.map(|(goal, all)| (goal, all.get(group).and_then(|it| it.lift)));
    let mut text = match lifts.next() {
        Some((goal, Some(lift))) => {
            format!("{} {} against {}", goal.name, interval(lift), name(spec, 0))
        }
        Some((goal, None)) if group == 0 => format!("every other group is worse in {}", goal.name),
        Some((goal, None)) => format!("it is better in {} than {}", goal.name, name(spec, 0)),
        None => String::new(),
    };
    for (goal, lift) in lifts {
        let is_worse = |lift: &Lift| match goal.better {
            ombre_language::raw::Better::Higher => lift.high < 0.0,
            ombre_language::raw::Better::Lower => lift.low > 0.0,
        };
        if let Some(lift) = lift.filter(is_worse) {
            text = format!(
                "{text}, but it is worse in {}: {}",
                goal.name,
                interval(lift)
            );
        }
    }
    format!("{} wins: {text}", name(spec, group))
}

fn interval(lift: Lift) -> String {
    let [estimate, low, high] = [lift.estimate, lift.low, lift.high].map(|it| it * 100.0);
    format!("{estimate:+.1}% ({low:+.1}% to {high:+.1}%)")
}

/// What a reader must know beside the figures.
pub(super) fn notes(results: &ExperimentResults) -> Vec<String> {
    let (several, lost, sample) = (
        results.saw_several_groups,
        results.lost,
        results.sampled_one_in,
    );
    let has_none = results.since.is_none() && results.experiment.groups.len() > 1;
    let notes = [
        has_none.then(|| "nothing was reported yet: check that requests carry the `unit`, and that the filter is up to date".to_owned()),
        (several > 0).then(|| format!("units that saw more than one group, and count for their first: {several}")),
        (lost > 0).then(|| format!("{lost} exposures and goals were lost while the controller could not store them")),
        (sample > 1).then(|| format!("units are a sample of 1 in {sample}, in every group")),
    ];
    notes.into_iter().flatten().collect()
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

fn name(spec: &ExperimentSpec, group: usize) -> &str {
    spec.groups.get(group).map_or("", |it| &it.name)
}
