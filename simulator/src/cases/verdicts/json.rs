//! A 200 with the wrong JSON, from a server that compresses it.

use serde_json::{Value, json};

use super::*;

/// The users of one endpoint that a wrong field may reach.
const MOST_USERS: u64 = 25;
const ERROR_RULE: &str = r#"degrade: { json: false, errors: [{ json: code, is: "500" }] }"#;

/// A quarter of the requests is for an order, whose body is that of the build.
fn orders(order_of: fn(&str) -> Value) -> Scenario {
    let call = |visit: Visit| {
        let call = match visit.number % 4 {
            0 => Call::get(format!("/orders/{}", visit.number)),
            _ => Call::get("/balance"),
        };
        call.header("accept-encoding", "gzip")
    };
    release_of(Application::new(call, move |received| {
        let body = match received.path() {
            "/balance" => json!({ "code": 0, "amount": 5 }),
            _ => order_of(received.build),
        };
        compressed_if_accepted(received, Response::json(&body))
    }))
}

fn order(total: &str) -> Value {
    json!({ "id": 7, total: 59.5, "items": [{ "name": "green tea" }] })
}

pub(crate) fn renamed_field_and_its_fix() -> Scenario {
    let mut scenario = orders(|build| order(if build == "r2" { "sum" } else { "total" }));
    scenario.services[0].jobs.push(Job::new(Normal, "r3", 120));
    scenario
}

#[test]
fn renamed_field_reaches_few_users_and_its_fix_ships() {
    let refusal = "GET /orders/*: `total` is missing for ";
    let trace = ends(&renamed_field_and_its_fix(), &[REFUSED, PROMOTED], refusal);
    let printed = printed(&trace);
    let (_, rest) = printed.split_once(refusal).unwrap();
    let users: u64 = rest.split_once(" of ").unwrap().0.parse().unwrap();
    assert!(users <= MOST_USERS, "{users} users");
}

#[test]
fn lost_field_is_not_explained_by_background_errors() {
    let mut scenario = orders(|build| order(if build == "r1" { "total" } else { "sum" }));
    let background = Fault::new(Target::Shared, Errors(4), 0);
    scenario.services[0].faults.push(background);
    let printed = printed(&ends(&scenario, &[REFUSED], "`total` is missing"));
    let verdict = printed.lines().find(|it| it.contains("r2 rolled back"));
    let verdict = verdict.unwrap();
    assert!(!verdict.contains("rescued"), "{verdict}");
    assert!(!verdict.contains("server errors"), "{verdict}");
}

#[test]
fn renamed_field_is_promoted_once_it_is_declared() {
    let renamed = orders(|build| order(if build == "r1" { "total" } else { "sum" }));
    let scenario = renamed.then_declared("r3");
    let trace = ends(&scenario, &[REFUSED, PROMOTED], "was compared");
    assert_eq!(suggested(&trace), ["field total"]);
}

fn changing(responses: [Response; 2]) -> Scenario {
    release_of(Application::changing(Call::get("/balance"), responses))
}

fn json_text(body: &'static str) -> Response {
    Response::with_body("application/json", body.as_bytes())
}

