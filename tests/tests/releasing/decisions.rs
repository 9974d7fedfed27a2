//! What holds between two policies: the share that a command gives a candidate, and the overrides of
//! `PATCH /v1/overrides`. What each does to requests, which are refused, that every worker takes them, and
//! that they outlive the controller.

use anyhow::{Context, Result, ensure};
use ombre_tests::client::{Ask, Connection};
use ombre_tests::poll::{SOON, eventually};
use ombre_tests::release::{FAR, command, decisions_arrive, release, set_weight};
use ombre_tests::stack::Stack;
use serde_json::{Value, json};

const POLICY: &str = r#"apiVersion: ombre/v1
services:
  - name: shop
    routes:
      - { name: pages, path: "/shop/{*rest}" }
      - { name: admin, path: "/shop/admin/{*rest}" }
    versions: [{ name: v1, cluster: demo_v1 }, { name: v2, cluster: demo_v2 }]
    default: v1
    unit: [{ header: x-user-id }]
    rollout: { candidate: v2, weight: 10 }
  - name: other
    routes: [{ name: other, path: "/other/{*rest}" }]
    versions: [{ name: v1, cluster: demo_v1 }, { name: v2, cluster: demo_v2 }]
    default: v2
"#;

fn wants_v2(method: &str) -> Ask {
    Ask::new(method, "/shop/a").header("x-api-version", "2.0")
}

/// The users out of 1000 that v2 serves.
async fn candidates(stack: &Stack) -> Result<Vec<usize>> {
    let mut connection = Connection::open(stack.envoy.address()).await?;
    let mut found = Vec::new();
    for number in 0..1000 {
        let ask = Ask::get("/shop/a").header("x-user-id", format!("user-{number}"));
        if connection.ask(&ask).await?.echo()?.version == "v2" {
            found.push(number);
        }
    }
    Ok(found)
}

#[tokio::test]
async fn overrides_degrade_freeze_and_disable() -> Result<()> {
    Stack::with(POLICY, async |stack| {
        stack
            .override_shop(json!({ "degraded": { "v2": "v1" } }))
            .await?;
        for method in ["GET", "POST"] {
            stack
                .on_every_worker(&wants_v2(method), |answer| {
                    let due = Some("route=pages;version=v1;reason=header;degraded=v2");
                    ensure!(answer.echo()?.version == "v1", "v2 serves");
                    ensure!(answer.header("x-ombre-decision") == due, "no decision");
                    Ok(())
                })
                .await?;
        }
        ensure!(stack.envoy.sum("ombre_degraded_total").await? > 0);
        let other = stack.ask(&Ask::get("/other/a")).await?;
        ensure!(other.echo()?.version == "v2", "{}", other.seen());

        let frozen = json!({ "v2": { "until": FAR, "retry_after": 7 } });
        let change = json!({ "degraded": { "v2": null }, "frozen": frozen });
        stack.override_shop(change).await?;
        stack
            .on_every_worker(&wants_v2("POST"), |answer| {
                ensure!(answer.status == 503, "not refused");
                Ok(())
            })
            .await?;
        let before = stack.v2.counts().total;
        for method in ["POST", "PUT", "PATCH", "DELETE"] {
            let answer = stack.ask(&wants_v2(method)).await?;
            let body = answer.json()?;
            ensure!(
                answer.status == 503
                    && answer.header("retry-after") == Some("7")
                    && answer.header("content-type") == Some("application/json")
                    && body.get("error") == Some(&json!("frozen_writes"))
                    && body.get("service") == Some(&json!("shop"))
                    && body.get("message").is_some_and(Value::is_string),
                "{method}: {}",
                answer.seen()
            );
        }
        let call = stack
            .ask(&wants_v2("POST").header("content-type", "application/grpc"))
            .await?;
        ensure!(call.all("grpc-status").eq(["14"]), "{:?}", call.headers);
        ensure!(stack.v2.counts().total == before, "a write went through");
        for (name, ask, version) in [
            ("reads", wants_v2("GET"), "v2"),
            ("OPTIONS", wants_v2("OPTIONS"), "v2"),
            (
                "writes to the other version",
                Ask::new("POST", "/shop/a"),
                "v1",
            ),
            (
                "writes to another service",
                Ask::new("POST", "/other/a"),
                "v2",
            ),
        ] {
            let answer = stack.ask(&ask).await?;
            ensure!(
                answer.status == 200 && answer.echo()?.version == version,
                "{name}: {}",
                answer.seen()
            );
        }
        let head = stack.ask(&wants_v2("HEAD")).await?;
        ensure!(head.status == 200, "{}", head.seen());

        stack
            .override_shop(json!({ "disabled_routes": { "admin": true } }))
            .await?;
        stack
            .on_every_worker(&Ask::get("/shop/admin/users"), |answer| {
                ensure!(answer.status == 404, "the route is not disabled");
                let body = answer.json()?;
                ensure!(
                    body.get("error") == Some(&json!("disabled_route")),
                    "{body}"
                );
                Ok(())
            })
            .await?;
        // A patch changes what it names: the freeze of before still holds.
        let write = stack.ask(&wants_v2("POST")).await?;
        ensure!(write.status == 503, "{}", write.seen());
        let ends = json!({ "shop": null });
        let (status, text) = stack.controller.patch_overrides(ends).await?;
        ensure!(status == 200, "{status} {text}");
        for ask in [wants_v2("POST"), Ask::get("/shop/admin/users")] {
            stack
                .on_every_worker(&ask, |answer| {
                    ensure!(answer.status == 200, "an override still holds");
                    Ok(())
                })
                .await?;
        }
        Ok(())
    })
    .await
}

