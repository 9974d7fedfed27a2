//! What a reader of results must know beside the figures, in sentences.

use ombre_analysis::{GoalAccount, Ledger, Outlier};
use ombre_api::experiments::{ExperimentResults, GoalResults};
use ombre_api::timestamp::short;
use ombre_release::duration::Moment;

use super::identity::{SHARED_BROWSERS, switch_cause};
use super::sentences::name;
use super::study::Study;

/// `dropped` has, for each goal, the actions past the limit of their unit.
pub(super) fn of(
    study: &Study<'_>,
    ledger: &Ledger,
    results: &ExperimentResults,
    dropped: impl Iterator<Item = u64>,
) -> Vec<String> {
    let mut notes: Vec<_> = data(study, results)
        .into_iter()
        .chain(people(results, switch_cause(study, ledger)))
        .chain(takeovers(study))
        .collect();
    let is_for_all = ledger.scheme().coverage == Some(1.0);
    for (at, (goal, dropped)) in results.goals.iter().zip(dropped).enumerate() {
        let account = ledger.accounts().get(at).copied().unwrap_or_default();
        let own = [
            (account.pending > 0).then(|| format!("{} units are not compared yet, because their conversion window is still open", account.pending)),
            goal.since.map(|since| format!("it was added late, and compares the units exposed since {}", time(since))),
            unmatched(goal, &account, is_for_all),
            (dropped > 0).then(|| format!("{dropped} actions of the heaviest units were dropped, so that the other units keep their data")),
            ledger.outlier(at).map(|unit| outlier(study, goal, unit)),
        ];
        notes.extend(own.map(|note| Some(format!("{}: {}", goal.name, note?))));
    }
    notes.into_iter().flatten().collect()
}

fn data(study: &Study<'_>, results: &ExperimentResults) -> [Option<String>; 7] {
    let ExperimentResults {
        lost,
        rejected_events: rejected,
        sampled_one_in: sample,
        ..
    } = *results;
    let is_measured = results.experiment.groups.len() > 1;
    let has_none = results.since.is_none() && study.sole_group().is_none();
    let is_unplanned = study.spec.protocol.planned_end.is_some()
        && results.since.is_some()
        && results.planned_end.is_none();
    let horizon = results.planned_end.filter(|_| results.fixed_horizon);
    [
        has_none.then(|| "nothing was reported yet: behind Envoy, check that requests carry the `unit` and that the filter is up to date; with OpenFeature, only the evaluation of a single flag is an exposure, so browsers need the exposure hook".to_owned()),
        study.sole_group().filter(|_| is_measured).map(|group| format!("{} has all the weight, so no unit is exposed", group.name)),
        horizon.map(|end| format!("fixed-horizon test of the units exposed before the planned end, {}", time(end))),
        is_unplanned.then(|| "`planned_end` was set after the start, so the test stays sequential; another `salt` starts over".to_owned()),
        (lost > 0).then(|| format!("{lost} exposures and goals were lost while the controller could not store them")),
        (rejected > 0).then(|| format!("posted events that were rejected as invalid: {rejected}")),
        (sample > 1).then(|| format!("units are a sample of 1 in {sample}, in every group")),
    ]
}

/// The times since the start in which a group did not get its own version.
fn takeovers<'s>(study: &'s Study<'_>) -> impl Iterator<Item = Option<String>> + 's {
    study.spec.takeovers().iter().map(|(version, period)| {
        let since = study.since()?;
        let until = period.ended.map_or_else(|| "on".to_owned(), |at| format!("to {}", short(at)));
        period.ended.is_none_or(|at| at > since).then(|| format!(
            "{version} was degraded from {} {until}: the stable version served its groups, so their users saw another version, and their error ratios leave those requests out",
            short(period.began)
        ))
    })
}

fn people(results: &ExperimentResults, switch_cause: &str) -> [Option<String>; 4] {
    let people = &results.people;
    let several = results
        .saw_several_groups
        .saturating_sub(people.switched_group);
    let one_time = results.experiment.groups.iter().zip(&people.one_time);
    let one_time: Vec<_> = one_time
        .map(|(group, count)| format!("{count} in {}", group.name))
        .collect();
    [
        (several > 0).then(|| format!("units that saw more than one group, and count for their first: {several}")),
        (people.switched_group > 0).then(|| format!("{} of the {} users who signed in saw another group afterwards, and count for their first, which understates the lift: {switch_cause}", people.switched_group, people.signed_in)),
        (people.shared_visitors > 0).then(|| format!("browsers that several users share, and that are linked to none of them: {}", people.shared_visitors)),
        people.one_time.iter().any(|count| *count > 0).then(|| format!("units whose cookie never came back, such as bounces and scripts: {}", one_time.join(", "))),
    ]
}

fn unmatched(goal: &GoalResults, stored: &GoalAccount, is_for_all: bool) -> Option<String> {
    let account = goal.events.filter(|account| account.unmatched > 0)?;
    let all: u64 = account.fields().iter().map(|(_, count)| count).sum();
    let advice = if is_for_all {
        "send `unit` exactly as Envoy sees it, and correct them with `ombre experiment import --replace`"
    } else {
        "that is expected of users outside the `share`, `audience` or `exposure`"
    };
    let advice = match stored.on_shared_browsers {
        0 => advice.to_owned(),
        shared if shared == account.unmatched => format!("they {SHARED_BROWSERS}"),
        shared => format!("{shared} {SHARED_BROWSERS}; for the others, {advice}"),
    };
    Some(format!(
        "{} of {all} events match no exposed unit; {advice}",
        account.unmatched
    ))
}

fn outlier(study: &Study<'_>, goal: &GoalResults, unit: Outlier) -> String {
    let fix = if goal.cap.is_some() {
        "lower the goal's `cap`"
    } else {
        "give the goal a `cap`"
    };
    format!(
        "one unit of {}, first exposed at {}, has a total of {:.2} and dominates the variance; {fix}",
        name(study.spec, study.position(unit.group)),
        time(unit.exposed_ms),
        unit.total
    )
}

fn time(unix_millis: u64) -> String {
    short(Moment::from_unix_millis(unix_millis))
}
