//! Results as CSV: a row for each goal and group, or for each group if there are no goals.

use ombre_api::experiments::ExperimentResults;

const HEADER: &str = "service,experiment,goal,value,group,units,converted,total,mean,lift,lift_low,lift_high,requests,failed,slow,p50_ms,p95_ms,verdict,winner,state";

/// The whole file.
pub fn text(results: &ExperimentResults) -> String {
    let experiment = &results.experiment;
    let verdict = experiment.verdict.as_ref();
    let goals = results.goals.iter().map(Some);
    let mut text = format!("{HEADER}\r\n");
    for goal in goals.chain(results.goals.is_empty().then_some(None)) {
        for (at, group) in experiment.groups.iter().enumerate() {
            let result = goal.and_then(|it| it.groups.get(at));
            let lift = result.and_then(|it| it.lift);
            let (name, value) = goal
                .map(|it| (it.name.as_str(), it.value.as_str()))
                .unwrap_or_default();
            let names = [
                &*experiment.service,
                &experiment.name,
                name,
                value,
                &group.name,
            ];
            let numbers = [
                result.map(|it| it.units as f64),
                result.map(|it| it.converted as f64),
                result.map(|it| it.total),
                result.and_then(|it| it.mean),
                lift.map(|it| it.estimate),
                lift.map(|it| it.low),
                lift.map(|it| it.high),
                Some(group.requests as f64),
                Some(group.failed as f64),
                Some(group.slow as f64),
                group.p50_ms,
                group.p95_ms,
            ];
            let numbers = numbers.map(|it| it.map(|it| it.to_string()).unwrap_or_default());
            let winner = verdict.and_then(|it| it.winner.as_deref());
            let words = [
                verdict.map_or("", |it| it.kind.into()),
                winner.unwrap_or_default(),
                &experiment.text,
            ];
            let fields = [&names.map(field)[..], &numbers, &words.map(field)].concat();
            text += &format!("{}\r\n", fields.join(","));
        }
    }
    text
}

/// A spreadsheet runs a text that begins with `=`, `+`, `-` or `@`, and turns `1.10` into 1.1. An apostrophe prevents both.
fn field(text: &str) -> String {
    let is_plain = text
        .chars()
        .next()
        .is_none_or(|first| first.is_alphabetic() || first == '_');
    let guard = if is_plain { "" } else { "'" };
    format!("\"{guard}{}\"", text.replace('"', "\"\""))
}

#[cfg(test)]
mod tests {
    use super::field;

    #[test]
    fn text_stays_text() {
        for (text, expected) in [
            ("green", r#""green""#),
            ("", r#""""#),
            ("-2-3", r#""'-2-3""#),
            ("1.10", r#""'1.10""#),
            ("\t=1+1", "\"'\t=1+1\""),
            ("a, \"b\"\nc", "\"a, \"\"b\"\"\nc\""),
        ] {
            assert_eq!(field(text), expected);
        }
    }
}
