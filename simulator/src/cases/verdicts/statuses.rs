//! Builds that answer an endpoint with another status, or with an empty body.

use super::*;

/// One request in twenty is for an invoice, which each build answers with its own status.
fn invoices(method: &'static str, [old, new]: [u16; 2]) -> Application {
    let call = move |visit: Visit| match visit.number % 20 {
        0 => Call::new(method, format!("/shop/invoices/{}", visit.user)),
        _ => Call::new(method, "/shop/a"),
    };
    Application::new(call, move |received| {
        Response::status(match received.path() {
            "/shop/a" => 200,
            _ if received.is_new() => new,
            _ => old,
        })
    })
}

#[test]
fn removed_endpoint_is_promoted_once_it_is_declared() {
    let scenario = release_of(invoices("GET", [200, 404])).then_declared("r3");
    let refusal = "GET /shop/invoices/* answered 404 to";
    let trace = ends(&scenario, &[REFUSED, PROMOTED], refusal);
    assert_printed(&trace, "users, which rules out an error ratio above");
}

#[test]
fn form_that_stops_redirecting_is_rolled_back() {
    let scenario = release_of(invoices("POST", [302, 200]));
    let refusal = "%: POST /shop/invoices/* answered 200 to";
    let trace = ends(&scenario, &[REFUSED], refusal);
    assert_printed(&trace, "build r2 rolled back from");
}

#[test]
fn build_with_empty_responses_is_rolled_back() {
    let empty = Response::with_body("text/html", b"");
    let application = Application::changing(Call::get("/shop/a"), [Response::page(200), empty]);
    let refusal = "got an empty response (home: none of";
    let trace = ends(&release_of(application), &[REFUSED], refusal);
    assert_printed(&trace, "build r2 rolled back from");
}

/// The new builds answer 426 to old apps on purpose. r3 also refuses the carts of current apps.
#[test]
fn printed_declaration_names_the_status_and_no_other() {
    const PATHS: [&str; 12] = [
        "cart", "orders", "items", "search", "profile", "feed", "chat", "tasks", "posts", "files",
        "jobs", "events",
    ];
    let call = |Visit { user, number }| {
        let method = if number % 7 == 0 { "POST" } else { "GET" };
        let path = PATHS[number as usize % PATHS.len()];
        let call = Call::new(method, format!("/api/{path}"));
        match user % 5 {
            0 | 1 => call.header("x-old-app", "1"),
            _ => call,
        }
    };
    let application = Application::new(call, |received| {
        Response::page(match (received.build, received.path()) {
            _ if received.is_new() && received.header("x-old-app").is_some() => 426,
            ("r3", "/api/cart") => 422,
            _ => 200,
        })
    });
    let scenario = release_of(application)
        .with("routes: null\ndetect: []")
        .then_declared("r3")
        .then_declared("r4");
    let refusal = "--expect 'GET /api/cart only 422'";
    let trace = ends(&scenario, &[REFUSED, REFUSED, PROMOTED], refusal);
    assert_eq!(suggested(&trace), ["/api/** only 426"]);
}

#[test]
fn token_in_a_path_is_masked_and_its_section_is_not() {
    // The token looks like a word.
    let token = |user: u64| {
        let digits = user.to_string().into_bytes();
        let letters = digits.into_iter().map(|digit| char::from(digit + 49));
        format!("haobka{}", String::from_iter(letters))
    };
    let call = move |visit: Visit| match visit.number % 3 {
        0 => Call::post(format!("/shop/redeem/{}", token(visit.user))),
        1 => Call::get("/shop/a"),
        _ => Call::get("/shop/b"),
    };
    let application = Application::new(call, |received| {
        let fails = received.is_new() && received.header(":method") == Some("POST");
        Response::page(if fails { 500 } else { 200 })
    });
    let refusal = "POST /shop/redeem/** failed for";
    let trace = ends(&release_of(application), &[REFUSED], refusal);
    assert_printed(&trace, "failed: POST /shop/redeem/#");
    assert!(!printed(&trace).contains("haobka"));
}

#[test]
fn fix_is_shipped_while_home_is_down() {
    let scenario = shop(USERS, &[RELEASE], &[Fault::new(R1, Errors(100), 0)]);
    let trace = ends(&scenario, &[PROMOTED], "build r2 fixes a fault: all of");
    // By its schedule, it would take five minutes.
    assert_eq!(trace.services[0].at(70).share(Slot::Canary), 1.0);
    assert_eq!(deployments(&trace, 0), [Slot::Canary, Slot::Home]);
}
