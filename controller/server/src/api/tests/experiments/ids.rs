//! Ids that do not stand for one person or one event. Odd visitors are in `green`.

use super::trust::*;
use super::*;

const UNIT: &str = "unit: [{ header: x-user-id }, mint]";
const KEEP: &str = "on_login: keep_group";
/// Added to a visitor id, it gives the user id.
const USERS: u32 = 10_000;

async fn sign_in(fixture: &Fixture, pairs: impl Iterator<Item = (u32, u32)>) {
    let policy = fixture.app.publisher.status().active.unwrap().compiled;
    let key = policy.experiments[0].measured.as_ref().unwrap().key;
    let links = pairs.map(|(visitor, user)| {
        (
            visitor,
            Sighted::SignedIn(key.hash(user.to_string().as_bytes())),
        )
    });
    sight(fixture, links, ago(DAY / 2)).await;
}

#[tokio::test]
async fn buyers_who_change_groups_withhold_the_verdict() {
    for (line, reassigned, cause) in [
        ("", 400, "set `on_login: keep_group`"),
        ("share: 10", 0, "set `on_login: keep_group`"),
        (KEEP, 400, "pass the visitor ID as `targetingKey`"),
    ] {
        let fixture = running(&[BUY, UNIT, line], 4000, ago(DAY)).await;
        sign_in(&fixture, (0..400).map(|visitor| (visitor, USERS + visitor))).await;
        expose(
            &fixture,
            (0..reassigned).map(|at| (USERS + at, (at / 2 % 2) as u8)),
            ago(DAY / 2),
        )
        .await;
        post(&fixture, "", &rows("order", [150, 150], ago(0))).await;
        let found = results(&fixture).await;
        assert_eq!(found["experiment"]["verdict"]["kind"], "not_trustworthy");
        says(&found["experiment"]["verdict"], cause);
        assert_eq!(found["saw_several_groups"], reassigned / 2);
        let status = read_json(fixture.get("/v1/status").await).await;
        assert_eq!(
            format!("{status}{found}").contains("keep_group"),
            line != KEEP
        );
    }
}

#[tokio::test]
async fn second_browsers_and_shared_ones_are_named() {
    let fixture = running(&[BUY, UNIT, KEEP], 2000, ago(DAY)).await;
    sign_in(&fixture, (0..200).map(|at| (at / 2, USERS + at))).await;
    sign_in(&fixture, (1000..1010).map(|at| (at, USERS + at / 2))).await;
    let orders: String = (USERS..USERS + 200)
        .map(|user| format!("1,order,{user},1,{}\n", ago(0)))
        .collect();
    post(&fixture, "", &(orders + &rows("order", [100, 300], ago(0)))).await;
    let found = results(&fixture).await;
    says(
        &found["experiment"]["verdict"],
        "200 are from users who share a browser",
    );
    says(&found["notes"], "they are from users who share a browser");
    says(
        &found["notes"],
        "each of a user's browsers has its own group",
    );
}

#[tokio::test]
async fn user_id_of_many_browsers_is_named() {
    let fixture = running(&[BUY, UNIT, KEEP], 300, ago(DAY)).await;
    assert_eq!(results(&fixture).await["notes"], json!([]));
    sign_in(&fixture, (0..300).map(|visitor| (visitor, USERS))).await;
    says(
        &results(&fixture).await["notes"],
        "one user ID came from 300 browsers",
    );
}

#[tokio::test]
async fn events_of_different_units_or_insert_ids_all_count() {
    let fixture = running(&[BUY], 200, ago(DAY)).await;
    let send = async |device: Option<&str>, users: std::ops::Range<u32>| {
        let events = users.map(|user| json!({ "event_id": user % 12, "$insert_id": device.map(|it| format!("{it}{user}")), "event_type": "order", "user_id": user }));
        fixture
            .send("POST", EVENTS, Value::from_iter(events).to_string())
            .await
            .1["accepted"]
            .take()
    };
    // An earlier release stored these under `event_id`.
    assert_eq!(send(None, 0..50).await, 50);
    assert_eq!(send(Some("phone"), 0..200).await, 150);
    assert_eq!(send(Some("phone"), 0..200).await, 0);
    assert_eq!(send(Some("laptop"), 50..200).await, 150);
    assert_eq!(
        results(&fixture).await["goals"][0]["groups"][0]["mean"],
        1.0
    );
}

#[tokio::test]
async fn corrections_and_deletions_are_audited() {
    let fixture = running(&[BUY], 10, ago(DAY)).await;
    let app = fixture.app.clone();
    tokio::spawn(app.audit.run(app.store, app.stop));
    let orders = rows("order", [2, 1], ago(0));
    for action in ["", "/check", "/replace", "/delete"] {
        post(&fixture, action, &orders).await;
    }
    let recorded = async {
        loop {
            let (_, audit) = fixture.send("GET", "/v1/audit?service=shop", "").await;
            if audit["entries"][0]["action"] == "events_delete" {
                return audit;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let entries = &timeout(SOON, recorded).await.unwrap()["entries"];
    assert_eq!(entries[1]["action"], "events_replace");
    assert_eq!(entries[0]["detail"], json!({ "events": 3, "changed": 3 }));
    assert!(
        entries[0]["principal"].is_string() && entries[2].is_null(),
        "{entries}"
    );
}
