//! GraphQL's errors count wherever they are in a body.

use serde_json::{Value, json};

use super::*;

const REFUSAL: &str = "200 with GraphQL errors";

fn data() -> Value {
    json!({ "data": { "products": [{ "name": "green tea" }] } })
}

fn errors() -> Value {
    json!([{ "message": "no database" }])
}

fn miss() -> Response {
    Response::json(&json!({ "errors": [{ "message": "PersistedQueryNotFound" }] }))
}

fn changing(responses: [Response; 2]) -> Scenario {
    release_of(Application::changing(Call::post("/graphql"), responses))
}

#[test]
fn errors_roll_back_unless_disabled() {
    let call = |_| Call::post("/graphql").header("accept-encoding", "gzip, br");
    let scenario = release_of(Application::new(call, |received| {
        let body = match received.is_new() {
            true => json!({ "errors": errors() }),
            false => data(),
        };
        compressed_if_accepted(received, Response::json(&body))
    }));
    ends(
        &scenario,
        &[REFUSED],
        &format!("POST /graphql -> {REFUSAL}"),
    );
    let disabled = scenario.with("degrade: { disable: [graphql], json: false }");
    ends(&disabled, &[PROMOTED], "but no error pages with status 200");
}

#[test]
fn errors_of_a_deferred_fragment_roll_back() {
    let build = |errors: Value| {
        let head = "\r\n---\r\ncontent-type: application/json\r\n\r\n";
        let deferred = json!({ "incremental": [{ "errors": errors }] });
        let body = format!("{head}{}{head}{deferred}\r\n-----\r\n", data());
        Response::with_body("multipart/mixed; boundary=\"-\"", body.into_bytes())
    };
    ends(
        &changing([json!([]), errors()].map(build)),
        &[REFUSED],
        REFUSAL,
    );
}

#[test]
fn errors_at_the_end_of_a_large_batch_roll_back() {
    let build = |errors: Value| {
        let large = json!({ "data": { "text": "a".repeat(100_000) }, "errors": errors });
        Response::json(&json!([{ "data": {} }, large]))
    };
    let accept = "application/json, application/graphql-response+json";
    let call = Call::post("/").header("accept", accept);
    let application = Application::changing(call, [Value::Null, errors()].map(build));
    let refusal = format!("POST / -> {REFUSAL}");
    ends(&release_of(application), &[REFUSED], &refusal);
}

#[test]
fn build_without_its_persisted_queries_is_rolled_back() {
    ends(
        &changing([Response::json(&data()), miss()]),
        &[REFUSED],
        REFUSAL,
    );
}

/// The new build knows no persisted query, and clients then send the whole one.
#[test]
fn misses_with_status_404_are_promoted() {
    let call = |visit: Visit| match visit.number % 3 {
        0 => Call::get("/graphql"),
        _ => Call::post("/graphql"),
    };
    let application = Application::new(call, |received| match received.header(":method") {
        Some("GET") if received.is_new() => Response {
            status: 404,
            ..miss()
        },
        _ => Response::json(&data()),
    });
    ends(&release_of(application), &[PROMOTED], "It failed 0 of");
}
