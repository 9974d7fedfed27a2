//! The metrics of releases.

use super::*;
use crate::api::metrics_page::MetricsPage;

impl Fixture {
    /// The text of `/metrics`.
    fn metrics(&self) -> String {
        self.engine.publish_snapshot();
        let page = MetricsPage {
            at: self.engine.now(),
            releases: self.handle.snapshot(),
            store_writable: self.engine.store.error().is_none(),
            ..MetricsPage::nothing()
        };
        page.text(&self.engine.metrics, Vec::new())
    }

    fn has(&self, lines: &[&str]) {
        let text = self.metrics();
        for line in lines {
            assert!(
                text.lines().any(|it| it == *line),
                "{line} is not in\n{text}"
            );
        }
    }
}

#[tokio::test]
async fn moves_are_counted_until_the_release_ends() {
    let mut fixture = Fixture::new().await;
    fixture.pass(Millis::from_secs(3));
    fixture.has(&[
        r#"ombre_release_phase{service="shop",phase="ramping"} 1"#,
        r#"ombre_release_share_ratio{service="shop",version="v2"} 0.1"#,
        r#"ombre_release_phase_age_seconds{service="shop"} 3.0"#,
        r#"ombre_release_transitions_total{service="shop",to="failed_back"} 0"#,
    ]);
    fixture.command(ROLLBACK).await.unwrap();
    fixture.command(Command::Pause).await.unwrap();
    fixture.pass(Millis::from_secs(2));
    let moved = [
        r#"ombre_release_phase{service="shop",phase="failed_back"} 1"#,
        r#"ombre_release_share_ratio{service="shop",version="v2"} 0.0"#,
        r#"ombre_release_phase_age_seconds{service="shop"} 2.0"#,
        r#"ombre_release_held{service="shop",by="paused"} 1"#,
    ];
    fixture.has(&moved);
    fixture.has(&[
        r#"ombre_release_transitions_total{service="shop",to="failed_back"} 1"#,
        // A person did it, not a trigger.
        r#"ombre_release_trips_total{service="shop",trigger="outage"} 0"#,
    ]);
    // Neither `pause` nor a restart is a move.
    let mut fixture = fixture.restart().await;
    fixture.has(&moved);
    let without =
        policies::text("canary").replace("    rollout: { candidate: v2, weight: 10 }\n", "");
    publish(&fixture.engine.publisher, &without);
    fixture.tick().await;
    assert!(!fixture.metrics().contains(r#"service="shop""#), "gone");
}

#[tokio::test]
async fn alerts_and_store_errors_are_counted() {
    let mut fixture = Fixture::new().await;
    // No evidence for a minute.
    for _ in 0..62 {
        fixture.pass(Millis::from_secs(1));
        fixture.tick().await;
    }
    fixture.has(&[
        r#"ombre_release_alerts_total{service="shop",alert="evidence_unknown"} 1"#,
        r#"ombre_release_held{service="shop",by="unknown evidence"} 1"#,
        "ombre_store_writable 1",
        "ombre_store_errors_total 0",
    ]);
    fixture.break_store();
    fixture.command(ROLLBACK).await.unwrap_err();
    fixture.has(&["ombre_store_writable 0", "ombre_store_errors_total 1"]);
}
