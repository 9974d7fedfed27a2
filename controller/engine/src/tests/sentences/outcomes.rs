//! What status, history and metrics say about the requests that filters report.

use ombre_release::finding::{Level, Scope};
use ombre_release::machine::Routing::{Follows, Misrouted};
use ombre_release::samples::{Ending, EnvoyOutcomes, Outcomes, Row};
use ombre_status::details;

use crate::testing::{Story, row};

/// The history, what needs a person, the last move, the next step and the details.
fn told(story: &Story) -> String {
    let view = story.view(|_| {});
    let details = details(view.judgement.as_ref().unwrap(), &view.attempt());
    let details = details
        .iter()
        .map(|it| format!("{}: {}", it.topic, it.text));
    let mut lines = story.sentences.clone();
    lines.extend(view.needs_person.iter().map(|it| format!("needs: {it}")));
    lines.extend([format!("why: {}", view.why), format!("next: {}", view.next)]);
    lines.extend(details);
    lines.join("\n")
}

fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "`{part}` is not in\n{text}");
    }
}

#[test]
fn fail_back_names_the_kinds_of_failure() {
    let unreachable = row(Ending::Unreachable, 4, 0);
    let text = told(&Story::with_rows(std::slice::from_ref(&unreachable), &[]));
    assert_has(
        &text,
        &[
            "v2 rolled back",
            "; hosts were unreachable; unreachable hosts do not count towards the lock.",
            "Envoy's connection was refused or timed out for 84 of its requests",
        ],
    );
    let rows = [unreachable, row(Ending::Abandoned, 16, 0)];
    let parts = [
        "clients gave up waiting (80%), hosts were unreachable (20%)",
        "failures: v2: 480 abandoned, 120 unreachable; v1: none",
    ];
    assert_has(&told(&Story::with_rows(&rows, &[])), &parts);
}

#[test]
fn slower_candidate_is_told_with_both_latencies() {
    let outcomes = Outcomes {
        candidate: vec![row(Ending::Ok, 100, 6000)],
        stable: vec![row(Ending::Ok, 100, 2000)],
    };
    let mut story = Story::new("    degrade: {}\n");
    story.report(90, &outcomes);
    let parts = [
        "v2 rolled back from 10%: ",
        "of requests to v2 took longer than",
        "; P50 6000ms vs. 2000ms)",
        "latency: v2: P50 6000ms, P95 6000ms, P99 6000ms; v1: P50 2000ms",
    ];
    assert_has(&told(&story), &parts);
}

#[test]
fn user_who_is_set_aside_is_shown_and_alerts_once() {
    let bot = Row {
        unit: Some(0xabc),
        ..row(Ending::ServerError, 5, 0)
    };
    let pinned = Row {
        decided: false,
        ..row(Ending::Ok, 100, 1)
    };
    let text = told(&Story::with_rows(&[bot], &[pinned]));
    let parts = [
        "one user of v2 (000abc) failed while other users succeed: they are excluded; a few users",
        "next: advance to 25% when no users are affected",
        "pinned to a version. v2: none; v1: 50%",
    ];
    assert_has(&text, &parts);
    let counts = [" alert: ", "needs: "].map(|it| text.matches(it).count());
    assert_eq!(counts, [1, 1], "{text}");
}

#[test]
fn fault_that_follows_its_user_is_told() {
    let bot = Row {
        unit: Some(1),
        ..row(Ending::ServerError, 50, 0)
    };
    let (mut outcomes, mut story) = (Outcomes::default(), Story::new("    degrade: {}\n"));
    outcomes.stable.push(row(Ending::Ok, 100, 20));
    outcomes.candidate.push(bot);
    story.report(2, &outcomes);
    outcomes.stable.append(&mut outcomes.candidate);
    story.report(10, &outcomes);
    let parts = [
        "alert: the fault followed its users to v1",
        ". Then the fault followed",
    ];
    assert_has(&told(&story), &parts);
}

