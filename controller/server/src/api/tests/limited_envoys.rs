//! An Envoy whose principal has only some services.

use ombre_access::Role;
use ombre_delivery::testing::{USERS, served, served_by};
use ombre_plan::active::ActivePlan;
use ombre_plan::outcomes::{Ending, Outcome, Report};

use super::access::member;
use super::*;

/// `bank` comes first, so that `shop` must keep its number.
fn fixture() -> Fixture {
    let members = vec![member("shop", Role::Envoy, &["shop"])];
    let fixture = Fixture::new(SOON).with_members(members);
    let shop = text("canary");
    let (_, service) = shop.split_once("services:\n").unwrap();
    let bank = text("bank_next").replace("shop", "bank");
    publish(&fixture.app.publisher, &(bank + service));
    fixture
}

#[tokio::test]
async fn documents_have_nothing_of_other_services() {
    let (fixture, mut filter) = (fixture(), ActivePlan::default());
    let after = json!({ "after": 0 });
    let ask = async |path| read(fixture.ask("shop", "POST", path, &after).await).await;
    let policy = ask("/v1/delivery/policy").await;
    assert!(!String::from_utf8_lossy(&policy).contains("bank"));
    filter.apply(&policy).unwrap();
    let whole = served(&fixture.app.publisher, "/shop");
    assert_eq!(whole.len(), 2);
    assert_eq!(served_by(&mut filter, "/shop"), whole);
    assert_eq!(served_by(&mut filter, "/bank")["none"], USERS);

    let patch = json!({ "services": { "shop": { "degraded": { "v2": "v1" } } } });
    let patch = serde_json::from_value(patch).unwrap();
    let publisher = &fixture.app.publisher;
    publisher.patch_overrides(patch, "test", "", None).unwrap();
    filter.apply(&ask("/v1/delivery/decisions").await).unwrap();
    assert_eq!(served_by(&mut filter, "/shop")["stable"], USERS);
}

#[tokio::test]
async fn outcomes_of_other_services_are_dropped() {
    let (fixture, mut report) = (fixture(), Report::default());
    let outcome = Outcome {
        route: "all",
        decided: true,
        unit: None,
        ending: Ending::ServerError,
        latency: None,
    };
    for service in ["bank", "shop"] {
        report.batch.add((service, "v2", 0), &outcome);
    }
    let request = Request::post(Report::PATH)
        .header(header::CONTENT_TYPE, Report::MEDIA_TYPE)
        .header(header::AUTHORIZATION, "Bearer ombre_shop")
        .body(Body::from(report.encode()));
    let answer = router(fixture.app.clone()).oneshot(request.unwrap()).await;
    assert_eq!(answer.unwrap().status(), StatusCode::NO_CONTENT);
    let kept = String::from_utf8_lossy(&fixture.app.outcomes.news()).into_owned();
    assert!(kept.contains("shop") && !kept.contains("bank"), "{kept}");
}
