//! CORS is judged by the rules of browsers.

use super::*;

const APP: &str = "https://app.test";
const ORIGIN: &str = "access-control-allow-origin";

fn call() -> Call {
    Call::get("/cart").header("origin", APP)
}

fn allowing(origins: &[&'static str]) -> Response {
    let lines = origins.iter();
    lines.fold(Response::page(200), |page, it| page.header(ORIGIN, it))
}

#[test]
fn missing_wrong_or_repeated_header_is_rolled_back() {
    for (old, new) in [
        ("*", &[][..]),
        (APP, &["http://localhost:3000"]),
        (APP, &[APP, APP]),
    ] {
        let application = Application::changing(call(), [allowing(&[old]), allowing(new)]);
        let refusal = "GET /cart lacked a valid Access-Control-Allow-Origin for";
        let trace = ends(&release_of(application), &[REFUSED], refusal);
        assert_eq!(suggested(&trace), ["GET /cart 200"]);
    }
}

/// The builds differ only in their response to preflights, which are a third of the requests.
fn preflights([old, new]: [Response; 2]) -> Scenario {
    let preflight = Call::new("OPTIONS", "/cart")
        .anonymous()
        .header("origin", APP)
        .header("access-control-request-method", "GET")
        .header("access-control-request-headers", "x-user-id");
    let call = move |visit: Visit| match visit.number % 3 {
        0 => preflight.clone(),
        _ => call(),
    };
    release_of(Application::new(call, move |received| {
        match received.header(":method") {
            Some("OPTIONS") if received.is_new() => new.clone(),
            Some("OPTIONS") => old.clone(),
            _ => allowing(&[APP]),
        }
    }))
}

fn allowing_header(name: &'static str) -> Response {
    Response::status(200)
        .header(ORIGIN, APP)
        .header("access-control-allow-headers", name)
}

#[test]
fn refused_preflights_are_named() {
    let scenario = preflights([allowing_header("*"), Response::status(401)]);
    ends(&scenario, &[REFUSED], "401, a failed CORS preflight");
}

#[test]
fn preflights_that_lose_a_header_are_named() {
    let scenario = preflights(["X-User-Id", "Content-Type"].map(allowing_header));
    ends(&scenario, &[REFUSED], "200, a failed CORS preflight");
}

#[test]
fn wildcard_is_refused_only_where_credentials_were_allowed() {
    let plain = ["X-User-Id", "*"].map(allowing_header);
    let with_credentials = plain
        .clone()
        .map(|it| it.header("access-control-allow-credentials", "true"));
    let refusal = "200, a failed CORS preflight";
    ends(&preflights(with_credentials), &[REFUSED], refusal);
    ends(&preflights(plain), &[PROMOTED], "is promoted");
}

#[test]
fn preflights_that_no_build_allows_are_no_fault() {
    for status in [204, 403] {
        let scenario = preflights([status; 2].map(Response::status));
        ends(&scenario, &[PROMOTED], "is promoted");
    }
}