#[tokio::test]
async fn invalid_overrides_are_refused_and_change_nothing() -> Result<()> {
    Stack::with(POLICY, async |stack| {
        stack
            .override_shop(json!({ "degraded": { "v2": "v1" } }))
            .await?;
        let degraded = async || {
            stack
                .on_every_worker(&wants_v2("GET"), |answer| {
                    ensure!(answer.echo()?.version == "v1", "v2 serves");
                    Ok(())
                })
                .await
        };
        degraded().await?;
        let before = stack.controller.json("/v1/decisions").await?;
        let shop = |change: Value| json!({ "shop": change });
        for (name, services, word) in [
            (
                "unknown service",
                json!({ "nobody": { "degraded": { "v2": "v1" } } }),
                "nobody",
            ),
            (
                "unknown version",
                shop(json!({ "degraded": { "v7": "v1" } })),
                "v7",
            ),
            (
                "unknown fallback",
                shop(json!({ "degraded": { "v2": "v7" } })),
                "v7",
            ),
            (
                "degraded fallback",
                shop(json!({ "degraded": { "v1": "v2" } })),
                "degraded itself",
            ),
            (
                "retry_after of zero",
                shop(json!({ "frozen": { "v2": { "until": FAR, "retry_after": 0 } } })),
                "retry_after",
            ),
            (
                "freeze in the past",
                shop(json!({ "frozen": { "v2": { "until": 1 } } })),
                "in the past",
            ),
            (
                "route of another service",
                shop(json!({ "disabled_routes": { "other": true } })),
                "other",
            ),
            ("unknown field", shop(json!({ "weight": 5 })), "weight"),
            ("list", json!([1]), "override change"),
        ] {
            let (status, text) = stack.controller.patch_overrides(services).await?;
            ensure!(
                status == 400 && text.contains(word),
                "{name}: {status} {text}"
            );
        }
        for (name, service, command, expected, word) in [
            (
                "more than all",
                "shop",
                json!({ "set_weight": 100.5 }),
                400,
                "100.5",
            ),
            (
                "less than none",
                "shop",
                json!({ "set_weight": -1 }),
                400,
                "-1",
            ),
            (
                "no rollout",
                "other",
                json!({ "set_weight": 5 }),
                404,
                "rollout",
            ),
        ] {
            let (status, text) = stack.controller.command(service, command).await?;
            ensure!(
                status == expected && text.contains(word),
                "{name}: {status} {text}"
            );
        }
        let after = stack.controller.json("/v1/decisions").await?;
        ensure!(before == after, "{before} became {after}");
        degraded().await
    })
    .await
}

