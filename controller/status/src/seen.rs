//! What was seen of a build: what its requests rule out, and what they cannot.

use ombre_plan::outcomes::{Ending, Endpoint};
use ombre_release::caveats::Omissions;
use ombre_release::evidence::{Coverage, EndpointRow, EndpointTable, Seen, Sides, Traffic};
use ombre_release::fleet::Member;
use ombre_release::verdict::Rule;
use ombre_release::wilson;

use super::jobs::untested_streams;
use super::numbers::upper_bound;
use super::verdict::{doubt, stable_fault};

const MOST_NAMED: usize = 5;
/// The estimate of the users is reliable up to this number.
const MOST_USERS: f64 = 1000.0;

/// Its table, with what limits that evidence.
pub fn table(member: &Member) -> EndpointTable {
    let Sides { candidate, stable } = member.traffic();
    let mut table = member.endpoints();
    if stable.is_anonymous() {
        table.warnings.push("most requests have no ID or cookie, so a client may alternate between the builds: unless they are first visits, add a header or a `claim` that identifies it to `unit`, or `{ header: \":address\" }`; if they come from another service, list that in `behind` instead".to_owned());
    }
    if member.terms.has_moved_pages {
        table.warnings.push("none of its users loaded a page, so some open pages were moved to the candidate: failures may mean that old pages cannot use the new build".to_owned());
    }
    let is_hashed =
        |row: &EndpointRow| Endpoint::parse(&row.endpoint).is_some_and(|it| it.is_hashed_file());
    if member.terms.lacks_rescue && table.rows.iter().any(is_hashed) {
        table.warnings.push("`degrade.rescue` is off, so a CDN or a second host name may ask one build for the other's hashed files and get 404: add `rescue: {}` to `degrade`, or upload the files before the release".to_owned());
    }
    if candidate.unreadable > 0 {
        table.warnings.push("some calls have their result in a body that ombre cannot read, because it is over 4 MiB, beyond the budget for decoding, or in an unknown encoding: let Envoy compress instead, or add `unreadable` to `degrade.disable`".to_owned());
    }
    table
}

/// Why a build was withdrawn at its deadline.
pub(super) fn inconclusive(member: &Member) -> String {
    let within = member.terms.within.unwrap_or_default();
    if let Some(doubt) = doubt(member) {
        if member.rule() == Some(Rule::Slowdown) {
            return format!(
                "still much slower after its warm-up: {doubt}{}",
                remarks(member)
            );
        }
        return format!("inconclusive after {within}: {doubt}{}", remarks(member));
    }
    let Seen {
        failures, traffic, ..
    } = member.seen();
    let traffic = traffic.candidate;
    let reason = match member.judgement.as_ref().and_then(|it| it.route.as_ref()) {
        _ if traffic.is_hollow() && traffic.unreadable > 0 => "none of its responses showed a success".to_owned(),
        _ if failures.trials == 0 || traffic.is_hollow() && traffic.graphql_errors == 0 => {
            "it needs traffic, or `rollout.on_no_traffic: promote`; if neither slot has users, a `--smoke` test counts too".to_owned()
        }
        Some(route) => format!("the critical route {route} had too few successful requests"),
        None => "it had no successful request, or a guardrail or its hosts held the ramp".to_owned(),
    };
    format!(
        "inconclusive after {within}: {reason}. {}{}",
        counted(member),
        remarks(member)
    )
}

/// The evidence for a promotion.
pub(super) fn seen(member: &Member) -> String {
    if member.has_only_smoke_test() {
        let text = "No user reached it, so its smoke test counts as its traffic";
        return format!("{text}{}", remarks(member));
    }
    let mut text = counted(member);
    if member.traffic().candidate.is_hollow() && !member.terms.promotes_unreached {
        text += ". Warning: nothing shows that it works; set `rollout.on_no_traffic: withdraw`, or run a smoke test with `--smoke`";
    }
    if let [only] = &member.endpoints().rows[..]
        && only.endpoint == "GET /"
    {
        text += ". Only GET / was requested, possibly by a monitor";
    }
    if member.release.record.lacks_streams {
        text += &format!(". Warning: {}", untested_streams("this one"));
    }
    for sentence in [covered, super::contract::compared] {
        text.extend(sentence(member).map(|it| format!(". {it}")));
    }
    for change in member.minor_changes().iter().take(MOST_NAMED) {
        text += &format!(". {change}");
    }
    text += &remarks(member);
    if member
        .stable_fault()
        .is_some_and(|it| it.grown_from.is_some())
    {
        let stable = &member.names().stable;
        text += &format!(
            ". Warning: a rollback may not be safe, because {stable} may be unable to read this build's data"
        );
    }
    text
}

