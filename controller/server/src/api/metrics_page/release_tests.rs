//! The metrics of releases.

use super::*;
use ombre_delivery::testing::{self as policies, publish};
use ombre_engine::testing::fixture::Fixture;
use ombre_engine::testing::{Story, row};
use ombre_release::duration::Millis;
use ombre_release::machine::Command;
use ombre_release::samples::{Ending, Row};

const ROLLBACK: Command = Command::Rollback { force: false };

/// The text of `/metrics`.
fn metrics(fixture: &Fixture) -> String {
    let page = MetricsPage {
        at: fixture.handle.now(),
        releases: fixture.snapshot(),
        store_writable: fixture.store().error().is_none(),
        ..MetricsPage::nothing()
    };
    page.text(fixture.metrics(), Vec::new())
}

#[track_caller]
fn assert_has(text: &str, lines: &[&str]) {
    for line in lines {
        assert!(
            text.lines().any(|it| it == *line),
            "{line} is not in\n{text}"
        );
    }
}

#[tokio::test]
async fn moves_are_counted_until_the_release_ends() {
    let mut fixture = Fixture::new().await;
    fixture.pass(Millis::from_secs(3));
    assert_has(
        &metrics(&fixture),
        &[
            r#"ombre_release_phase{service="shop",phase="ramping"} 1"#,
            r#"ombre_release_share_ratio{service="shop",version="v2"} 0.1"#,
            r#"ombre_release_phase_age_seconds{service="shop"} 3.0"#,
            r#"ombre_release_transitions_total{service="shop",to="failed_back"} 0"#,
        ],
    );
    fixture.command(ROLLBACK).await.unwrap();
    fixture.command(Command::Pause).await.unwrap();
    fixture.pass(Millis::from_secs(2));
    let moved = [
        r#"ombre_release_phase{service="shop",phase="failed_back"} 1"#,
        r#"ombre_release_share_ratio{service="shop",version="v2"} 0.0"#,
        r#"ombre_release_phase_age_seconds{service="shop"} 2.0"#,
        r#"ombre_release_held{service="shop",by="paused"} 1"#,
    ];
    assert_has(&metrics(&fixture), &moved);
    assert_has(
        &metrics(&fixture),
        &[
            r#"ombre_release_transitions_total{service="shop",to="failed_back"} 1"#,
            // A person did it, not a trigger.
            r#"ombre_release_trips_total{service="shop",trigger="outage"} 0"#,
        ],
    );
    // Neither `pause` nor a restart is a move.
    let mut fixture = fixture.restart().await;
    assert_has(&metrics(&fixture), &moved);
    let without =
        policies::text("canary").replace("    rollout: { candidate: v2, weight: 10 }\n", "");
    publish(fixture.publisher(), &without);
    fixture.tick().await;
    assert!(!metrics(&fixture).contains(r#"service="shop""#), "gone");
}

#[tokio::test]
async fn alerts_and_store_errors_are_counted() {
    let mut fixture = Fixture::new().await;
    // No evidence for a minute.
    for _ in 0..62 {
        fixture.pass(Millis::from_secs(1));
        fixture.tick().await;
    }
    assert_has(
        &metrics(&fixture),
        &[
            r#"ombre_release_alerts_total{service="shop",alert="evidence_unknown"} 1"#,
            r#"ombre_release_held{service="shop",by="unknown evidence"} 1"#,
            "ombre_store_writable 1",
            "ombre_store_errors_total 0",
        ],
    );
    fixture.break_store();
    fixture.command(ROLLBACK).await.unwrap_err();
    assert_has(
        &metrics(&fixture),
        &["ombre_store_writable 0", "ombre_store_errors_total 1"],
    );
}

#[test]
fn names_of_routes_stay_text() {
    let on = |route: &str, ending| Row {
        route: route.to_owned(),
        ..row(ending, 1, 20)
    };
    let candidate = [
        on("ex\"port", Ending::ClientError),
        on("old", Ending::Misrouted),
    ];
    let story = Story::with_rows(&candidate, &[on("ex\"port", Ending::Ok)]);
    let page = MetricsPage {
        releases: Arc::new(ReleaseSnapshot {
            services: vec![story.view(|_| {})],
            ..ReleaseSnapshot::default()
        }),
        ..MetricsPage::nothing()
    };
    let lines = [
        r#"ombre_release_requests_total{service="shop",side="candidate",ending="misrouted"} 60"#,
        r#"ombre_release_requests_total{service="shop",side="stable",ending="broken"} 0"#,
        r#"ombre_release_latency_seconds{service="shop",side="stable",percentile="95"} 0.02"#,
        r#"ombre_release_route_affected_ratio{service="shop",route="ex\"port",side="candidate",symptom="refused"} 1.0"#,
        r#"ombre_release_users_set_aside{service="shop",side="candidate"} 0"#,
        r#"ombre_release_concern{service="shop",concern="route"} 1"#,
        r#"ombre_release_concern{service="shop",concern="users"} 0"#,
    ];
    assert_has(&page.text(&Metrics::default(), Vec::new()), &lines);
}
