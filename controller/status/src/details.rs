//! What the totals of a judgement do not show: failures by kind and by route, both latencies, and the users who are set
//! aside.

use std::collections::BTreeMap;

use ombre_api::findings::DetailView;
use ombre_release::evidence::{Breakdown, Concern, Outlier, Precedent, RouteCheck, Side, Symptom};
use ombre_release::finding::Scope;
use ombre_release::fleet::Attempt;
use ombre_release::judge::{Judgement, LatencyCheck, Percentiles};
use ombre_release::samples::Ending;

use super::findings::{differences, finding};
use super::numbers::{fraction, percent, rounded};

/// A smaller part of a version's requests that is not compared is not mentioned.
const NOTABLE: f64 = 0.01;

/// All details of a judgement.
pub fn details(judgement: &Judgement, attempt: &Attempt) -> Vec<DetailView> {
    let mut all = Vec::new();
    // What is accepted or disabled has no finding.
    let has = |scope: Scope| {
        judgement
            .findings
            .iter()
            .any(|finding| finding.scope == scope)
    };
    let mut add = |topic: &'static str, text: Option<String>, holds| {
        all.extend(text.map(|text| DetailView {
            topic: topic.into(),
            text,
            holds,
        }));
    };
    if let Some(check) = &judgement.latency {
        let is_slower =
            check.over_limit || check.slower.is_some() && judgement.drift == check.slower;
        add("latency", latencies(check, attempt), is_slower);
    }
    if let Some(breakdown) = &judgement.breakdown {
        add("failures", failures(breakdown, attempt), false);
        for check in &breakdown.routes {
            let holds = check.holds && has(Scope::Route(check.route.clone()));
            add("route", Some(route(check, attempt)), holds);
        }
        for found in &breakdown.outliers {
            add(
                "user",
                Some(outlier(found, attempt)),
                found.holds && has(Scope::User(found.unit)),
            );
        }
        add("misrouted", misrouted(breakdown, attempt), true);
        add("not compared", undecided(breakdown, attempt), false);
    }
    for found in differences(judgement) {
        add(found.check.into(), Some(finding(found, attempt)), true);
    }
    all
}

/// What a concern is about.
pub(super) fn concern(
    concern: Concern,
    judgement: &Judgement,
    attempt: &Attempt,
) -> Option<String> {
    let none = Breakdown::default();
    let breakdown = judgement.breakdown.as_ref().unwrap_or(&none);
    let clauses: Vec<String> = match concern {
        Concern::Difference => differences(judgement)
            .filter(|found| concern.covers(found))
            .map(|found| finding(found, attempt))
            .collect(),
        Concern::Misrouted => misrouted(breakdown, attempt).into_iter().collect(),
        Concern::Route => {
            let routes = breakdown.routes.iter().filter(|it| it.holds);
            let endpoints = differences(judgement).filter(|found| concern.covers(found));
            let endpoints = endpoints.map(|found| finding(found, attempt));
            routes
                .map(|it| route(it, attempt))
                .chain(endpoints)
                .collect()
        }
        Concern::Users => {
            let outliers = breakdown.outliers.iter().filter(|it| it.holds);
            outliers.map(|it| outlier(it, attempt)).collect()
        }
    };
    (!clauses.is_empty()).then(|| clauses.join("; "))
}

/// How the candidate's errors came about: `hosts were unreachable (80%), it answered with server errors (20%)`.
pub(super) fn kinds(breakdown: &Breakdown) -> Option<String> {
    let is_error = |(ending, _): &(Ending, u64)| ending.is_failure() || breakdown.hangs.candidate;
    let errors = most_first(&breakdown.failures.candidate);
    let errors: Vec<_> = errors.into_iter().filter(is_error).collect();
    let all = errors.iter().fold(0u64, |sum, it| sum.saturating_add(it.1));
    let clauses = errors.iter().map(|&(ending, count)| match count == all {
        true => words(ending).1.to_owned(),
        false => format!("{} ({})", words(ending).1, percent(count, all)),
    });
    (all > 0).then(|| clauses.collect::<Vec<_>>().join(", "))
}

/// A kind of failure after a count, and as a clause.
const fn words(ending: Ending) -> (&'static str, &'static str) {
    match ending {
        Ending::Retried => ("retried", "attempts failed and were retried"),
        Ending::Rescued => ("rescued", "failed reads were rescued by the stable version"),
        Ending::ShortCircuited => ("short-circuited", "its local breaker was open"),
        Ending::Broken => ("cut off", "responses were cut off"),
        Ending::TimedOut => ("timed out", "requests timed out"),
        Ending::Unreachable => ("unreachable", "hosts were unreachable"),
        Ending::Abandoned => ("abandoned", "clients gave up waiting"),
        Ending::Stalled => ("stalled", "streams stalled or were cancelled"),
        Ending::PolicyError => (
            "matching `degrade.errors`",
            "responses matched `degrade.errors`",
        ),
        Ending::ServerError => ("with a server error", "it returned server errors"),
        ending => (ending.name(), ending.name()),
    }
}

