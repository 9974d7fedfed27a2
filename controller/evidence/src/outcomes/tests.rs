use std::sync::Arc;
use std::time::{Duration, Instant};

use ombre_language::load::load_text;
use ombre_plan::outcomes::{
    Batch, Ending, Latency, Outcome, Report, ReportHead, TallyKind, build_tag,
};
use ombre_release::duration::Moment;
use ombre_release::samples::Counts;

use super::*;

const POLICY: &str = "
apiVersion: ombre/v1
services:
  - name: shop
    routes: [{ name: pages, path: /shop }]
    versions: [{ name: v1, cluster: shop_v1 }, { name: v2, cluster: shop_v2, build_id: b }]
    default: v1
    unit: [{ header: x-user-id }]
    rollout: { candidate: v2, weight: 10 }
    degrade: {}
";

/// A report with one slow request of this version.
fn report(node: &str, sequence: u64, version: (&str, &str, &str)) -> Report {
    let mut batch = Batch::default();
    let outcome = Outcome {
        route: "pages",
        decided: true,
        unit: None,
        ending: Ending::Ok,
        latency: Some(Latency::new(810_000, 800_000)),
    };
    let (service, version, build) = version;
    batch.add((service, version, build_tag(Some(build))), &outcome);
    let head = ReportHead {
        node: node.to_owned(),
        sequence,
        ..ReportHead::default()
    };
    Report { head, batch }
}

struct Leader {
    inbox: Arc<OutcomeInbox>,
    reporters: Reporters,
}

impl Leader {
    fn new() -> Self {
        let inbox = Arc::new(OutcomeInbox::default());
        let reporters = Reporters::new(Arc::clone(&inbox));
        Self { inbox, reporters }
    }

    fn take(&mut self, second: u64, serving: &[&str]) -> Option<Reported> {
        let serving = || serving.iter().map(|it| (*it).to_owned()).collect();
        let now = Moment::from_unix_millis(second * 1000);
        self.reporters.take(serving, now)
    }
}

#[test]
fn each_report_counts_once_for_its_service_and_build() {
    let (mut leader, follower) = (Leader::new(), OutcomeInbox::default());
    let v2 = ("shop", "v2", "b");
    for (inbox, sequence, version) in [
        (&*leader.inbox, 2, v2),
        (&leader.inbox, 2, v2),
        (&follower, 1, v2),
        (&follower, 2, v2),
        (&leader.inbox, 3, ("shop", "v2", "earlier")),
        (&leader.inbox, 4, ("web", "v2", "b")),
        (&leader.inbox, 5, ("shop", "v1", "any")),
    ] {
        assert!(inbox.keep(report("a", sequence, version), 40, Instant::now()));
    }
    assert!(leader.inbox.take_over(&follower.news()));
    assert!(!leader.inbox.take_over(b"\x03abc"));
    let spec = &load_text(POLICY).unwrap().policy.releases()["shop"];
    let mut tallies = ReleaseTallies::default();
    tallies.add("shop", spec, &leader.take(1, &["a"]).unwrap());
    let outcomes = tallies.into_outcomes(spec);
    let [v2, v1] = [outcomes.candidate, outcomes.stable].map(|rows| Counts::from_iter(&rows));
    assert_eq!((v2.requests, v2.slow, v1.requests), (2, 2, 1));
    assert_eq!(v2.latency.at_or_above(800_000), 2);
}

#[test]
fn envoy_is_silent_while_it_serves_and_then_forgotten() {
    for (name, second, serving, expected) in [
        ("it reports", 1, &["a"][..], Some((1, 0, true))),
        ("another does not", 1, &["a", "b"], Some((1, 0, false))),
        ("it is silent", 3, &["a"], Some((0, 1, true))),
        ("it has left", 3, &[], Some((0, 0, true))),
        ("it is forgotten", 10, &["a"], None),
    ] {
        let mut leader = Leader::new();
        let report = report("a", 1, ("shop", "v1", ""));
        leader.inbox.keep(report, 40, Instant::now());
        leader.take(0, serving);
        let found = leader.take(second, serving);
        let found = found.map(|found| (found.fresh.len(), found.silent, found.is_complete));
        assert_eq!(found, expected, "{name}");
    }
}

