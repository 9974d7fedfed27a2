//! Bodies in each encoding that browsers accept, and bodies that no client can decode.

use ombre_tests::compression::ENCODINGS;
use serde_json::json;

use super::*;

const CORRUPT: &str = "the body does not match its Content-Encoding for ";

fn changing(call: Call, responses: [Response; 2]) -> Scenario {
    release_of(Application::changing(call, responses))
}

fn result(is_success: bool) -> Response {
    Response::json(&json!({ "success": is_success, "data": { "total": 5 } }))
}

#[test]
fn failure_is_found_in_every_encoding() {
    for encoding in ENCODINGS {
        let responses = [true, false].map(|it| encoded(encoding, result(it)));
        ends(
            &changing(Call::get("/balance"), responses),
            &[REFUSED],
            "`success` reports a failure",
        );
    }
}

#[test]
fn good_graphql_build_may_change_its_encoding() {
    let [_, _, deflate, .., zstd] = ENCODINGS;
    let responses = [zstd, deflate].map(|it| encoded(it, result(true)));
    ends(
        &changing(Call::post("/graphql"), responses),
        &[PROMOTED],
        "It failed 0 of",
    );
}

#[test]
fn mislabeled_body_is_rolled_back_in_every_type_of_content() {
    let page = Call::get("/").header("sec-fetch-dest", "document");
    let image = Response::with_body("image/png", &b"\x89PNG and its pixels"[..]);
    for (call, plain, label) in [
        (Call::get("/balance"), result(true), "gzip"),
        (Call::post("/graphql"), result(true), "br"),
        (page, Response::page(200), "zstd"),
        (Call::get("/logo.png"), image, "deflate"),
    ] {
        let responses = [plain.clone(), plain.header("content-encoding", label)];
        let trace = ends(&changing(call, responses), &[REFUSED], CORRUPT);
        assert_eq!(suggested(&trace), [""; 0]);
    }
}

#[test]
fn body_that_has_lost_its_label_is_rolled_back() {
    let labeled = with_gzip(Response::page(200));
    let unlabeled = Response {
        body: labeled.body.clone(),
        ..Response::page(200)
    };
    ends(
        &changing(Call::get("/"), [labeled, unlabeled]),
        &[REFUSED],
        CORRUPT,
    );
}

#[test]
fn neither_urgency_nor_a_declaration_excuses_a_mislabeled_body() {
    let responses = [
        result(true),
        result(true).header("content-encoding", "gzip"),
    ];
    let mut scenario = changing(Call::get("/balance"), responses);
    ends(
        &scenario
            .clone()
            .with("rollout: { expect: ['GET /balance 200'] }"),
        &[REFUSED],
        CORRUPT,
    );
    scenario.services[0].jobs[0].kind = Urgent;
    ends(&scenario, &[REFUSED], CORRUPT);
}

#[test]
fn unknown_encoding_holds_a_build_unless_both_have_it() {
    let unknown = with_unknown_encoding(result(true));
    let scenario = changing(Call::get("/balance"), [result(true), unknown.clone()]);
    ends(
        &scenario,
        &[REFUSED],
        "a Content-Encoding that browsers do not decode",
    );
    let scenario = changing(Call::get("/balance"), [unknown.clone(), unknown]);
    let trace = ends(&scenario, &[PROMOTED], "sampled responses was unreadable");
    assert_printed(
        &trace,
        "The compared endpoints have 0% of the sampled requests",
    );
}

/// The first build mislabels the bodies of some paths once an undo has deployed it to the canary.
fn undo_that_mislabels(paths: &'static [&str]) -> Scenario {
    let call = |visit: Visit| Call::get(["/", "/cart", "/orders"][visit.number as usize % 3]);
    let mut scenario = release_of(Application::new(call, move |received| {
        let is_redeployed = !received.is_new() && received.age < received.second;
        match is_redeployed && paths.contains(&received.path()) {
            true => result(true).header("content-encoding", "gzip"),
            false => result(true),
        }
    }));
    scenario.services[0].jobs.push(Job::new(Undo, "r1", 900));
    scenario
}

#[test]
fn undo_is_reverted_if_most_bodies_are_corrupt() {
    let most = undo_that_mislabels(&["/", "/cart", "/orders"]);
    ends(&most, &[PROMOTED, REFUSED], "are back on build r2 on home");
    let few = undo_that_mislabels(&["/cart"]);
    ends(&few, &[PROMOTED, PROMOTED], "build r1");
}
