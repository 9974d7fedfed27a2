//! What the console asks before it acts, and the precondition of a blackout.

use super::*;

#[tokio::test]
async fn preview_says_what_the_command_then_does() {
    let fixture = Fixture::releasing().await;
    let history = async || read_json(fixture.get("/v1/history").await).await;
    for command in [
        json!("pause"),
        json!({ "set_weight": 30 }),
        json!("unlock"),
        json!({ "rollback": { "force": true } }),
    ] {
        let before = history().await;
        let mut body = json!({ "command": command });
        let (foreseen, preview) = fixture
            .send(
                "POST",
                "/v1/services/shop/commands/preview",
                body.to_string(),
            )
            .await;
        assert_eq!(history().await, before, "{command}");
        body["reason"] = json!("because");
        let (status, done) = fixture
            .send("POST", "/v1/services/shop/commands", body.to_string())
            .await;
        assert_eq!(foreseen, status, "{command}");
        assert_eq!(preview["phase"], done["phase"], "{command}");
        assert_eq!(
            preview["share"].as_f64(),
            done["share"].as_f64(),
            "{command}"
        );
    }
}

#[tokio::test]
async fn blackout_of_somebody_else_is_not_replaced() {
    let fixture = Fixture::releasing().await;
    let set = async |since: &Value| {
        let blackout = json!({ "until": wall().unix_millis() + 3_600_000 });
        let body = json!({ "reason": "because", "blackout": blackout, "if_blackout_since": since });
        fixture
            .send("PATCH", "/v1/overrides", body.to_string())
            .await
    };
    let (_, first) = set(&json!(0)).await;
    assert_eq!(set(&json!(0)).await.0, StatusCode::CONFLICT);
    assert_eq!(set(&first["overrides"][0]["since"]).await.0, StatusCode::OK);
}
