//! What guardrails measure, and which of it holds a release.

use ombre_api::findings::GuardrailView;
use ombre_api::timestamp::short;
use ombre_release::fleet::Member;
use ombre_release::guardrail::{GuardrailLimits, GuardrailState, GuardrailStatus};

use crate::surroundings::Surroundings;

/// All guardrails of a release.
pub fn guardrails(member: &Member, around: &Surroundings<'_>) -> Vec<GuardrailView> {
    let views = member.guardrails().iter().map(|status| {
        let problems = around.guardrail_problems;
        let problem = problems.and_then(|it| it.get(&status.name)).cloned();
        let why = problem.iter().map(|problem| format!(" ({problem})"));
        let why: String = why.collect();
        GuardrailView {
            text: format!("{}{why} since {}", text(status), short(status.since)),
            status: status.clone(),
            problem,
        }
    });
    views.collect()
}

/// Those that hold the next step.
pub(super) fn holding(member: &Member, around: &Surroundings<'_>) -> String {
    let rules = &member.spec.rules.guardrails;
    let views = guardrails(member, around).into_iter();
    let holding = views.filter(|view| {
        let mut rules = rules.iter();
        rules.any(|rule| rule.name == view.status.name && rule.holds(view.status.state))
    });
    let texts = holding.map(|GuardrailView { status, text, .. }| format!("{} {text}", status.name));
    texts.collect::<Vec<_>>().join("; ")
}

/// `is 9 (max 5)`.
pub(super) fn text(status: &GuardrailStatus) -> String {
    let GuardrailStatus {
        state,
        value,
        stable,
        limits,
        ..
    } = status;
    let limits = limits_text(limits);
    match (state, value, stable) {
        (GuardrailState::Missing, None, _) => format!("has no value ({limits})"),
        (GuardrailState::Missing, Some(value), _) => {
            format!("is {value}, and the stable version has no value ({limits})")
        }
        (_, value, Some(stable)) => {
            format!(
                "is {} vs. {stable} on the stable version ({limits})",
                value.unwrap_or_default()
            )
        }
        (_, value, None) => format!("is {} ({limits})", value.unwrap_or_default()),
    }
}

fn limits_text(limits: &GuardrailLimits) -> String {
    let parts = [
        limits.max.map(|max| format!("max {max}")),
        limits.min.map(|min| format!("min {min}")),
        limits
            .times_stable
            .map(|times| format!("max {times} times that of the stable version")),
    ];
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    parts.join(", ")
}
