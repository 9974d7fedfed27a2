//! `docs/start/first-canary.md`: three versions one after the other, and no user goes back to an older one.

use ombre_delivery::testing::{USERS, clusters_of_users};

use super::*;

/// A policy of `shop` with these versions, whose clusters have the same names.
fn policy(versions: &[&str], rest: &str) -> String {
    let versions: Vec<String> = versions
        .iter()
        .map(|version| format!("{{ name: {version}, cluster: {version} }}"))
        .collect();
    let versions = versions.join(", ");
    format!(
        "apiVersion: ombre/v1
services:
  - name: shop
    routes: [{{ name: shop, path: /shop }}]
    versions: [{versions}]
    unit: [{{ header: x-user-id }}]
    {rest}
"
    )
}

fn rollout(default: &str, candidate: &str) -> String {
    format!("default: {default}\n    rollout: {{ candidate: {candidate}, weight: 10 }}")
}

#[tokio::test]
async fn no_user_goes_back_over_three_versions() {
    let first = policy(&["v1", "v2"], &rollout("v1", "v2"));
    let mut fixture = Fixture::with(&first).await;
    let mut before = vec!["v1".to_owned(); USERS];
    let share = |percent| Command::SetWeight(Share::whole_percent(percent));
    let third = policy(&["v2", "v3"], &rollout("v2", "v3"));
    for (step, command, edit, expected) in [
        ("v2 begins", None, None, ["v1", "v2"]),
        ("v2 rises", Some(share(50)), None, ["v1", "v2"]),
        ("v2 has all", Some(share(100)), None, ["v2", "v2"]),
        (
            "the release ends",
            None,
            Some(policy(&["v1", "v2"], "default: v2")),
            ["v2", "v2"],
        ),
        (
            "v1 goes",
            None,
            Some(policy(&["v2"], "default: v2")),
            ["v2", "v2"],
        ),
        ("v3 begins", None, Some(third), ["v2", "v3"]),
        ("v3 rises", Some(share(60)), None, ["v2", "v3"]),
        ("v3 has all", Some(share(100)), None, ["v3", "v3"]),
    ] {
        if let Some(edit) = edit {
            publish(&fixture.engine.publisher, &edit);
            // Also in the moment before the release loop has read it.
            let now = clusters_of_users(&fixture.engine.publisher, "/shop");
            assert!(
                now.iter().zip(&before).all(|(now, before)| now >= before),
                "{step}"
            );
            fixture.tick().await;
        }
        if let Some(command) = command {
            fixture.command(command).await.unwrap();
        }
        let now = clusters_of_users(&fixture.engine.publisher, "/shop");
        assert!(
            now.iter().zip(&before).all(|(now, before)| now >= before),
            "{step}"
        );
        let range = [now.iter().min(), now.iter().max()].map(|it| it.unwrap().as_str());
        assert_eq!(range, expected, "{step}");
        before = now;
    }
}