fn most_first(failures: &BTreeMap<Ending, u64>) -> Vec<(Ending, u64)> {
    let mut all: Vec<_> = failures.iter().map(|(it, count)| (*it, *count)).collect();
    all.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    all
}

fn name(side: Side, attempt: &Attempt) -> &str {
    match side {
        Side::Candidate => &attempt.candidate,
        Side::Stable => &attempt.stable,
    }
}

/// One clause for each version, or `missing` in its place. `None` when there is nothing to say of either.
fn of_both(
    attempt: &Attempt,
    missing: &str,
    clause: impl Fn(Side) -> Option<String>,
) -> Option<String> {
    let clauses = Side::BOTH.map(|side| (name(side, attempt), clause(side)));
    clauses.iter().any(|(_, it)| it.is_some()).then(|| {
        let clauses =
            clauses.map(|(name, it)| format!("{name}: {}", it.as_deref().unwrap_or(missing)));
        clauses.join("; ")
    })
}

fn latencies(check: &LatencyCheck, attempt: &Attempt) -> Option<String> {
    of_both(attempt, "not measured", |side| {
        let found: Percentiles = match side {
            Side::Candidate => check.candidate?,
            Side::Stable => check.stable?,
        };
        let [p50, p95, p99] = [found.p50_ms, found.p95_ms, found.p99_ms].map(rounded);
        Some(format!("P50 {p50}ms, P95 {p95}ms, P99 {p99}ms"))
    })
}

fn failures(breakdown: &Breakdown, attempt: &Attempt) -> Option<String> {
    of_both(attempt, "none", |side| {
        let kinds = most_first(&breakdown.failures[side]).into_iter();
        let kinds =
            kinds.map(
                |(ending, count)| match ending.is_failure() || breakdown.hangs[side] {
                    true => format!("{count} {}", words(ending).0),
                    false => format!("{count} {} (not counted as errors)", words(ending).0),
                },
            );
        Some(kinds.collect::<Vec<_>>().join(", ")).filter(|it| !it.is_empty())
    })
}

const fn verb(symptom: Symptom) -> &'static str {
    match symptom {
        Symptom::Failed => "failed",
        Symptom::Abandoned => "were abandoned",
        Symptom::Slow => "were slow",
        Symptom::Refused => "got a 4xx or a redirect",
        Symptom::Slower => "took much longer than usual",
        Symptom::Faster => "took much less time than usual",
    }
}

fn on_route(route: &str) -> String {
    match route {
        "" => "on other routes".to_owned(),
        route => format!("on the route {route}"),
    }
}

fn route(check: &RouteCheck, attempt: &Attempt) -> String {
    let RouteCheck { hits, requests, .. } = check;
    format!(
        "{}, {} of the last {} requests to {} {} ({}: {} of {})",
        on_route(&check.route),
        hits.candidate,
        requests.candidate,
        attempt.candidate,
        verb(check.symptom),
        attempt.stable,
        hits.stable,
        requests.stable
    )
}

fn outlier(outlier: &Outlier, attempt: &Attempt) -> String {
    let other = name(outlier.version.other(), attempt);
    let verdict = match outlier.on_other_version {
        Precedent::Well => format!("they count, because this user had no such problem on {other}"),
        Precedent::Unknown => "they are excluded".to_owned(),
        Precedent::Alike => format!("they are excluded, because the same happened on {other}"),
    };
    format!(
        "{} of the last {} requests from one user of {} ({:06x}) {} while other users succeed: {verdict}",
        outlier.hits,
        outlier.requests,
        name(outlier.version, attempt),
        outlier.unit,
        verb(outlier.symptom)
    )
}

/// What Envoy lacks when it does not route to a candidate, and the fix.
pub(super) fn missing_route(candidate: &str) -> String {
    format!(
        "run `ombre init` again and reload Envoy, to add the missing cluster specifier key or twin for {candidate}, and check that its cluster exists"
    )
}

pub(super) fn misrouted(breakdown: &Breakdown, attempt: &Attempt) -> Option<String> {
    let routes = breakdown.misrouted.iter();
    let routes = routes.map(|(route, count)| format!("{count} {}", on_route(route)));
    let routes = routes.collect::<Vec<_>>().join(", ");
    let candidate = &attempt.candidate;
    (!routes.is_empty()).then(|| {
        let fix = missing_route(candidate);
        format!("requests for {candidate} were misrouted to another cluster: {routes}; {fix}")
    })
}

fn undecided(breakdown: &Breakdown, attempt: &Attempt) -> Option<String> {
    let parts = of_both(attempt, "none", |side| {
        let part = breakdown.undecided[side];
        (part >= NOTABLE).then(|| fraction(part))
    })?;
    Some(format!(
        "requests after a rollback, without a unit, or pinned to a version. {parts}"
    ))
}
