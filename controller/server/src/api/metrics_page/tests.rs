use std::sync::Arc;
use std::time::Duration;

use ombre_api::sources::SourceStatus;
use ombre_delivery::envoys::{Behind, EnvoyCounts};
use ombre_engine::{ALERTS, HOLDS, ReleaseMetrics, ReleaseSnapshot, ServiceView};
use ombre_plan::share::Share;
use ombre_release::duration::{Millis, Moment};
use ombre_release::machine::{
    Alert, Cause, MovePolicy, Phase, PhaseName, Release, Transition, WriteOwner,
};
use ombre_release::settings::Settings;
use ombre_release::triggers::Trigger;
use ombre_runtime::metrics::{CommandResult, DeliveryResult};

use super::*;

const AT: Moment = Moment::from_unix_millis(100_000);

fn release(service: &str, held_by: &[&'static str], metrics: ReleaseMetrics) -> ServiceView {
    let rules = MovePolicy::new(&Settings::default(), Vec::new(), Millis::ZERO);
    let state = Release::begin(&rules, AT);
    ServiceView {
        service: service.to_owned(),
        candidate: "v2".to_owned(),
        build_id: None,
        stable: "v1".to_owned(),
        phase: PhaseName::FailedBack,
        share: Share::ZERO,
        writes: WriteOwner::Stable,
        since: AT,
        why: String::new(),
        needs_person: Vec::new(),
        group: None,
        local_breaker: None,
        guarded: true,
        held_by: held_by.to_vec(),
        holds: Vec::new(),
        next: String::new(),
        by_itself: String::new(),
        pending_edit: None,
        unconfirmed: Vec::new(),
        judgement: None,
        triggers: Vec::new(),
        guardrails: Vec::new(),
        state,
        metrics,
        published: None,
    }
}

fn measured() -> ReleaseMetrics {
    let mut measured = ReleaseMetrics {
        moved: AT.before(Millis::from_secs(99)),
        ..ReleaseMetrics::default()
    };
    let phase = |cause| Phase::FailedBack {
        since: AT,
        until: AT,
        cause,
        origin: None,
        tried: None,
    };
    let transition = |from, to| Transition {
        at: AT.before(Millis::from_secs(2)),
        from,
        to,
        from_share: Share::FULL,
        to_share: Share::ZERO,
        decision_id: serde_json::from_value(1.into()).unwrap(),
    };
    let (ramping, back) = (PhaseName::Ramping, PhaseName::FailedBack);
    let outage = phase(Cause::Trigger(Trigger::Outage));
    measured.transition(&transition(ramping, back), &outage);
    measured.transition(&transition(ramping, back), &phase(Cause::Command));
    // The trip was counted when the freeze began.
    measured.transition(&transition(PhaseName::Draining, back), &outage);
    measured.alert(Alert::SharedFault(Trigger::Score));
    measured.share = 0.005;
    measured
}

fn source(url: &str, answered: Option<Moment>, error: Option<&str>) -> SourceStatus {
    SourceStatus {
        url: url.to_owned(),
        envoys: 1,
        nodes: Vec::new(),
        answered,
        error: error.map(str::to_owned),
    }
}

#[test]
fn page_has_every_metric_with_all_labels() {
    let metrics = Metrics::default();
    metrics.webhook("https://hooks.example.com");
    let missed = metrics.deliveries("https://hooks.example.com", DeliveryResult::Missed);
    missed.inc_by(7);
    metrics.commands("pause", CommandResult::Refused).inc();
    metrics.store_errors.inc();
    let behind = Behind {
        envoys: 2,
        longest: Duration::from_millis(1500),
    };
    let releases = ReleaseSnapshot {
        policy: std::sync::Weak::new(),
        has_begun: true,
        unseen: Vec::new(),
        services: vec![
            release("shop", &["locked", "stable version's breaker"], measured()),
            release(
                "cart",
                &[],
                ReleaseMetrics {
                    moved: AT,
                    ..ReleaseMetrics::default()
                },
            ),
        ],
        clusters: Vec::new(),
        sources: vec![
            source("http://a/", Some(AT.before(Millis::new(500))), None),
            source("http://b/", None, Some("no answer")),
            source("http://c/", Some(AT), Some("some of it is missing")),
        ],
    };
    let page = MetricsPage {
        experiments: Vec::new(),
        at: AT,
        ready: true,
        standby: true,
        rejected: 1,
        store_writable: false,
        polls_waiting: 4,
        envoys: EnvoyCounts {
            live: 3,
            silent: 1,
            refusing: 1,
            reading_nothing: 2,
            policy: behind,
            decisions: Behind::default(),
        },
        releases: Arc::new(releases),
    };
    let text = page.text(&metrics, Vec::new());
    for line in [
        "ombre_ready 1",
        "ombre_standby 1",
        "ombre_policy_files_refused 1",
        "ombre_store_writable 0",
        "ombre_store_errors_total 1",
        "ombre_polls_waiting 4",
        "ombre_envoys 3",
        "ombre_envoys_silent 1",
        "ombre_envoys_refusing 1",
        r#"ombre_envoys_outdated{gets="nothing"} 2"#,
        r#"ombre_envoys_behind{kind="policy"} 2"#,
        r#"ombre_envoys_behind_seconds{kind="policy"} 1.5"#,
        r#"ombre_envoys_behind_seconds{kind="decisions"} 0.0"#,
        r#"ombre_evidence_up{source="http://a/"} 1"#,
        r#"ombre_evidence_up{source="http://b/"} 0"#,
        r#"ombre_evidence_up{source="http://c/"} 0"#,
        r#"ombre_evidence_age_seconds{source="http://a/"} 0.5"#,
        r#"ombre_release_phase{service="shop",phase="failed_back"} 1"#,
        r#"ombre_release_phase{service="shop",phase="stable"} 0"#,
        r#"ombre_release_held{service="shop",by="locked"} 1"#,
        r#"ombre_release_held{service="shop",by="stable version's breaker"} 1"#,
        r#"ombre_release_held{service="cart",by="locked"} 0"#,
        r#"ombre_release_share_ratio{service="shop",version="v2"} 0.005"#,
        r#"ombre_release_phase_age_seconds{service="shop"} 2.0"#,
        r#"ombre_release_transitions_total{service="shop",to="failed_back"} 3"#,
        r#"ombre_release_transitions_total{service="cart",to="aborted"} 0"#,
        r#"ombre_release_trips_total{service="shop",trigger="outage"} 1"#,
        r#"ombre_release_trips_total{service="shop",trigger="score"} 0"#,
        r#"ombre_release_alerts_total{service="shop",alert="shared_fault"} 1"#,
        r#"ombre_commands_total{command="pause",result="refused"} 1"#,
        r#"ombre_commands_total{command="set_weight",result="followed"} 0"#,
        r#"ombre_webhook_deliveries_total{webhook="https://hooks.example.com",result="missed"} 7"#,
        r#"ombre_webhook_deliveries_total{webhook="https://hooks.example.com",result="given_up"} 0"#,
        r#"ombre_policy_loads_total{result="refused"} 0"#,
        r#"ombre_xds_messages_total{resource="cds",message="nack"} 0"#,
    ] {
        assert!(
            text.lines().any(|it| it == line),
            "{line} is not in\n{text}"
        );
    }
    assert!(text.ends_with("# EOF\n"));
    assert_eq!(text.matches("# EOF").count(), 1);
    assert!(!text.contains("ombre_evidence_age_seconds{source=\"http://b/\"}"));
    let count = |start: &str| text.lines().filter(|line| line.starts_with(start)).count();
    assert_eq!(count("ombre_release_phase{service=\"cart\""), 12);
    assert_eq!(count("ombre_release_held{service=\"cart\""), HOLDS.len());
    let alerts = count("ombre_release_alerts_total{service=\"cart\"");
    assert_eq!(alerts, ALERTS.len());
}
