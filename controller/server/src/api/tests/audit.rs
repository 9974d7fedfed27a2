//! What the API records of changes that the store never got.

use super::*;

#[tokio::test]
async fn refused_changes_are_in_the_audit_log() {
    let fixture = Fixture::releasing().await;
    let (audit, store) = (fixture.app.audit.clone(), Arc::clone(&fixture.app.store));
    tokio::spawn(audit.run(store, fixture.app.stop.clone()));
    let pause = json!({ "command": "pause", "reason": "test" }).to_string();
    let route = "/v1/services/none/commands";
    let (status, _) = fixture.send("POST", route, pause.clone()).await;
    assert_eq!(status, StatusCode::NOT_FOUND);
    let services = json!({ "shop": { "degraded": { "v7": "v1" } } });
    let patch = json!({ "reason": "test", "services": services }).to_string();
    let (status, _) = fixture.send("PATCH", "/v1/overrides", patch).await;
    assert_eq!(status, StatusCode::BAD_REQUEST);
    let request = Request::post(route).body(Body::from(pause)).unwrap();
    let status = fixture.call(request).await.status();
    assert_eq!(status, StatusCode::UNSUPPORTED_MEDIA_TYPE);

    let recorded = async {
        loop {
            let (_, audit) = fixture.send("GET", "/v1/audit", "").await;
            let entries = audit["entries"].as_array().unwrap().clone();
            // The policy of the fixture is the fourth.
            if entries.len() == 4 {
                return entries;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let entries = timeout(SOON, recorded).await.unwrap();
    let mut seen: Vec<(&Value, &Value)> = entries
        .iter()
        .map(|entry| (&entry["action"], &entry["outcome"]))
        .collect();
    seen.sort_by_key(|(action, _)| action.as_str());
    let refused = json!("refused");
    assert_eq!(seen[0].0, "POST /v1/services/{service}/commands");
    assert_eq!(seen[1], (&json!("override"), &refused));
    assert_eq!(seen[2], (&json!("pause"), &refused));
    assert_eq!(seen[3], (&json!("policy"), &json!("done")));
    assert!(
        entries
            .iter()
            .any(|entry| entry["principal"] == "admin-socket:0")
    );
}
