//! One service in full.

use ombre_api::builds::SlotsView;
use ombre_api::envoys::EnvoyView;
use ombre_api::experiments::Experiment;
use ombre_api::findings::HoldView;
use ombre_api::health::ServiceHealth;
use ombre_api::jobs::JobView;
use ombre_api::messages::Traffic;
use ombre_api::services::{JudgedWindow, ServiceDetail};
use ombre_api::timestamp::{rounded_span, short};
use ombre_api::whole::Whole;
use ombre_release::breaker::Circuit;
use ombre_release::duration::Moment;
use serde::Serialize;

use super::health;
use super::{not_running, traffic, urgent};
use crate::cli::table::{age, plain, table};

/// The parts of a judgement that only `--verbose` shows.
const INTERNALS: [&str; 8] = [
    "assessment",
    "score",
    "drift",
    "breach",
    "votes",
    "outage_tick",
    "outage_window",
    "trial",
];

/// One service in full. As JSON, the fields after `release` replace its own.
#[derive(Default, Serialize)]
pub(super) struct Report<'a> {
    #[serde(flatten)]
    pub(super) release: Option<Whole<ServiceDetail>>,
    pub(super) service: &'a str,
    pub(super) versions: Option<&'a [String]>,
    pub(super) traffic: Option<&'a [Traffic]>,
    pub(super) overrides: Option<&'a [String]>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) health: Option<&'a ServiceHealth>,
    pub(super) audiences: Option<&'a [String]>,
    pub(super) lanes: Option<&'a [String]>,
    pub(super) experiments: Option<&'a [Experiment]>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) slots: Option<&'a SlotsView>,
    pub(super) jobs: Vec<&'a JobView>,
    pub(super) silence: Option<&'a str>,
    pub(super) envoys_behind: Vec<&'a EnvoyView>,
    pub(super) needs_person: Vec<String>,
}

/// What needs a person, then where the traffic is and why, then what that is based on.
pub(super) fn text(report: &Report<'_>, verbose: bool, now: Moment) -> String {
    let text = urgent(report.needs_person.iter()) + &table(&rows(report, verbose, now));
    let versions = report.health.map(std::slice::from_ref).unwrap_or_default();
    let text = format!("{}\n\n{}", text.trim_end(), health::versions(versions));
    text.trim_end().to_owned()
}

fn rows(report: &Report<'_>, verbose: bool, now: Moment) -> Vec<[String; 2]> {
    let mut rows = Vec::new();
    let mut row = |name: &str, value: &str| rows.push([name, value].map(str::to_owned));
    let parts = report.traffic.unwrap_or_default();
    row("service", report.service);
    let measured = report.health.and_then(|it| health::split(it, parts));
    row("traffic", &measured.unwrap_or_else(|| traffic(parts)));
    for Traffic { version, by, .. } in parts.iter().filter(|it| !it.by.is_empty()) {
        row(&format!("  {version}"), &format!("by {}", by.join(" and ")));
    }
    if let Some(slots) = report.slots {
        row("slots", &slots.text);
    }
    for job in &report.jobs {
        row("job", &job.text);
    }
    for audience in report.audiences.unwrap_or_default() {
        row("audience", audience);
    }
    for lane in report.lanes.unwrap_or_default() {
        row("lane", lane);
    }
    for experiment in report.experiments.unwrap_or_default() {
        row(
            "experiment",
            &format!("{}, {}", experiment.name, experiment.line()),
        );
    }
    for found in report.overrides.unwrap_or_default() {
        row("override", found);
    }
    if let Some(silence) = report.silence {
        row("requests", silence);
    }
    let Some(detail) = &report.release else {
        row(
            "release",
            report.slots.map_or(
                "none: the service has no `rollout`",
                |_| "none: start one with `ombre release`",
            ),
        );
        return rows;
    };
    let release = &detail.release;
    if let Some(group) = &release.group {
        row("group", group);
    }
    let (since, age) = (short(release.since), age(Some(release.since), now));
    row("since", &format!("{since}, for {age}"));
    row("why", &release.why);
    row("next", &release.next);
    row("strategy", &release.by_itself);
    match release.local_breaker {
        Some(Circuit::Closed) => row("local breaker", "closed"),
        Some(_) => row(
            "local breaker",
            &format!(
                "open: {} serves the users of {}",
                release.stable, release.candidate
            ),
        ),
        None => {}
    }
    match not_running(release.envoys) {
        Some(text) => row("Envoys", &text),
        None if release.envoys.serving > 0 => row("Envoys", "up to date"),
        None => row("Envoys", "none connected"),
    }
    for EnvoyView { envoy, runs, .. } in &report.envoys_behind {
        row(&format!("  {}", envoy.id.name), &format!("runs {runs}"));
    }
    for HoldView { by, text, .. } in &release.holds {
        // The API keeps the older term in the name of a hold.
        let name = by.replace("fail-back", "rollback");
        row("held by", &format!("{name}: {text}"));
    }
    if !release.unconfirmed.is_empty() {
        row("waiting for", &release.unconfirmed.join(", "));
    }
    let log = detail.sync_log;
    if log.top > 0 {
        row(
            "sync log",
            &format!("{} of {} writes pending", log.waiting, log.top),
        );
    }
    for guardrail in &release.guardrails {
        row(
            "guardrail",
            &format!("{} {}", guardrail.status.name, guardrail.text),
        );
    }
    evidence(detail, &mut row);
    if verbose {
        let phase: &str = release.phase.into();
        row("phase", &format!("{phase}, writes: {}", release.writes));
        for part in INTERNALS {
            let value = release.judgement.as_ref().and_then(|it| it.json.get(part));
            if let Some(value) = value.filter(|value| !value.is_null()) {
                row(part, &plain(value));
            }
        }
    }
    rows
}

/// What both versions did, and how far each trigger is from a fail-back.
fn evidence(detail: &ServiceDetail, row: &mut impl FnMut(&str, &str)) {
    let release = &detail.release;
    let Some(judged) = &release.judgement else {
        return;
    };
    let route = judged
        .route
        .as_ref()
        .map_or_else(String::new, |route| format!(" on the route {route}"));
    for (sum, version) in [
        (judged.candidate, &release.candidate),
        (judged.stable, &release.stable),
    ] {
        let (requests, errors, slow, timed) = (sum.requests, sum.errors, sum.slow, sum.timed);
        let mut counts = format!("{requests} requests{route}, {errors} failed");
        if timed > 0 {
            counts = format!("{counts}, {slow} of {timed} slow");
        }
        if sum.absent > 0 {
            counts = format!("{counts}, {} unknown", sum.absent);
        }
        let window = window(judged);
        row(version, &format!("{counts} in the last {window}"));
    }
    for detail in &detail.details {
        row(&detail.topic, &detail.text);
    }
    for trigger in &release.triggers {
        row(&trigger.trigger, &trigger.text);
    }
}

/// The span of the current analysis.
pub(in crate::cli) fn window(judged: &JudgedWindow) -> String {
    judged
        .span
        .parse()
        .map_or_else(|_| judged.span.clone(), rounded_span)
}
