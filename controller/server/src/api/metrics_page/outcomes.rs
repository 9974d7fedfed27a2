//! The metrics of what a release's totals do not show. A service has at most eight routes here.

use std::fmt;

use ombre_engine::ServiceView;
use ombre_release::breaker::Circuit;
use ombre_release::evidence::{Concern, Side};
use ombre_release::samples::Ending;
use strum::VariantArray;

use super::encoder::SampleEncoder;

type Label<'a> = (&'static str, &'a str);

pub(super) fn write(all: &[ServiceView], out: &mut SampleEncoder<'_>) -> fmt::Result {
    let sides = || all.iter().flat_map(|it| Side::BOTH.map(|side| (it, side)));
    out.counters(
        "release_requests",
        "Requests reported by filters, by side (candidate or stable) and ending, such as ok, server_error, broken or abandoned",
        sides().flat_map(|(release, side)| requests(release, side)),
    )?;
    out.gauges(
        "release_latency_seconds",
        "Latency in the last evaluation, by side (candidate or stable) and percentile (50, 95 or 99)",
        sides()
            .filter_map(|(it, side)| latencies(it, side))
            .flatten(),
    )?;
    out.gauges(
        "release_route_affected_ratio",
        "Fraction of a route's recent requests with a symptom (failed, abandoned, slow or refused), by side (candidate or stable), for at most eight routes per service",
        sides().flat_map(|(release, side)| routes(release, side)),
    )?;
    out.gauges(
        "release_users_set_aside",
        "Outlier users whose requests are excluded from the evidence, by side (candidate or stable)",
        sides().map(|(release, side)| {
            let breakdown = release.judgement.iter().flat_map(|it| &it.breakdown);
            let outliers = breakdown.flat_map(|it| &it.outliers);
            let aside = outliers.filter(|it| it.set_aside && it.version == side);
            (labels(release, side), aside.count())
        }),
    )?;
    out.gauges(
        "release_local_breaker_open",
        "1 while the local breaker of any Envoy sends the candidate's users to the stable version",
        all.iter().map(|release| {
            let labels: [Label<'_>; 1] = [("service", &release.service)];
            (
                labels,
                u64::from(release.local_breaker == Some(Circuit::Open)),
            )
        }),
    )?;
    out.gauges(
        "release_concern",
        "1 while a concern (users, route or misrouted) holds the ramp, even if the totals look healthy",
        all.iter().flat_map(|release| {
            Concern::VARIANTS.iter().map(move |concern| {
                let mut found = release.judgement.iter().flat_map(|it| it.concerns());
                let labels: [Label<'_>; 2] =
                    [("service", &release.service), ("concern", concern.into())];
                (labels, u64::from(found.any(|it| it == *concern)))
            })
        }),
    )
}

fn labels(release: &ServiceView, side: Side) -> [Label<'_>; 2] {
    [("service", &release.service), ("side", side.into())]
}

/// Every ending once there is any, so that the first failure is an increase.
fn requests(release: &ServiceView, side: Side) -> impl Iterator<Item = ([Label<'_>; 3], u64)> {
    let ([service, of_side], endings) = (labels(release, side), &release.metrics.endings);
    let has_any = !(endings.candidate.is_empty() && endings.stable.is_empty());
    let all = Ending::ALL.into_iter().filter(move |_| has_any);
    all.map(move |ending| {
        let count = endings[side].get(&ending).copied().unwrap_or(0);
        ([service, of_side, ("ending", ending.name())], count)
    })
}

fn latencies(release: &ServiceView, side: Side) -> Option<[([Label<'_>; 3], f64); 3]> {
    let check = release.judgement.as_ref()?.latency?;
    let found = match side {
        Side::Candidate => check.candidate?,
        Side::Stable => check.stable?,
    };
    let [service, side] = labels(release, side);
    let all = [
        ("50", found.p50_ms),
        ("95", found.p95_ms),
        ("99", found.p99_ms),
    ];
    Some(all.map(|(name, millis)| ([service, side, ("percentile", name)], millis / 1e3)))
}

fn routes(release: &ServiceView, side: Side) -> impl Iterator<Item = ([Label<'_>; 4], f64)> {
    let [service, of_side] = labels(release, side);
    let breakdown = release.judgement.iter().flat_map(|it| &it.breakdown);
    let checks = breakdown.flat_map(|it| &it.routes);
    checks.filter_map(move |check| {
        let symptom: Label<'_> = ("symptom", check.symptom.into());
        let labels = [service, ("route", check.route.as_str()), of_side, symptom];
        let ratio = ombre_release::wilson::ratio(check.hits[side], check.requests[side])?;
        Some((labels, ratio))
    })
}
