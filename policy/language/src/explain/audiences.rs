//! Says which audiences a request is in, and by which conditions.

use ombre_plan::trace::{AudienceTrace, Trace};

/// The rule that chose the version, and the conditions that put the request into its audience.
pub(super) fn deciding_rule(trace: &Trace) -> String {
    let rule = trace.audiences.iter().find(|it| it.decides);
    rule.map_or_else(
        || "a rule decides".to_owned(),
        |rule| format!("{} ({})", rule.text, checks(rule)),
    )
}

/// A sentence for each rule and limit that was evaluated.
pub(super) fn findings(trace: &Trace) -> impl Iterator<Item = String> {
    let found = trace.audiences.iter().map(|audience| {
        let side = if audience.is_member {
            "inside"
        } else {
            "outside"
        };
        format!(
            "{}: the request is {side} ({})",
            audience.text,
            checks(audience)
        )
    });
    let omitted = trace.omitted_audiences;
    found.chain((omitted > 0).then(|| format!("{omitted} more did not fit the trace")))
}

/// Whether the experiment of a label `experiment=group` is limited to others.
pub(super) fn is_outside(trace: &Trace, label: &str) -> bool {
    let experiment = label.split('=').next().unwrap_or_default();
    let is_limit = |it: &AudienceTrace| it.text.split(' ').take(2).eq(["experiment", experiment]);
    trace
        .audiences
        .iter()
        .any(|it| !it.is_member && is_limit(it))
}

fn checks(audience: &AudienceTrace) -> String {
    let checks = audience.checks.iter().map(|(text, holds)| match holds {
        true => text.clone(),
        false => format!("not: {text}"),
    });
    checks.collect::<Vec<_>>().join("; ")
}
