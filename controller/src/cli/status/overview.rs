//! All services, a line each, below what needs a person.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use ombre_release::duration::Moment;
use serde_json::Value;

use super::{not_running, traffic};
use crate::cli::output::URGENT;
use crate::cli::table::{NOTHING, age, field, items, plain, table};

/// What needs a person comes first: at night an operator needs nothing else.
pub(super) fn text(answer: &Value, verbose: bool, now: Moment) -> String {
    let parts = [
        needs_person(answer),
        services(answer, verbose, now),
        breakers(answer),
        envoys(answer),
    ];
    let parts = parts.iter().map(|part| part.trim_end());
    let parts = parts.filter(|part| !part.is_empty());
    parts.collect::<Vec<_>>().join("\n\n")
}

fn needs_person(answer: &Value) -> String {
    let mut text = String::new();
    for found in items(answer, "needs_person") {
        if text.is_empty() {
            let _ = writeln!(text, "{URGENT}");
        }
        let _ = writeln!(text, "  {}", field(found, "/text"));
    }
    text
}

fn services(answer: &Value, verbose: bool, now: Moment) -> String {
    let services = answer.pointer("/policy/services").and_then(Value::as_array);
    let Some(services) = services else {
        return "there is no policy yet: all requests go to Envoy's default cluster".to_owned();
    };
    let heads = [
        "SERVICE",
        "TRAFFIC",
        "FOR",
        "PHASE",
        "WHY, AND WHAT COMES NEXT",
    ];
    let mut rows = vec![heads.map(str::to_owned)];
    let releases = items(answer, "services").map(|it| (field(it, "/service"), it));
    let releases: BTreeMap<String, &Value> = releases.collect();
    for service in services {
        let name = field(service, "/name");
        let release = releases.get(&name).copied();
        let since = release.and_then(|release| release.get("since"));
        let phase = release.map_or_else(|| NOTHING.to_owned(), |it| field(it, "/phase"));
        rows.push([
            name,
            traffic(service),
            age(since, now),
            phase,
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
fn line(service: &Value, release: Option<&Value>) -> String {
    let mut parts = match release {
        Some(release) => {
            let next = format!("next: {}", field(release, "/next"));
            let why = field(release, "/why");
            let why = Some(why).filter(|why| !why.is_empty());
            why.into_iter()
                .chain([next])
                .chain(not_running(release))
                .collect()
        }
        None => {
            let by = items(service, "traffic").flat_map(|part| items(part, "by"));
            let by: Vec<String> = by.map(plain).collect();
            vec![format!("by {}", by.join(" and "))]
        }
    };
    parts.extend(items(service, "overrides").map(plain));
    let silence = service.get("silence").filter(|silence| !silence.is_null());
    parts.extend(silence.map(plain));
    parts.join("; ")
}

fn breakers(answer: &Value) -> String {
    let mut text = String::new();
    for cluster in items(answer, "clusters") {
        let state = field(cluster, "/state");
        if state != "closed" {
            let name = field(cluster, "/cluster_name");
            let _ = writeln!(
                text,
                "most requests to the cluster {name} have just failed: no release gives it more traffic by itself until some succeed"
            );
        }
    }
    text
}

fn envoys(answer: &Value) -> String {
    let serving = items(answer, "envoys").filter(|envoy| field(envoy, "/presence") == "serving");
    let (behind, following): (Vec<&Value>, Vec<&Value>) =
        serving.partition(|envoy| !envoy["behind_since"].is_null());
    let all = behind.iter().chain(&following);
    let modules = all.filter(|envoy| field(envoy, "/filter") == "module");
    let text = match (behind.len(), following.len()) {
        (0, 0) => "no Envoy is connected".to_owned(),
        (0, 1) => "1 Envoy serves, and runs what was decided last".to_owned(),
        (0, all) => format!("{all} Envoys serve, and all run what was decided last"),
        (behind, following) => format!(
            "{behind} of {} Envoys do not run what was decided last: `ombre envoys`",
            behind + following
        ),
    };
    match modules.count() {
        0 => text,
        modules => format!("{text} ({modules} with the dynamic module)"),
    }
}
