//! One sentence on what ombre does with a release by itself, so that nobody learns it from the traffic.

use ombre_language::policy::Policy;
use ombre_plan::share::Share;
use ombre_release::duration::Millis;
use ombre_release::fleet::{Member, ReleaseSpec};
use ombre_release::machine::{MovePolicy, MovedBy, Phase, Ramp, Retry, ShadowStep};
use ombre_release::settings::Terms;

/// Without `degrade`.
pub(crate) const NOTHING: &str = "manual promotion and rollback, because there is no `degrade`";

/// What happens to this release without a person, after what people did with it.
pub fn by_itself_now(member: &Member) -> String {
    let (release, ramp) = (&member.release, member.spec.rules.ramp);
    let is_partial = |share| share > Share::ZERO && share < Share::FULL;
    let sentence = match release.phase {
        _ if member.terms.is_rolling => {
            "no rollback, because the build is being deployed to home; its users leave a canary that fails".to_owned()
        }
        Phase::Stable { share }
            if is_partial(share)
                && ramp == Ramp::Automatic
                && release.moved_by == MovedBy::Command =>
        {
            format!(
                "automatic rollback; the weight was set manually, so run `ombre promote {} --reason WHY` to restart the ramp",
                member.service()
            )
        }
        Phase::Stable { share: Share::ZERO } if ramp == Ramp::Automatic && !release.waits => {
            parked(&member.spec)
        }
        _ => once_begun(&member.spec) + &ending(&member.spec, member.terms),
    };
    match release.is_unused() {
        true => sentence + &without_share(&member.spec, member.terms),
        false => sentence,
    }
}

/// What a share of 0 % adds to the sentence: clients that ask for the candidate still reach it.
fn without_share(spec: &ReleaseSpec, terms: Terms) -> String {
    let is_rolled_back = terms.candidate_degrades || terms.group_has_candidate;
    match is_rolled_back || spec.rules.ramp == Ramp::Unguarded || !terms.is_requestable {
        true => String::new(),
        false => format!(
            "; at 0%, a failing {} only raises an alert, unless it has `degrade_to`",
            spec.attempt.candidate
        ),
    }
}

/// What happens without a person.
pub(crate) fn by_itself(spec: &ReleaseSpec) -> String {
    let rules = &spec.rules;
    match rules.ramp == Ramp::Automatic && rules.weight == Share::ZERO && rules.shadow.is_none() {
        true => parked(spec),
        false => once_begun(spec),
    }
}

/// The whole sentence for a release that has not begun.
pub fn planned(policy: &Policy, service: &str, spec: &ReleaseSpec) -> String {
    let mut terms = policy.terms_of(service);
    // The terms have the cap only while a slot has a build under release.
    terms.has_cap = policy.has_cap(service);
    let sentence = by_itself(spec) + &ending(spec, terms);
    match spec.rules.weight == Share::ZERO && spec.rules.shadow.is_none() {
        true => sentence + &without_share(spec, terms),
        false => sentence,
    }
}

/// What a deadline and a cap add to the sentence.
fn ending(spec: &ReleaseSpec, terms: Terms) -> String {
    let deadline = terms
        .within
        .map(|within| format!(", a verdict within {within}"));
    let cap = spec.rules.steps.last().filter(|_| terms.has_cap);
    let cap = cap.map(|cap| {
        format!("; the canary has a cap of {cap}, so home keeps serving while it is deployed to")
    });
    deadline.into_iter().chain(cap).collect()
}

/// `7.5s` instead of `7500ms`.
fn readable(span: Millis) -> String {
    match span.get() {
        millis @ 1000.. if millis % 1000 > 0 => format!("{:.1}s", millis as f64 / 1000.0),
        _ => span.to_string(),
    }
}

fn parked(spec: &ReleaseSpec) -> String {
    format!(
        "held at 0% until an operator promotes it; then {}",
        once_begun(spec)
    )
}

fn once_begun(spec: &ReleaseSpec) -> String {
    let MovePolicy {
        ramp,
        steps,
        approved_steps,
        hold,
        shadow,
        calendar,
        ..
    } = &spec.rules;
    match ramp {
        Ramp::Automatic => {
            let steps = steps
                .iter()
                // Only an automatic retry starts below the weight.
                .filter(|step| **step >= spec.rules.weight || spec.rules.retry != Retry::Manual)
                .map(|step| match approved_steps.contains(step) {
                    true => format!("{step} with approval"),
                    false => step.to_string(),
                });
            let shadow = shadow.map(|shadow| {
                let ShadowStep { share, hold } = shadow;
                format!("mirror {share} for {hold}")
            });
            let steps: Vec<String> = shadow.into_iter().chain(steps).collect();
            let steps = steps.join(", ");
            let hold = readable(*hold);
            let when = match calendar.windows.is_empty() {
                true => "",
                false => "; only during rollout windows",
            };
            format!("automatic steps ({steps}; at least {hold} each{when}), automatic rollback")
        }
        Ramp::Manual => "manual promotion, automatic rollback".to_owned(),
        Ramp::Unguarded => NOTHING.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use ombre_language::load::load_text;

    use super::*;

    #[test]
    fn sentence_has_the_cap_and_readable_times() {
        for (rollout, expected) in [
            (
                "steps: [10], within: 5m",
                "within 5m; the canary has a cap of 10%,",
            ),
            (
                "within: 90s",
                "at least 7.5s each), automatic rollback, a verdict within 90s",
            ),
        ] {
            let text = format!(
                "apiVersion: ombre/v1
services:
  - name: shop
    bind: [a]
    versions: [{{ name: home, cluster: a }}, {{ name: canary, cluster: b }}]
    default: home
    unit: [mint]
    rollout: {{ slots: [home, canary], home: home, weight: 10, {rollout} }}
    degrade: {{}}"
            );
            let policy = load_text(&text).unwrap().policy;
            let (service, spec) = policy.planned_releases().into_iter().next().unwrap();
            let sentence = planned(&policy, &service, &spec);
            assert!(sentence.contains(expected), "{sentence}");
        }
    }
}
