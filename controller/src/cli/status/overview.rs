//! All services, a line each, below what needs a person.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use ombre_api::envoys::Presence;
use ombre_api::messages::Service;
use ombre_api::services::{ReleaseList, ReleaseView};
use ombre_api::status::Status;
use ombre_plan::filter_kind::FilterKind;
use ombre_release::breaker::Circuit;
use ombre_release::duration::Moment;
use ombre_runtime::terminal::escaped;

use super::{health, not_running, traffic, urgent};
use crate::cli::table::{age, optional, table};

/// What needs a person comes first: at night an operator needs nothing else.
pub(super) fn text(status: &Status, all: &ReleaseList, verbose: bool, now: Moment) -> String {
    let parts = [
        urgent(status.needs_person.iter().map(|it| &it.text)),
        services(status, all, verbose, now),
        health::versions(&status.health),
        breakers(all),
        envoys(status),
        controllers(status).unwrap_or_default(),
    ];
    let parts = parts.iter().map(|part| part.trim_end());
    let parts = parts.filter(|part| !part.is_empty());
    parts.collect::<Vec<_>>().join("\n\n")
}

fn services(status: &Status, all: &ReleaseList, verbose: bool, now: Moment) -> String {
    let Some(policy) = &status.policy else {
        return "there is no policy yet: all requests go to Envoy's default cluster".to_owned();
    };
    let heads = ["SERVICE", "TRAFFIC", "FOR", "PHASE", "MESSAGE"];
    let mut rows = vec![heads.map(str::to_owned)];
    let releases: BTreeMap<_, _> = all.services.iter().map(|it| (&it.service, it)).collect();
    let health: BTreeMap<_, _> = status.health.iter().map(|it| (&it.service, it)).collect();
    for service in &policy.services {
        let measured = health
            .get(&service.name)
            .and_then(|it| health::split(it, &service.traffic));
        let release = releases.get(&service.name).copied();
        rows.push([
            service.name.clone(),
            measured.unwrap_or_else(|| traffic(&service.traffic)),
            age(release.map(|it| it.since), now),
            optional(release.map(|it| it.phase.shown(it.share))),
            line(service, release),
        ]);
    }
    if rows.len() == 1 {
        return "the policy has no service".to_owned();
    }
    if verbose {
        return table(&rows);
    }
    let rows: Vec<[String; 4]> = rows
        .into_iter()
        .map(|[name, traffic, since, _, why]| [name, traffic, since, why])
        .collect();
    table(&rows)
}

/// Why the traffic is where it is, and what comes next.
fn line(service: &Service, release: Option<&ReleaseView>) -> String {
    let mut parts = Vec::new();
    if let Some(release) = release {
        parts.extend(Some(release.why.clone()).filter(|why| !why.is_empty()));
        parts.push(format!("next: {}", release.next));
        parts.extend(not_running(release.envoys));
    } else if let Some(slots) = &service.slots {
        parts.push(slots.text.clone());
    } else {
        let by = Vec::from_iter(service.traffic.iter().flat_map(|it| it.by.clone()));
        parts.push(format!("by {}", by.join(" and ")));
    }
    parts.extend(service.overrides.iter().chain(&service.silence).cloned());
    let experiments = service.experiments.iter();
    parts
        .extend(experiments.map(|it| format!("experiment {} {}", it.name, <&str>::from(it.state))));
    parts.join("; ")
}

/// The controllers that share a database, if there are any.
pub(in crate::cli) fn controllers(status: &Status) -> Option<String> {
    let all = status.controllers.iter();
    let all = Vec::from_iter(all.map(|it| format!("{} ({})", escaped(&it.name), it.state)));
    (!all.is_empty()).then(|| format!("controllers: {}", all.join(", ")))
}

fn breakers(all: &ReleaseList) -> String {
    let mut text = String::new();
    for cluster in &all.clusters {
        if cluster.state != Circuit::Closed {
            let name = escaped(&cluster.breaker.cluster_name);
            let _ = writeln!(
                text,
                "most recent requests to the cluster {name} failed: its traffic is not increased automatically until it recovers"
            );
        }
    }
    text
}

fn envoys(status: &Status) -> String {
    let serving = status
        .envoys
        .iter()
        .filter(|it| it.envoy.presence == Presence::Serving);
    let (behind, following): (Vec<_>, Vec<_>) = serving.partition(|it| it.behind_since.is_some());
    let all = behind.iter().chain(&following).map(|it| &it.envoy);
    let modules = all
        .clone()
        .filter(|envoy| envoy.filter == Some(FilterKind::Module));
    let text = match (behind.len(), following.len()) {
        (0, 0) => "no Envoy is connected".to_owned(),
        (0, 1) => "1/1 Envoys up to date".to_owned(),
        (0, all) => format!("{all}/{all} Envoys up to date"),
        (behind, following) => format!(
            "{behind} of {} Envoys are behind: see `ombre envoys`",
            behind + following
        ),
    };
    let text = match modules.count() {
        0 => text,
        modules => format!("{text} ({modules} with the dynamic module)"),
    };
    let mut others = all.filter_map(|envoy| {
        let release = envoy
            .release
            .as_ref()
            .filter(|it| Some(it.as_str()) != status.version.split(' ').next())?;
        Some(format!(
            "{} ({})",
            escaped(&envoy.id.name),
            escaped(release)
        ))
    });
    match (others.next(), others.count()) {
        (None, _) => text,
        (Some(first), 0) => format!("{text}; the filter of another release runs on {first}"),
        (Some(first), more) => {
            format!("{text}; the filter of another release runs on {first} and {more} more")
        }
    }
}
