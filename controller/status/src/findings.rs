//! Findings and tests in words. A new check needs no sentence of its own.

use ombre_plan::share::Share;
use ombre_release::evidence::Concern;
use ombre_release::finding::{Check, Count, Finding, Measure, MeasureKind, Reference, Scope};
use ombre_release::fleet::Attempt;
use ombre_release::judge::Judgement;
use ombre_release::machine::{Test, TestVerdict};

use super::numbers::percent;

/// The findings that have no sentence of their own, and ask for more than patience.
pub(super) fn differences(judgement: &Judgement) -> impl Iterator<Item = &Finding> {
    let findings = judgement.findings.iter();
    findings.filter(|finding| {
        Concern::Difference.covers(finding)
            || finding.holds() && finding.scope.endpoint().is_some()
            || finding.comparison.is_some() && finding.is_acceptable()
    })
}

/// `at the Envoy edge-2, 100% of 41 requests of v2 took longer than 400ms, of v1 none of 38`.
pub(super) fn finding(finding: &Finding, attempt: &Attempt) -> String {
    let (candidate, own, other) = (&attempt.candidate, finding.candidate, finding.reference);
    if finding.is_about_caller() {
        return format!("a service that calls {candidate} has begun to fail");
    }
    if finding.measure == Measure::Share {
        let expected = percent(other.hits, other.trials);
        return format!(
            "{candidate} received {} requests, expected {expected}",
            of(own)
        );
    }
    if finding.check == Check::Baseline && finding.against == Reference::Stable {
        return format!(
            "{} requests to {} {} (before the release: {})",
            of(own),
            attempt.stable,
            finding.measure,
            of(other)
        );
    }
    let reference = match finding.against {
        Reference::Stable => attempt.stable.clone(),
        Reference::Baseline => "last healthy step".to_owned(),
    };
    let place = match &finding.scope {
        Scope::All => String::new(),
        scope => format!("{}, ", place(scope)),
    };
    format!(
        "{place}{} requests to {candidate} {} ({reference}: {})",
        of(own),
        finding.symptom(),
        of(other)
    )
}

/// The beginning of a test, or its end.
pub(crate) fn test(test: &Test, attempt: &Attempt) -> String {
    let Attempt {
        candidate, stable, ..
    } = attempt;
    let how = match test.lowered_to {
        Some(Share::SMALLEST) if test.lowers_pods => format!("the pods of {candidate} are stopped"),
        Some(share) => format!("{candidate} is lowered from {} to {share}", test.share),
        None => format!("{stable} serves them instead of {candidate}"),
    };
    if test.subject.check == Check::Test {
        return match test.result {
            None if test.subject.measure == MeasureKind::Failed => {
                format!("a trial checks whether {stable} has recovered: {how}")
            }
            None => format!(
                "{stable} is about to get all users, so a trial checks that it can serve them: {how}"
            ),
            Some(result) if result.verdict == TestVerdict::Unchanged => format!(
                "{stable} serves worse than {candidate}: {} requests failed or were refused",
                of(result.during)
            ),
            Some(_) => format!("the trial of {stable} has ended"),
        };
    }
    let at = match &test.subject.scope {
        Scope::All => String::new(),
        scope => format!(" {}", place(scope)),
    };
    let fault = match test.subject.measure {
        MeasureKind::Failed => "failed",
        MeasureKind::Unfinished => "were abandoned or stalled",
        MeasureKind::Above => "were slow",
        MeasureKind::Empty => "got an empty response",
        _ => "got a 4xx or a redirect",
    };
    let found = format!("{} requests{at} {fault}", of(test.before));
    let Some(result) = test.result else {
        return format!("{found}, so a trial has started: {how}");
    };
    let during = of(result.during);
    match result.verdict {
        TestVerdict::Helped if test.lowers_pods && test.is_tentative => format!(
            "{found}, but {during} in a trial, which is repeated if the fault returns with the pods of {candidate}"
        ),
        TestVerdict::Helped if test.lowers_pods => format!(
            "{found} beside the pods of {candidate}, but {during} without them, twice in a row: they harm something that both builds use, such as a database"
        ),
        TestVerdict::Unchanged if test.lowers_pods => format!(
            "{found}, and {during} without the pods of {candidate}, so those are started again"
        ),
        TestVerdict::Helped if test.is_tentative => format!(
            "{found}, but {during} in a trial, which is repeated if the fault returns at {}",
            test.share
        ),
        TestVerdict::Helped if test.lowered_to == Some(Share::SMALLEST) => format!(
            "{found} at {stable} while {candidate} had users, but {during} without them, twice in a row: {candidate} harms something that both builds use, such as a database"
        ),
        TestVerdict::Helped => {
            format!("{found} on {candidate}, but {during} in a trial with {stable}")
        }
        // The trial may have ended at a fault of the stable version elsewhere, so its count is left out.
        TestVerdict::Unchanged => format!(
            "{found}; {stable} did no better in a trial, so the users are back on {candidate}"
        ),
        TestVerdict::Inconclusive => "the trial ended without a result".to_owned(),
    }
}

pub(crate) fn of(count: Count) -> String {
    format!("{} of {}", percent(count.hits, count.trials), count.trials)
}

fn place(scope: &Scope) -> String {
    match scope {
        Scope::All => "for all users".to_owned(),
        Scope::Route(name) if scope.endpoint().is_some() => format!("at {name}"),
        Scope::Route(route) => format!("on the route {route}"),
        Scope::User(unit) => format!("for one user ({unit:06x})"),
        Scope::FirstVisits => "on first visits".to_owned(),
        Scope::Zone(zone) => format!("in the zone {zone}"),
        Scope::Envoy(node) => format!("at the Envoy {node}"),
    }
}

/// ` at GET /cart`, or nothing if the scope is not an endpoint.
pub(super) fn at_endpoint(scope: &Scope) -> String {
    scope
        .endpoint()
        .map(|it| format!(" at {}", it.name()))
        .unwrap_or_default()
}
