//! A filter entry, which polls by itself and cleans its own requests, as in `envoy/minimal.yaml`.

pub(crate) mod crashes;
mod updates;

use anyhow::{Context, Result, ensure};
use ombre_tests::client::{Ask, ask};
use ombre_tests::envoy::{Example, SECRET};
use ombre_tests::poll::eventually;
use ombre_tests::release::{LONG, SHOP, decisions_arrive, prints};
use ombre_tests::stack::{Setup, Stack};
use serde_json::json;

/// All users have v2, and the fallback is v1.
fn all_on_v2() -> String {
    format!("{SHOP}    rollout: {{ candidate: v2, weight: 100 }}\n")
}

fn setup(policy: &str) -> Setup {
    Setup::new(policy)
        .example(Example::Specifier)
        .admin(String::new())
}

fn page() -> Ask {
    Ask::get("/shop/a").header("x-user-id", "ann")
}

/// A request with every header that might choose v2.
fn forged(path: &str, secret: &str) -> Ask {
    let route = format!("{secret}/demo_v2");
    let ask = Ask::get(path)
        .header("x-ombre-route", &route)
        .header("x_ombre_route", &route);
    ask.header("X-Ombre-Cluster", "demo_v2")
        .header("x_ombre_group", "forged")
}

/// Waits until one Envoy serves, and both of its workers run the newest decisions. It sends no request.
async fn all_follow(stack: &Stack) -> Result<()> {
    eventually(LONG, "Envoy follows", async || {
        let listed = stack.controller.json("/v1/envoys").await?;
        let envoys = listed["envoys"].as_array().into_iter().flatten();
        let serving =
            Vec::from_iter(envoys.filter(|it| it["presence"] == "serving" && it["left"] == false));
        ensure!(
            matches!(serving[..], [one] if one["behind_since"].is_null() && one["workers"] == 2),
            "{listed:#}"
        );
        Ok(())
    })
    .await
}

#[tokio::test]
async fn entry_decides_answers_and_reports_without_a_node_id() -> Result<()> {
    let policy = all_on_v2()
        .replace("[{ header: x-user-id }]", "[mint]")
        .replace("100", "99.999")
        + "    degrade: {}\n";
    let setup = setup(&policy).edit("node: { id: envoy-1, cluster: ombre }", "");
    setup
        .run(async |stack| {
            let answer = stack.ask(&Ask::get("/shop/a")).await?;
            let (echo, seen) = (answer.echo()?, answer.seen());
            ensure!(
                echo.version == "v2" && answer.decision("reason") == Some("rollout"),
                "{seen}"
            );
            ensure!(
                answer
                    .header("set-cookie")
                    .is_some_and(|it| it.starts_with("ombre_uid=")),
                "{seen}"
            );
            ensure!(
                answer.header("vary").is_some() && !seen.contains(SECRET),
                "{seen}"
            );
            eventually(LONG, "its requests are counted", async || {
                stack.ask(&Ask::get("/shop/a")).await?;
                let release = stack.controller.json("/v1/services/shop").await?;
                ensure!(
                    release["judgement"]["candidate"]["requests"].as_u64() > Some(0),
                    "{release:#}"
                );
                Ok(())
            })
            .await?;
            // A worker serves before the poller has reported it.
            all_follow(stack).await?;
            let listed = stack.controller.json("/v1/envoys").await?;
            let [envoy] = listed["envoys"].as_array().context("no list")?.as_slice() else {
                anyhow::bail!("{listed:#}");
            };
            ensure!(envoy["routes_by_match"] == true, "{envoy:#}");
            let admin = format!("http://{}", stack.envoy.admin());
            prints(
                stack,
                &["doctor", "--envoy-admin", &admin],
                "is configured correctly",
            )
            .await
            .map(drop)
        })
        .await
}

#[tokio::test]
async fn forged_headers_choose_nothing() -> Result<()> {
    setup(SHOP)
        .unbound()
        .run(async |stack| {
            for has_policy in [true, false] {
                // Even with the secret.
                for path in ["/shop/a", "/elsewhere"] {
                    let echo = stack.ask(&forged(path, SECRET)).await?.echo()?;
                    let mut values = echo.headers.values();
                    let is_clean = !values.any(|it| it.contains("demo_v2") || it == "forged");
                    ensure!(echo.version == "v1" && is_clean, "{has_policy}: {echo:?}");
                }
                stack.controller.kill()?;
                stack.controller.forget_last_known()?;
                stack.envoy.restart()?;
                stack.envoy.ready().await?;
            }
            Ok(())
        })
        .await
}