#[test]
fn lost_field_is_found_in_every_form_of_json() {
    let forms: [fn(&'static str) -> Response; 3] = [
        |body| with_gzip(json_text(body)),
        |body| Response::with_body("application/json", format!("\u{feff}{body}").into_bytes()),
        |body| Response::with_body("application/x-amz-json-1.1", body.as_bytes()),
    ];
    for form in forms {
        let scenario = changing([r#"{"total":5}"#, r#"{"sum":5}"#].map(form));
        ends(&scenario, &[REFUSED], "`total` is missing");
    }
}

#[test]
fn invalid_json_stops_a_build_only_if_stable_has_none() {
    let valid = r#"{"total":5}"#;
    for invalid in [r#"{"total":NaN}"#, r#"Warning: x {"total":5}"#] {
        let scenario = changing([valid, invalid].map(json_text));
        ends(&scenario, &[REFUSED], "the body is not valid JSON");
    }
    let invalid = r#"{"total":NaN}"#;
    let unchanged = changing([invalid, invalid].map(json_text));
    ends(&unchanged, &[PROMOTED], "was unreadable");
    let fixed = changing([invalid, valid].map(json_text));
    ends(&fixed, &[PROMOTED], "was compared");
}

#[test]
fn empty_list_is_withdrawn_until_it_is_declared() {
    let emptied = || changing([r#"{"alerts":[1]}"#, r#"{"alerts":[]}"#].map(json_text));
    let withdrawal = "inconclusive after 5m: GET /balance: `alerts` is empty for ";
    let trace = ends(
        &emptied().then_declared("r3"),
        &[REFUSED, PROMOTED],
        withdrawal,
    );
    assert_eq!(suggested(&trace), ["empty GET /balance alerts"]);
    let strict = emptied().with("degrade: { json: strict }");
    ends(&strict, &[REFUSED], "build r2 rolled back from 10%");
}

#[test]
fn lost_body_is_a_lost_field_unless_the_client_needs_none() {
    let responses = || [json_text(r#"{"token":"x"}"#), Response::status(204)];
    let lost = |call| release_of(Application::changing(call, responses()));
    let refusal = "POST /login: the JSON body is missing for ";
    ends(
        &lost(Call::post("/login")).then_declared("r3"),
        &[REFUSED, PROMOTED],
        refusal,
    );
    for method in ["DELETE", "PUT", "PATCH"] {
        ends(
            &lost(Call::new(method, "/items/7")),
            &[PROMOTED],
            "answered 204 instead of a body",
        );
    }
}

#[test]
fn each_of_four_callers_is_compared_with_itself() {
    for (key, code, words) in [
        ("sum", REFUSED, "`total` is missing"),
        ("total", PROMOTED, "was compared"),
    ] {
        let responses = ["total", key].map(|it| Response::json(&order(it)));
        let mut scenario = changing(responses);
        scenario.services[0].traffic.users = 4;
        ends(&scenario, &[code], words);
    }
}

#[test]
fn json_is_compared_by_default() {
    let renamed = || changing(["total", "sum"].map(|it| Response::json(&order(it))));
    ends(
        &renamed().with("degrade: { json: null }"),
        &[REFUSED],
        "`total` is missing",
    );
    ends(
        &renamed().with("degrade: { json: false }"),
        &[PROMOTED],
        "It failed 0 of",
    );
}

#[test]
fn new_endpoint_does_not_shorten_the_search_for_a_rare_lost_field() {
    let call = |visit: Visit| match visit.number % 100 {
        0 => Call::get("/invoice"),
        1..30 => Call::get("/offers"),
        _ => Call::get("/balance"),
    };
    let application = Application::new(call, |received| {
        match (received.path(), received.is_new()) {
            ("/offers", false) => Response::status(404),
            ("/invoice", true) => Response::json(&order("sum")),
            _ => Response::json(&order("total")),
        }
    });
    let trace = ends(
        &release_of(application),
        &[REFUSED],
        "GET /invoice: `total` is missing",
    );
    assert!(!printed(&trace).contains("fixes a fault"));
}

/// Its responses are a hundred times smaller at first, on the canary and again at home.
#[test]
fn process_that_starts_without_data_gets_home() {
    for alerts_at_first in [0, 1] {
        let application = Application::new(
            |_| Call::get("/alerts"),
            move |received| {
                let is_cold = received.build == "r2" && received.age < 100;
                let count = if is_cold { alerts_at_first } else { 100 };
                Response::json(&json!({ "alerts": vec![json!({ "name": "disk full" }); count] }))
            },
        );
        let trace = ends(&release_of(application), &[PROMOTED], "was compared");
        assert!(
            !printed(&trace).contains("fewer than"),
            "{}",
            printed(&trace)
        );
    }
}

/// Its data arrives when it has just got all users, so its responses are larger than in the step before.
#[test]
fn process_that_gets_its_data_at_the_last_step_gets_home() {
    for cold_for in [15, 18] {
        let application = Application::new(
            |_| Call::get("/alerts"),
            move |received| {
                let is_cold = received.build == "r2" && received.age < cold_for;
                let count = if is_cold { 0 } else { 100 };
                Response::json(&json!(vec![json!({ "name": "disk full" }); count]))
            },
        );
        let printed = printed(&ends(&release_of(application), &[PROMOTED], "was compared"));
        assert!(!printed.contains("bytes or more"), "{printed}");
    }
}

#[test]
fn size_still_counts_at_an_endpoint_whose_json_is_unread() {
    let call = |visit: Visit| Call::get(["/alerts", "/balance"][visit.number as usize % 2]);
    let application = Application::new(call, |received| {
        let count = if received.build == "r1" { 100 } else { 0 };
        let response = Response::json(&json!({ "alerts": vec!["disk full"; count] }));
        match received.path() {
            "/alerts" => with_unknown_encoding(response),
            _ => Response::json(&order("total")),
        }
    });
    assert_printed(&play(&release_of(application)), "at GET /alerts, all of");
}

#[test]
fn problem_with_status_200_is_a_failure() {
    let problem = Response::with_body("application/problem+json", &br#"{"title":"x"}"#[..]);
    let scenario = changing([json_text(r#"{"total":5}"#), problem]);
    ends(&scenario, &[REFUSED], "the body reports a failure");
}

fn envelope(build: &str) -> Value {
    match build {
        "r1" => json!({ "code": 0, "message": "all good", "total": 5 }),
        _ => json!({ "code": 500, "message": "no ledger" }),
    }
}

fn balance_for_browsers() -> Scenario {
    let call = |_| Call::get("/balance").header("accept-encoding", "gzip, br");
    release_of(Application::new(call, |received| {
        compressed_if_accepted(received, Response::json(&envelope(received.build)))
    }))
}

#[test]
fn error_rule_matches_behind_compression() {
    let scenario = balance_for_browsers().with(ERROR_RULE);
    ends(&scenario, &[REFUSED], "build r2 rolled back from 10%");
}

#[test]
fn comparison_reads_brotli() {
    ends(
        &balance_for_browsers(),
        &[REFUSED],
        "`code` reports a failure",
    );
}

#[test]
fn error_rule_counts_the_bodies_that_stay_compressed() {
    let responses =
        ["r1", "r2"].map(|build| with_unknown_encoding(Response::json(&envelope(build))));
    let remark = "sampled requests were in bodies that it could not read";
    ends(&changing(responses).with(ERROR_RULE), &[PROMOTED], remark);
}