#[test]
fn rollback_between_ticks_names_the_missing_cluster() {
    let mut story = Story::new("    degrade: {}\n");
    // The first tick has too few requests to show misrouting.
    for (millis, count, early) in [(1000, 6, false), (900, 30, true)] {
        let elsewhere = Outcomes {
            candidate: vec![row(Ending::Unreachable, count, 0)],
            stable: Vec::new(),
        };
        let outcomes = Outcomes {
            stable: vec![row(Ending::Ok, 100, 20)],
            ..elsewhere.clone()
        };
        story.report_once(millis, &outcomes, |samples| {
            samples.early = early;
            samples.elsewhere.insert("shop".to_owned(), elsewhere);
        });
    }
    let parts = [
        "v2 rolled back",
        "misrouted to another cluster: 36 on the route pages",
    ];
    assert_has(&story.sentences.join("\n"), &parts);
    assert_has(
        &told(&story),
        &["needs: Envoy does not route the requests for v2"],
    );
}

/// Seconds in which each of these Envoys reports 50 requests for the candidate with an ending.
fn report_by_envoy(story: &mut Story, seconds: u64, envoys: &[(&str, Ending)]) {
    let outcomes = |endings: &[(&str, Ending)]| Outcomes {
        candidate: endings.iter().map(|(_, it)| row(*it, 50, 20)).collect(),
        stable: vec![row(Ending::Ok, 100, 20)],
    };
    let each = envoys.iter().map(|envoy| EnvoyOutcomes {
        node: envoy.0.to_owned(),
        zone: String::new(),
        outcomes: outcomes(&[*envoy]),
    });
    for _ in 0..seconds {
        story.report_once(1000, &outcomes(envoys), |samples| {
            samples.details.entry("shop".to_owned()).or_default().envoys = each.clone().collect();
        });
    }
}

#[test]
fn late_reports_after_a_rollback_confirm_no_fix_of_the_routes() {
    let is_unrouted = |story: &Story| told(story).contains("needs: Envoy does not route");
    let mut story = Story::new("    degrade: {}\n");
    report_by_envoy(&mut story, 4, &[("faulty", Ending::Misrouted)]);
    assert_has(&told(&story), &["v2 rolled back"]);
    report_by_envoy(&mut story, 3, &[("other", Ending::Ok)]);
    assert!(is_unrouted(&story));
    report_by_envoy(&mut story, 1, &[("faulty", Ending::Ok)]);
    assert!(!is_unrouted(&story));
}

#[test]
fn silence_of_a_misrouting_envoy_confirms_no_fix() {
    let routing = |story: &Story| story.fleet.member("shop").unwrap().release.reach.routing;
    let mut story = Story::new("    degrade: {}\n");
    report_by_envoy(
        &mut story,
        1,
        &[("faulty", Ending::Misrouted), ("other", Ending::Ok)],
    );
    report_by_envoy(&mut story, 60, &[("other", Ending::Ok)]);
    assert_eq!(routing(&story), Misrouted);
    report_by_envoy(&mut story, 1, &[("faulty", Ending::Ok)]);
    assert_eq!(routing(&story), Follows);
}

#[test]
fn one_pause_of_a_zone_is_one_tick() {
    let mut story = Story::new("    degrade: {}\n");
    let outcomes = |requests, millis| Outcomes {
        candidate: vec![row(Ending::Ok, requests, millis)],
        stable: vec![row(Ending::Ok, requests, 20)],
    };
    for second in 0..62 {
        let envoys = (0..4).map(|number| EnvoyOutcomes {
            node: format!("edge-{number}"),
            zone: "west".to_owned(),
            outcomes: outcomes(10, if second == 58 { 600 } else { 20 }),
        });
        story.report_once(1000, &outcomes(4000, 20), |samples| {
            samples.details.entry("shop".to_owned()).or_default().envoys = envoys.collect();
        });
    }
    let findings = story.view(|_| {}).judgement.unwrap().findings;
    let of_zone = findings
        .iter()
        .find(|it| matches!(it.scope, Scope::Zone(_)));
    assert_eq!(of_zone.map(|it| it.level), Some(Level::Watch));
}

#[test]
fn routes_are_named() {
    let on = |route: &str, ending| Row {
        route: route.to_owned(),
        ..row(ending, 1, 20)
    };
    let candidate = [
        on("ex\"port", Ending::ClientError),
        on("old", Ending::Misrouted),
    ];
    let story = Story::with_rows(&candidate, &[on("ex\"port", Ending::Ok)]);
    let parts = [
        "needs: on the route ex\"port, 56 of the last 56 requests to v2 got a 4xx or a redirect (v1: 0 of 56)",
        "needs: requests for v2 were misrouted to another cluster: 56 on the route old; run `ombre init` again and reload Envoy, to add the missing cluster specifier key or twin for v2",
    ];
    assert_has(&told(&story), &parts);
}