#[tokio::test]
async fn disabled_routes_hold_without_normalization() -> Result<()> {
    setup(SHOP)
        .run(async |stack| {
            let dots = Ask::get("/elsewhere/../other");
            ensure!(
                stack.ask(&dots).await?.status == 200,
                "adopting ombre refuses no request"
            );
            let mut off = stack
                .controller
                .cli(&["route", "off", "pages", "--for", "1h", "--reason", "test"])?;
            ensure!(off.output()?.status.success());
            decisions_arrive(stack).await?;
            for path in [
                "/shop/a",
                "//shop/a",
                "/./shop/a",
                "/x/../shop/a",
                "/%73hop/a",
                "/x/%2e%2e/shop/a",
                "/x/..%2Fshop/a",
                "/shop;a/a",
                "/x\\..\\shop/a",
            ] {
                let answer = stack.ask(&Ask::get(path)).await?;
                ensure!(
                    [400, 404].contains(&answer.status),
                    "{path}: {}",
                    answer.seen()
                );
            }
            Ok(())
        })
        .await
}

#[tokio::test]
async fn rewrites_and_timeouts_are_refused() -> Result<()> {
    setup(&all_on_v2())
        .unbound()
        .run(async |stack| {
            for (piece, key, expected) in [
                (
                    "cluster: demo_v2",
                    "rewrite: \"/new{path}\"",
                    "versions[1].rewrite: the Envoy envoy-1 routes by match",
                ),
                (
                    "name: pages",
                    "timeout: 2m",
                    "routes[0].timeout: the Envoy envoy-1 does not get its routes from ombre",
                ),
            ] {
                stack.save_policy(&all_on_v2().replace(piece, &format!("{piece}, {key}")))?;
                prints(stack, &["status"], expected).await?;
            }
            let echo = stack.ask(&page()).await?.echo()?;
            ensure!(echo.version == "v2" && echo.path == "/shop/a", "{echo:?}");
            Ok(())
        })
        .await
}

#[tokio::test]
async fn module_routes_by_match_with_the_routing_header_alone() -> Result<()> {
    setup(&(all_on_v2() + "    headers: { send: routing }\n"))
        .example(Example::Native)
        .run(async |stack| {
            let echo = stack
                .ask(&page().header("x-ombre-group", "forged"))
                .await?
                .echo()?;
            let mut names = echo.headers.keys();
            ensure!(
                echo.version == "v2" && !names.any(|it| it.contains("ombre") || it == "baggage"),
                "{echo:?}"
            );
            stack
                .override_shop(json!({ "degraded": { "v2": "v1" } }))
                .await?;
            all_follow(stack).await?;
            ensure!(ask(stack.envoy.address(), &page()).await?.echo()?.version == "v1");
            Ok(())
        })
        .await
}

mod long {
    use super::*;

    #[tokio::test]
    async fn token_comes_from_the_environment() -> Result<()> {
        let port = ombre_tests::ports::Port::free()?;
        let setup =
            setup(&all_on_v2()).arguments(&["--delivery-listen", &port.address().to_string()]);
        setup
            .run(async |stack| {
                let local = format!("pipe: {{ path: {} }}", stack.controller.local_socket().display());
                let remote = format!("socket_address: {{ address: 127.0.0.1, port_value: {} }}", port.number());
                let config = stack.envoy.config()?.replace(&local, &remote);
                stack.envoy.restart_with(&config)?;
                stack.envoy.ready().await?;
                eventually(LONG, "a poll without a token is refused", async || {
                    ensure!(stack.envoy.sum(r"^cluster\.ombre_controller\.upstream_rq_401$").await? > 0);
                    Ok(())
                })
                .await?;
                let keys = "vm_id: ombre\n                          environment_variables: { host_env_keys: [OMBRE_ENVOY_TOKEN] }";
                stack.envoy.set_variable("OMBRE_ENVOY_TOKEN", &stack.controller.token());
                stack.envoy.restart_with(&config.replace("vm_id: ombre", keys))?;
                stack.envoy.ready().await?;
                stack.in_force().await
            })
            .await
    }
}
