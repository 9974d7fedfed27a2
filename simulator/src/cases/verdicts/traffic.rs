//! Which requests are evidence for a build.

use super::*;

/// Both builds serve this request, and there is no other.
fn only(call: Call) -> Scenario {
    let pages = [Response::page(200), Response::page(200)];
    release_of(Application::changing(call.anonymous(), pages))
}

#[test]
fn load_balancer_earns_no_promotion() {
    let agent = "Mozilla/5.0 (compatible; Cloudflare-Traffic-Manager/1.0)";
    let scenario = only(Call::get("/").header("user-agent", agent));
    ends(&scenario, &[REFUSED], "health checks or other probes");
}

#[test]
fn writes_to_a_collector_are_traffic() {
    ends(
        &only(Call::post("/v1/metrics")),
        &[PROMOTED],
        "It failed 0 of",
    );
}

#[test]
fn health_checks_are_no_traffic() {
    let monitor = Call::get("/shop/a").header("user-agent", "ELB-HealthChecker/2.0");
    let advice = "it needs traffic, or `rollout.on_no_traffic: promote`";
    let warning = "probes reached it. Warning: nothing shows that it works";
    let call = move |visit: Visit| match visit.number % 2 {
        0 => monitor.clone().anonymous(),
        _ => Call::get("/shop/healthz").anonymous(),
    };
    let scenario = release_of(Application::new(call, |_| Response::page(200)));
    for (fields, exit_code, words) in [
        ("{}", REFUSED, advice),
        ("rollout: { on_no_traffic: null }", PROMOTED, warning),
        ("degrade: { disable: [probes] }", PROMOTED, "It failed 0 of"),
    ] {
        ends(&scenario.clone().with(fields), &[exit_code], words);
    }
}

/// Every user has a page of r1 open. Its files exceed the rescue budget.
#[test]
fn old_files_of_moved_pages_do_not_count_against_the_build() {
    let call = |visit: Visit| match visit.number % 5 {
        0 => Call::post("/call"),
        _ => Call::get("/_nuxt/r1.js"),
    };
    let mut scenario = release_of(Application::new(call, |received| match received.path() {
        "/_nuxt/r1.js" if received.is_new() => Response::status(404),
        "/_nuxt/r1.js" => Response::with_body("text/javascript", b"start()"),
        _ => Response::page(200),
    }));
    let service = &mut scenario.services[0];
    (service.traffic.users, service.traffic.open_pages) = (100, 100);
    service.jobs[0].start = 60;

    let trace = play(&scenario);
    let shop = &trace.services[0];
    let promotion = trace.history.iter().find(|it| it.kind == "promoted");
    let before = || shop.exchanges(..second_of(promotion.unwrap()));
    assert!(before().any(|it| it.slot == Slot::Canary));
    assert_eq!(before().filter(|it| it.is_lost()).count(), 0);
}
