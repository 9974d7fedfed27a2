//! What does no harm yet: a certificate that ends soon, an old access file, an Envoy that does not fit the policy.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use ombre_api::messages::{Controller, ControllerState};
use ombre_api::timestamp::{self, short_time, span};
use ombre_delivery::envoys::route_versions::RouteVersions;
use ombre_delivery::policies::publish::ActivePolicy;
use ombre_listen::{CertificateEnd, ExpiredClient, Tls};
use ombre_release::duration::Millis;

use super::{Attention, of_controller};
use crate::api::App;

/// A certificate is named this long before its end, at most.
const NOTICE: Duration = Duration::from_secs(14 * 86_400);

pub(super) fn all(app: &App, active: Option<&ActivePolicy>) -> Vec<Attention> {
    let ends = app.certificates.iter().filter_map(Tls::end);
    let mut found: Vec<Attention> = ends
        .filter_map(|end| certificate(&end, SystemTime::now()))
        .collect();
    // Several addresses may have one certificate.
    found.dedup();
    let expired = app.certificates.iter().flat_map(Tls::expired_clients);
    let expired = BTreeSet::from_iter(expired.map(|it| refused(&it)));
    found.extend(expired.into_iter().map(of_controller));
    found.extend(app.access.problem().map(of_controller));
    found.extend(app.store.controllers().iter().filter_map(gone));
    let Some(policy) = active.map(|active| &active.compiled.policy) else {
        return found;
    };
    let full = app.publisher.hosts().full_clusters(policy).into_iter();
    found.extend(full.map(|(_, text)| of_controller(text)));
    for (admin, text) in app.configurations.problems_with(policy) {
        found.push(Attention::new(
            &admin,
            format!("the Envoy at {admin}: {text}"),
        ));
    }
    for (path, text) in app.configurations.outdated_files(policy) {
        found.push(Attention::new(&path, format!("{path}: {text}")));
    }
    found.extend(
        RouteVersions::of(&app.envoys)
            .problems(policy)
            .into_iter()
            .map(of_controller),
    );
    for problem in app.envoys.refused_rewrites(policy) {
        let text = format!("{problem} (until then it sends these requests to the original route)");
        found.push(Attention::new(&problem.file, text));
    }
    let ignored = app.envoys.ignored_timeouts(policy).into_iter();
    for problem in ignored.chain(app.envoys.hidden_members(policy)) {
        let text = format!("{problem} (until then it ignores that key)");
        found.push(Attention::new(&problem.file, text));
    }
    found
}

fn refused(client: &ExpiredClient) -> String {
    let (names, at) = (&client.names, timestamp::text(client.expired_at));
    format!(
        "the client {names} is refused, because its certificate expired at {at}: renew it, and restart that Envoy or client"
    )
}

fn gone(controller: &Controller) -> Option<Attention> {
    let (name, silence) = (
        &controller.name,
        span(Millis::from_secs(controller.silent_seconds)),
    );
    let text = format!(
        "the controller `{name}` has not reached the database for {silence}, so it cannot become the leader: restart it, or check its connection"
    );
    (controller.state == ControllerState::Gone).then(|| Attention::new(name, text))
}

fn certificate(end: &CertificateEnd, now: SystemTime) -> Option<Attention> {
    // A program renews a certificate of a few hours, long before the last sixth of its life.
    let life = end.at.duration_since(end.since).unwrap_or_default();
    let verb = match end.at.duration_since(now) {
        Ok(left) if left > NOTICE.min(life / 6) => return None,
        Ok(_) => "expires",
        Err(_) => "expired",
    };
    let (path, at) = (end.path.display().to_string(), short_time(end.at));
    Some(Attention::new(
        &path,
        format!(
            "the controller's certificate `{path}` {verb} at {at}: renew it; it needs no restart"
        ),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_is_named_when_its_renewal_is_late() {
        let hour = |hours: u64| SystemTime::UNIX_EPOCH + Duration::from_secs(hours * 3600);
        for (name, life, now, expected) in [
            ("a month is left of a year", 8760, 8000, false),
            ("a week is left of a year", 8760, 8600, true),
            ("half is left of a day", 24, 12, false),
            ("an hour is left of a day", 24, 23, true),
            ("ended", 24, 25, true),
        ] {
            let end = CertificateEnd {
                path: "a.pem".into(),
                since: hour(0),
                at: hour(life),
            };
            assert_eq!(certificate(&end, hour(now)).is_some(), expected, "{name}");
        }
    }
}