#[test]
fn inbox_is_bounded_in_size_and_age() {
    let (inbox, now) = (OutcomeInbox::default(), Instant::now());
    let keep = |at| inbox.keep(Report::default(), Report::LARGEST, at);
    assert_eq!((0..5).filter(|_| keep(now)).count(), 3);
    assert!(keep(now + Duration::from_secs(10)));
    assert_eq!(inbox.take().count(), 1);
}

/// A report of two requests on each of these routes, each of another unit.
fn busy_report(envoy: u64, routes: std::ops::Range<u64>) -> Vec<u8> {
    use ombre_plan::outcomes::{Content, Fingerprint, OutcomeDetails, Shape};
    let Report { head, mut batch } = report(&format!("envoy-{envoy}"), 1, ("shop", "v1", ""));
    batch.set_zone("east");
    for number in routes.start * 2..routes.end * 2 {
        let outcome = Outcome {
            route: &format!("route-{}", number / 2),
            decided: true,
            unit: Some(Fingerprint::new((envoy * 7 + number) << 40)),
            ending: Ending::Ok,
            latency: Some(Latency::new(1 << (number % 20), 800_000)),
        };
        let details = OutcomeDetails {
            minted: number % 3 == 0,
            shape: Some(Shape::new(Content::Json, false, number)),
        };
        batch.add_detailed(
            TallyKind::Requests,
            ("shop", "v2", build_tag(Some("b"))),
            &outcome,
            details,
        );
    }
    Report { head, batch }.encode()
}

#[test]
fn tick_is_bounded_at_many_routes_and_envoys() {
    let (mut leader, follower) = (Leader::new(), OutcomeInbox::default());
    for envoy in 0..10_000 {
        let first = envoy % 2549;
        let bytes = busy_report(
            envoy,
            if envoy == 0 {
                0..2550
            } else {
                first..first + 2
            },
        );
        assert!(bytes.len() < 32 << 10, "{} bytes", bytes.len());
        assert!(follower.keep(Report::decode(&bytes).unwrap(), bytes.len(), Instant::now()));
    }
    assert!(leader.inbox.take_over(&follower.news()));
    let spec = &load_text(POLICY).unwrap().policy.releases()["shop"];
    let mut tallies = ReleaseTallies::default();
    tallies.add("shop", spec, &leader.take(1, &[]).unwrap());
    let details = tallies.details(spec).unwrap();
    assert_eq!(details.envoys.len(), envoys::MOST);
    for envoy in &details.envoys {
        let rows = &envoy.outcomes.candidate;
        assert!(
            envoy.zone == "east" && (1..=16).contains(&rows.len()),
            "{envoy:?}"
        );
        assert!(
            rows.iter()
                .all(|row| row.route.is_empty() && row.shapes.is_empty())
        );
    }
    let rows = tallies.into_outcomes(spec).candidate;
    let shapes = rows.iter().flat_map(|row| &row.shapes);
    assert!(
        rows.len() < 1024 && shapes.clone().count() <= 4096,
        "{} rows",
        rows.len()
    );
    let shaped: u64 = shapes.map(|(_, count)| count).sum();
    let sent = 2 * 2550 + 4 * 9999;
    assert_eq!((Counts::from_iter(&rows).requests, shaped), (sent, sent));
}

#[test]
fn envoys_have_rows_where_several_report() {
    let spec = &load_text(POLICY).unwrap().policy.releases()["shop"];
    for (nodes, expected) in [(&["a"][..], None), (&["a", "b"], Some(2))] {
        let (mut leader, mut tallies) = (Leader::new(), ReleaseTallies::default());
        for node in nodes {
            leader
                .inbox
                .keep(report(node, 1, ("shop", "v1", "")), 40, Instant::now());
        }
        tallies.add("shop", spec, &leader.take(1, nodes).unwrap());
        assert_eq!(
            tallies.details(spec).map(|details| details.envoys.len()),
            expected
        );
    }
}
