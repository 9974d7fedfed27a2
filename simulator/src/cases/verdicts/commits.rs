//! Commits that change an endpoint on purpose. Each is promoted unasked, or with the declaration that its refusal prints.

use super::*;

const CART: &str = "/shop/cart";
/// A second at which a release that is going to be withdrawn is still held.
const BEFORE_DEADLINE: u64 = 300;

fn text(bytes: usize) -> Response {
    Response::with_body("text/plain", vec![b'x'; bytes])
}

fn usual() -> Response {
    text(600)
}

/// One request in four goes to the changed endpoint, and the others to the cart. r3 also breaks the cart.
fn commit(changed: Call, response: Response) -> Scenario {
    let call = move |visit: Visit| match visit.number % 4 {
        0 => changed.clone(),
        _ => Call::get(CART),
    };
    release_of(Application::new(call, move |received| {
        match (received.build, received.path()) {
            ("r3", CART) => Response::status(500),
            ("r1", _) | (_, CART) => usual(),
            _ => response.clone(),
        }
    }))
}

/// The printed declaration ships the commit, but not together with a broken cart.
#[track_caller]
fn needs(commit: Scenario, declaration: &str) {
    let mut scenario = commit.then_declared("r3").then_declared("r4");
    scenario.snapshots.push(BEFORE_DEADLINE);
    let broken_cart = "failed: GET /shop/cart -> error";
    let trace = ends(&scenario, &[REFUSED, REFUSED, PROMOTED], broken_cart);
    let is_named = matches!(suggested(&trace), [change] if change.starts_with(declaration));
    assert!(is_named, "{:?}", suggested(&trace));
    if says(&trace, "inconclusive after 5m") {
        let next = &trace.snapshots[&BEFORE_DEADLINE].services[0].next;
        assert!(next.contains("`ombre accept shop --reason WHY`"), "{next}");
    }
}

#[test]
fn write_that_answers_204_is_a_remark() {
    let scenario = commit(Call::new("DELETE", "/shop/items/7"), Response::status(204));
    let remark = "DELETE /shop/items/* answered 204 instead of a body";
    ends(&scenario, &[PROMOTED], remark);
}

#[test]
fn slightly_slower_endpoint_is_a_remark() {
    let scenario = commit(Call::get("/shop/items"), usual().delayed(60));
    ends(&scenario, &[PROMOTED], "GET /shop/items took");
}

#[test]
fn declared_successes_of_the_only_endpoint_are_traffic() {
    let pages = [Response::page(200), Response::page(200)];
    let mut scenario = release_of(Application::changing(Call::get("/shop/a"), pages));
    scenario.services[0].jobs[0].declares = Declaration::Change("/shop/**");
    ends(&scenario, &[PROMOTED], "which rules out an error ratio");
}

#[test]
fn renamed_page_has_a_rerun() {
    let scenario = commit(Call::get("/shop/help"), Response::status(301));
    needs(scenario, "GET /shop/help 3xx");
}

/// Only clients without a cookie ask for the feed, so its name stays hidden.
#[test]
fn removed_feed_is_declared_by_its_hash() {
    let feed = Call::get("/shop/feed/atom.xml").anonymous();
    needs(commit(feed, Response::status(404)), "GET /shop/feed/#");
}

#[test]
fn rejected_spam_has_a_rerun() {
    let scenario = commit(Call::post("/shop/comments"), Response::status(400));
    needs(scenario, "POST /shop/comments 400");
}

#[test]
fn login_on_a_page_of_bots_has_a_rerun() {
    let page = Call::get("/shop/reports").anonymous();
    needs(commit(page, Response::status(401)), "GET /shop/reports 401");
}

#[test]
fn corrected_content_type_has_a_rerun() {
    let retyped = Response::with_body("application/json", usual().body);
    needs(
        commit(Call::get("/shop/stock"), retyped),
        "GET /shop/stock 200",
    );
}

#[test]
fn pagination_has_a_rerun() {
    needs(
        commit(Call::get("/shop/items"), text(30)),
        "GET /shop/items 200",
    );
}

#[test]
fn slow_check_has_a_rerun() {
    let scenario = commit(Call::post("/shop/orders"), usual().delayed(250));
    needs(scenario, "POST /shop/orders 200");
}