/// How much of the traffic its endpoints stand for. `None` without a sample of them.
fn covered(member: &Member) -> Option<String> {
    let Coverage { requests, thin, .. } = member.coverage();
    let percent = requests
        .hits
        .saturating_mul(100)
        .checked_div(requests.trials)?;
    let mut text = format!("The compared endpoints have {percent}% of the sampled requests");
    if let Some(named) = thin.chunks(MOST_NAMED).next() {
        text += &format!("; it had too few users at {}", named.join(", "));
    }
    if thin.len() > MOST_NAMED {
        text += &format!(" and {} more", thin.len() - MOST_NAMED);
    }
    Some(text)
}

/// The requests that its counts lack.
pub(super) fn left_out(member: &Member, omissions: Omissions) -> String {
    let compared = member.seen().failures;
    let count = |is_counted: fn(Ending) -> bool| -> u64 {
        member
            .endings()
            .candidate
            .iter()
            .filter(|(ending, _)| is_counted(**ending))
            .map(|(_, count)| count)
            .sum()
    };
    let mut text = String::new();
    let others = count(|it| it != Ending::Misrouted).saturating_sub(compared.trials);
    if others > 0 {
        let failed = count(Ending::is_failure).saturating_sub(compared.hits);
        text += &format!(". It failed {failed} of {others} more requests, which were not compared");
    }
    if omissions.excused > 0 {
        text += &format!(
            ". {} failed or refused requests of lanes and failovers were not counted",
            omissions.excused
        );
    }
    if member.release.observe_until.is_some() {
        text += ". The controller restarted meanwhile, so some earlier requests are missing";
    }
    text
}

/// The requests and users of the build, and the error ratio that they rule out.
fn counted(member: &Member) -> String {
    let Seen {
        failures,
        users,
        traffic,
        ..
    } = member.seen();
    let Traffic {
        probes,
        unreadable,
        real,
        graphql_errors,
        ..
    } = traffic.candidate;
    let requests = failures.trials.saturating_sub(probes).max(failures.hits);
    let users = match users.estimate() {
        _ if traffic.stable.is_anonymous() => ", most of them without an identity".to_owned(),
        ..0.5 => String::new(),
        ..1.5 => " from one user".to_owned(),
        MOST_USERS.. => format!(" from over {MOST_USERS} users"),
        users => format!(" from about {:.0} users", users.min(requests as f64)),
    };
    let failed = format!("It failed {} of {requests} requests{users}", failures.hits);
    match wilson::upper(failures.hits, requests) {
        _ if failures.trials == 0 => "No request to it was counted".to_owned(),
        _ if unreadable > 0 => format!(
            "The results of {unreadable} of {} sampled requests were in bodies that it could not read, so its error ratio is unknown",
            real.saturating_add(unreadable)
        ),
        _ if real == 0 && probes > 0 && !member.declared().is_empty() => {
            format!("Its {probes} requests were only probes or declared refusals")
        }
        _ if real == 0 && probes > 0 => {
            format!("Only {probes} health checks or other probes reached it")
        }
        _ if graphql_errors > 0 => format!(
            "{graphql_errors} of its {real} sampled requests got GraphQL errors (stable: {} of {}), and {} failed otherwise",
            traffic.stable.graphql_errors, traffic.stable.real, failures.hits
        ),
        0.99.. => failed,
        most => format!(
            "{failed}, which rules out an error ratio above {} (counting 5xx, gRPC errors, timeouts, resets and `degrade.errors`, but no error pages with status 200)",
            upper_bound(most)
        ),
    }
}

/// The endpoints that it never served, the users who were left out, and a fault of the stable version.
fn remarks(member: &Member) -> String {
    let seen = member.seen();
    let mut text = String::new();
    if let Some(named) = seen.unserved.chunks(MOST_NAMED).next() {
        text += &format!(". It never served {}", named.join(", "));
    }
    if seen.unserved.len() > MOST_NAMED {
        text += &format!(" and {} more", seen.unserved.len() - MOST_NAMED);
    }
    for unit in member.excused_users() {
        text += &format!(". One user ({unit:06x}) fails on both builds, and was not counted");
    }
    if let Some(fault) = stable_fault(member) {
        text += &format!("; {fault}");
    }
    text
}
