//! Builds that serve what the stable one refuses.

use serde_json::json;

use super::*;

/// A tenth of the requests has no valid token, and each build answers those with its own status.
fn guarded(old: u16, new: u16) -> Scenario {
    let call = |visit: Visit| match visit.number % 10 {
        0 => Call::get("/orders"),
        _ => Call::get("/orders").header("authorization", "valid"),
    };
    release_of(Application::new(call, move |received| {
        let refusal = if received.is_new() { new } else { old };
        match received.header("authorization").map_or(refusal, |_| 200) {
            200 => Response::json(&json!({ "total": 5 })),
            status => Response::status(status),
        }
    }))
}

#[test]
fn lost_access_check_is_rolled_back_until_it_is_declared() {
    for status in [401, 403] {
        let scenario = guarded(status, 200).then_declared("r3");
        let refusal =
            format!("GET /orders: the access check is gone: the answer was {status} for 0 of ");
        let trace = ends(&scenario, &[REFUSED, PROMOTED], &refusal);
        assert_printed(&trace, "build r2 rolled back");
        assert_eq!(suggested(&trace), ["GET /orders opened"]);
        assert!(!printed(&trace).contains("fixes a fault"));
    }
}

#[test]
fn no_other_declaration_opens_an_endpoint() {
    for declaration in ["GET /orders", "GET /orders 200", "GET /orders 401"] {
        let scenario = guarded(401, 200).with(&format!("rollout: {{ expect: ['{declaration}'] }}"));
        ends(&scenario, &[REFUSED], "the access check is gone");
    }
}

#[test]
fn another_refusal_is_no_lost_check() {
    for status in [403, 404] {
        let scenario = guarded(401, status).then_declared("r3");
        let trace = ends(
            &scenario,
            &[REFUSED, PROMOTED],
            &format!("answered {status}"),
        );
        assert!(!printed(&trace).contains("access check"));
    }
}

#[test]
fn cure_for_a_stable_build_that_refuses_everybody_is_a_fix() {
    let responses = [
        Response::status(401),
        Response::json(&json!({ "total": 5 })),
    ];
    let scenario = release_of(Application::changing(Call::get("/orders"), responses));
    ends(&scenario, &[PROMOTED], "fixes a fault");
}
