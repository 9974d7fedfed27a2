//! A fault counts against the service and the version that has it, and not against its callers. `frontend` calls
//! `orders`, which calls `payments`. The v2 of `payments` is the lane `pr-17`.

use ombre_release::machine::Command;
use serde_json::json;

use super::*;

const FRONTEND: usize = 0;
const ORDERS: usize = 1;
const PAYMENTS: usize = 2;
const COLOR: &str = "x-envoy-traffic-color";
const RATE: usize = 30;

/// A service answers 502 if its call has failed, or if it cannot read the response.
fn relay(received: &Received) -> Response {
    let is_usable = |it: &Response| it.status == 200 && it.body.starts_with(br#"{"paid""#);
    match received.callee.as_ref().is_none_or(is_usable) {
        true => Response::json(&json!({ "paid": true })),
        false => Response::status(502),
    }
}

/// A write, which rescue does not repeat.
fn write(_: Visit) -> Call {
    Call::post("/pay")
}

/// Every seventh user is in the lane.
fn write_with_testers(visit: Visit) -> Call {
    match visit.user % 7 {
        0 => write(visit).header(COLOR, "pr-17"),
        _ => write(visit),
    }
}

/// Each service in `released` has a job for r2.
fn chain(call: fn(Visit) -> Call, released: &[usize]) -> Scenario {
    let service = |name, callee: Option<&str>, fields: &str| Service {
        application: Some(Application::new(call, relay)),
        callee: callee.map(str::to_owned),
        fields: vec![fields.to_owned()],
        ..Service::new(name, Traffic { rate: 0.0, ..USERS }, &[], &[])
    };
    let mut services = vec![
        service("frontend", Some("orders"), "{}"),
        service("orders", Some("payments"), "behind: [frontend]"),
        service(
            "payments",
            None,
            "{ behind: [orders], colors: { pr-17: v2 } }",
        ),
    ];
    services[FRONTEND].traffic.rate = RATE as f64;
    for position in released {
        services[*position].jobs.push(RELEASE);
    }
    Scenario {
        services,
        without_failover: true,
        ..Scenario::default()
    }
}

fn exit_codes(trace: &Trace) -> Vec<Vec<u8>> {
    trace.services.iter().map(|it| it.exit_codes()).collect()
}

fn alerts<'t>(trace: &'t Trace, service: &str) -> Vec<&'t str> {
    let own = trace.history.iter().filter(|it| it.service == service);
    let alerts = own.filter(|it| it.kind == "alert");
    alerts.map(HistoryEntry::sentence).collect()
}

#[test]
fn broken_lane_blames_and_excuses_nobody() {
    let mut scenario = chain(write_with_testers, &[FRONTEND, ORDERS]);
    scenario.services[PAYMENTS].faults = vec![Fault::new(V2, Errors(100), 0)];
    scenario.services[ORDERS].faults = vec![Fault::new(R2, Errors(4), 0)];
    let trace = play(&scenario);
    assert_eq!(exit_codes(&trace), [&[PROMOTED][..], &[REFUSED], &[]]);
    assert!(!says(&trace, "inconclusive"));

    let [of_frontend, of_payments] = ["frontend", "payments"].map(|it| alerts(&trace, it));
    assert!(!of_payments.is_empty() && of_payments.iter().all(|it| it.contains("v2")));
    assert!(of_frontend.iter().all(|it| it.contains("orders")));
}

#[test]
fn only_the_innermost_release_fails() {
    let mut scenario = chain(write, &[FRONTEND, ORDERS, PAYMENTS]);
    scenario.services[PAYMENTS].faults = vec![Fault::new(R2, Errors(100), 0)];
    let trace = play(&scenario);
    assert_eq!(exit_codes(&trace), [[PROMOTED], [PROMOTED], [REFUSED]]);
    assert!(!says(&trace, "inconclusive"));
    assert!((1..=2 * RATE).contains(&trace.services[PAYMENTS].lost()));
}

#[test]
fn build_that_breaks_a_lane_is_stopped() {
    let mut scenario = chain(write_with_testers, &[FRONTEND]);
    let respond = |received: &Received| match received.header(COLOR) {
        Some(_) if received.is_new() => Response::status(500),
        _ => relay(received),
    };
    scenario.services[FRONTEND].application = Some(Application::new(write_with_testers, respond));
    ends(&scenario, &[REFUSED], "build r2 rolled back from");
}

/// Without the comparison of JSON, only the callers show the fault.
#[test]
fn release_that_breaks_only_its_caller_is_held() {
    const REPAIRED: u64 = 150;
    let mut scenario = chain(write, &[PAYMENTS]);
    let respond = |received: &Received| match received.slot {
        Slot::Canary if received.second < REPAIRED => Response::json(&json!({ "done": true })),
        _ => relay(received),
    };
    let payments = &mut scenario.services[PAYMENTS];
    payments.application = Some(Application::new(write, respond));
    payments.fields.push("degrade: { json: false }".to_owned());
    payments.jobs[0].start = 60;
    payments.commands.push((REPAIRED, Command::Accept));
    scenario.snapshots.push(REPAIRED - 1);
    let trace = play(&scenario);

    for service in ["orders", "payments"] {
        let alert = alerts(&trace, service)[0];
        let is_named = alert.contains("during the release of build r2")
            && alert.contains("`ombre rollback payments --reason WHY`");
        assert!(is_named, "{alert}");
    }
    let mut held = trace.snapshots[&(REPAIRED - 1)].services.iter();
    let held = format!("{:?}", held.find(|it| it.service == "payments"));
    assert!(held.contains("is on hold"), "{held}");
    assert_eq!(trace.services[PAYMENTS].exit_codes(), [PROMOTED]);
}