#[tokio::test]
async fn decisions_outlive_the_controller_and_an_edit() -> Result<()> {
    Stack::with(POLICY, async |stack| {
        let degraded = |due: &'static str| {
            move |answer: &ombre_tests::client::Answer| {
                let version = answer.echo()?.version;
                ensure!(version == due, "{version} serves, not {due}");
                Ok(())
            }
        };
        command(stack, json!({ "set_weight": 40 })).await?;
        stack
            .override_shop(json!({ "degraded": { "v2": "v1" } }))
            .await?;
        stack
            .on_every_worker(&wants_v2("GET"), degraded("v1"))
            .await?;
        let before = stack.controller.json("/v1/decisions").await?;

        // The decisions stay active without the controller.
        stack.controller.kill()?;
        stack
            .on_every_worker(&wants_v2("GET"), degraded("v1"))
            .await?;
        stack.controller.restart()?;
        stack.controller.healthy().await?;
        let after = eventually(SOON, "the controller has its policy", async || {
            stack.controller.json("/v1/decisions").await
        })
        .await?;
        ensure!(
            before.get("decisions").context("none")? == after.get("decisions").context("none")?,
            "{before} became {after}"
        );
        // An Envoy that starts now begins with them: its first decided request is degraded.
        stack.envoy.kill()?;
        stack.envoy.restart()?;
        stack.envoy.ready().await?;
        stack.in_force().await?;
        let answer = stack.ask(&wants_v2("GET")).await?;
        degraded("v1")(&answer)?;
        // They hold under a new policy that has the same versions, and its weight is a pending edit.
        stack
            .change_policy(&POLICY.replace("weight: 10", "weight: 11"))
            .await?;
        let answer = stack.ask(&wants_v2("GET")).await?;
        degraded("v1")(&answer)?;
        eventually(SOON, "the edit is pending", async || {
            let release = release(stack).await?;
            ensure!(
                release.get("share") == Some(&json!(40))
                    && release.pointer("/pending_edit/weight") == Some(&json!(11)),
                "{release:#}"
            );
            Ok(())
        })
        .await?;
        stack
            .override_shop(json!({ "degraded": { "v2": null } }))
            .await?;
        stack
            .on_every_worker(&wants_v2("GET"), degraded("v2"))
            .await
    })
    .await
}

mod long {
    use super::*;

    #[tokio::test]
    async fn set_weight_moves_as_few_users_as_it_must() -> Result<()> {
        Stack::with(POLICY, async |stack| {
            let at_10 = candidates(stack).await?;
            ensure!((70..=130).contains(&at_10.len()), "{}", at_10.len());
            let mut before = at_10.clone();
            for (weight, least, most) in [(0.5, 0, 13), (25.0, 205, 295), (100.0, 1000, 1000)] {
                set_weight(stack, weight).await?;
                let now = candidates(stack).await?;
                ensure!(
                    (least..=most).contains(&now.len()),
                    "{weight}: {} users",
                    now.len()
                );
                let (fewer, more) = if before.len() < now.len() {
                    (&before, &now)
                } else {
                    (&now, &before)
                };
                ensure!(
                    fewer.iter().all(|user| more.contains(user)),
                    "{weight}: a user moved the other way"
                );
                before = now;
            }
            // The policy's weight again, for the same users.
            command(stack, json!("follow_policy")).await?;
            decisions_arrive(stack).await?;
            ensure!(candidates(stack).await? == at_10, "not the users as before");
            Ok(())
        })
        .await
    }
}
