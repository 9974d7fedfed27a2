//! The health and the live traffic of versions.

use std::time::{Duration, UNIX_EPOCH};

use ombre_api::health::{ServiceHealth, VersionHealth};
use ombre_api::messages::Traffic;
use ombre_api::timestamp;
use ombre_runtime::terminal::escaped;

use crate::cli::table::{NOTHING, optional, table};

/// The measured split, if clients reach a version that the shares of users do not name.
pub(super) fn split(health: &ServiceHealth, planned: &[Traffic]) -> Option<String> {
    let versions = health.versions.iter();
    let served = versions.filter_map(|it| Some((&it.version, it.share.filter(|it| *it >= 0.5)?)));
    let is_planned = |version: &String| planned.iter().any(|it| it.version == *version);
    let parts = served
        .clone()
        .map(|(version, share)| format!("{version} {share:.0}%"));
    let is_other = served.clone().any(|(version, _)| !is_planned(version));
    is_other.then(|| format!("{} of requests", Vec::from_iter(parts).join(", ")))
}

/// A row for each version of the services that have requests, or a fault.
pub(super) fn versions(all: &[ServiceHealth]) -> String {
    let heads = [
        "SERVICE", "VERSION", "HEALTH", "SHARE", "REQ/S", "ERRORS", "P95",
    ];
    let mut rows = vec![heads.map(str::to_owned)];
    let is_active = |it: &VersionHealth| it.share.is_some() || it.message.is_some();
    for service in all.iter().filter(|it| it.versions.iter().any(is_active)) {
        let front = all
            .iter()
            .find(|it| Some(&it.service) == service.front.as_ref());
        if front.is_none_or(|it| !it.versions.iter().any(is_active)) {
            rows.extend(
                service
                    .versions
                    .iter()
                    .flat_map(|it| with_slots(all, service, it)),
            );
        }
    }
    let figures = if rows.len() > 1 {
        table(&rows)
    } else {
        String::new()
    };
    let uncounted = all.first().map(|it| &*it.uncounted_envoys);
    let deprecated = String::from_iter(all.iter().flat_map(deprecated));
    figures + &deprecated + &not_counted(uncounted.unwrap_or_default())
}

/// The row of a version, and those of its member's slots. Their shares are of the front's requests.
fn with_slots(
    all: &[ServiceHealth],
    service: &ServiceHealth,
    version: &VersionHealth,
) -> Vec<[String; 7]> {
    let has_members = service.versions.iter().any(|it| it.member.is_some());
    let mut own = version.clone();
    if let Some(api) = version
        .api
        .as_ref()
        .filter(|api| has_members && **api != version.version)
    {
        own.version = format!("{} ({api})", version.version);
    }
    let member = all
        .iter()
        .find(|it| Some(&it.service) == version.member.as_ref());
    let slots = member.into_iter().flat_map(|member| {
        member.versions.iter().map(|slot| {
            let mut slot = slot.clone();
            slot.share = slot
                .share
                .zip(version.share)
                .map(|(own, whole)| own * whole / 100.0);
            row(&format!("  {}", member.service), &slot)
        })
    });
    [row(&service.service, &own)]
        .into_iter()
        .chain(slots)
        .collect()
}

/// A line for each deprecated API version.
fn deprecated(service: &ServiceHealth) -> impl Iterator<Item = String> {
    service.deprecated.iter().map(|version| {
        let last = match version.last_request_at {
            Some(at) => format!(
                "the last one came at {}",
                timestamp::text(UNIX_EPOCH + Duration::from_millis(at))
            ),
            None => "no user has asked since the controller started".to_owned(),
        };
        let (name, api, requests) = (&service.service, &version.api, version.requests);
        format!("deprecated: {api} of {name} had {requests} requests in the last minute; {last}\n")
    })
}

fn row(service: &str, version: &VersionHealth) -> [String; 7] {
    let traffic = &version.traffic;
    let health = match version.guard.as_deref() {
        Some(guard @ ("degraded" | "recovering")) => guard.to_owned(),
        _ if version.is_slow && version.health == "serving" => "slow".to_owned(),
        _ => version.health.replace('_', " "),
    };
    [
        service.to_owned(),
        version.version.clone(),
        health,
        optional(version.share.map(|share| format!("{share:.0}%"))),
        match version.share {
            Some(_) => format!("{:.1}", traffic.requests_per_second),
            None => NOTHING.to_owned(),
        },
        optional(traffic.errors.map(|errors| format!("{errors:.1}%"))),
        optional(traffic.p95_ms.map(|p95| format!("{p95:.0}ms"))),
    ]
}

fn not_counted(envoys: &[String]) -> String {
    let which = match envoys {
        [] => return String::new(),
        [one] => format!("the Envoy {}", escaped(one)),
        [first, others @ ..] => format!("{} and {} more Envoys", escaped(first), others.len()),
    };
    format!(
        "not counted: the requests at {which}, which are not moved by `degrade_to` either; the filter's reports do not arrive, so check Envoy's log\n"
    )
}
