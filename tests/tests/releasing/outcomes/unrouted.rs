//! A candidate that Envoy does not route to: v3 is in the policy, and Envoy's routes are as they were.

use anyhow::{Result, ensure};
use ombre_tests::client::Ask;
use ombre_tests::envoy::{Example, SECRET};
use ombre_tests::load::{Load, Shot};
use ombre_tests::misbehaving::{Conduct, Misbehaving};
use ombre_tests::poll::eventually;
use ombre_tests::release::{LONG, PACE, command, phase, printed, release, transitions, users};
use ombre_tests::stack::{Setup, Stack};
use serde_json::json;

const FIX: &str = "run `ombre init` again";
const V1: &str = "{ name: v1, cluster: demo_v1 }, ";
const STATISTICS: &str = "source: statistics, ";

/// `v1` lists the version that Envoy's fallback still names, unless it is retired.
fn policy(v1: &str, source: &str) -> String {
    format!(
        r#"apiVersion: ombre/v1
services:
  - name: shop
    routes: [{{ name: pages, path: "/shop/{{*rest}}" }}]
    versions: [{v1}{{ name: v2, cluster: demo_v2 }}, {{ name: v3, cluster: demo_v3 }}]
    default: v2
    unit: [{{ header: x-user-id }}]
    rollout: {{ candidate: v3, weight: 50 }}
    degrade: {{ evidence: {{ {source}interval: 250ms, judge: 500ms }} }}
"#
    )
}

const CLUSTERS: &str = "\n  clusters:\n";

/// The head of Envoy's clusters, with that of v3.
fn clusters_with_v3(port: u16) -> String {
    let host = format!("{{ socket_address: {{ address: 127.0.0.1, port_value: {port} }} }}");
    let hosts = format!("[{{ lb_endpoints: [{{ endpoint: {{ address: {host} }} }}] }}]");
    format!(
        "{CLUSTERS}    - {{ name: demo_v3, load_assignment: {{ cluster_name: demo_v3, endpoints: {hosts} }} }}\n"
    )
}

/// Envoy starts with the cluster of v3, or the controller would refuse the policy. Its host is that of v2, which has
/// port 9002 in the examples.
fn with_cluster(policy: &str) -> Setup {
    let setup = Setup::new(policy).example(Example::Specifier);
    setup.edit(CLUSTERS, &clusters_with_v3(9002))
}

async fn add_route(stack: &mut Stack, route: &str) -> Result<()> {
    let routes = " routes:\n";
    reload(stack, routes, &format!("{routes}{:24}- {route}\n", "")).await
}

async fn add_key(stack: &mut Stack) -> Result<()> {
    let kind =
        "type.googleapis.com/envoy.extensions.router.cluster_specifiers.matcher.v3.ClusterAction";
    let action = format!("{{ name: v3, typed_config: {{ '@type': {kind}, cluster: demo_v3 }} }}");
    let first = format!("{SECRET}/demo_v1:");
    let key = format!("{SECRET}/demo_v3: {{ action: {action} }}\n{:34}{first}", "");
    reload(stack, &first, &key).await
}

async fn reload(stack: &mut Stack, piece: &str, other: &str) -> Result<()> {
    let config = stack.envoy.config()?;
    ensure!(config.contains(piece), "there is no `{piece}` to edit");
    stack
        .envoy
        .restart_with(&config.replacen(piece, other, 1))?;
    stack.envoy.ready().await?;
    stack.in_force().await
}

/// The candidate loses its share, cannot be promoted, and every command names the fix.
async fn is_withdrawn(stack: &Stack) -> Result<()> {
    let load = Load::start(stack.envoy.address(), 4, PACE, users())?;
    phase(stack, "failed_back").await?;
    drop(load);
    for arguments in [
        &["status"][..],
        &["status", "shop"],
        &["why", "shop"],
        &["history", "shop"],
        &["set-weight", "shop", "100", "--reason", "impatient"],
    ] {
        let text = printed(stack, arguments)?;
        ensure!(text.contains(FIX), "{arguments:?}: {text}");
    }
    let now = release(stack).await?;
    ensure!(now["share"] == 0, "{now:#}");
    Ok(())
}

async fn is_promoted_after_a_retry(stack: &Stack) -> Result<()> {
    command(stack, json!({ "set_weight": 50 })).await?;
    let _load = Load::start(stack.envoy.address(), 4, PACE, users())?;
    let promote = async || command(stack, json!({ "set_weight": 100 })).await;
    eventually(LONG, "requests reach the candidate", promote).await
}

async fn without_key(policy: &str) -> Result<()> {
    let test = async |stack: &mut Stack| {
        is_withdrawn(stack).await?;
        add_key(stack).await?;
        is_promoted_after_a_retry(stack).await
    };
    with_cluster(policy).run(test).await
}

#[tokio::test]
async fn missing_key_judged_by_statistics() -> Result<()> {
    without_key(&policy("", STATISTICS)).await
}

#[tokio::test]
async fn internal_redirects_withdraw_nothing() -> Result<()> {
    let test = async |stack: &mut Stack| {
        add_key(stack).await?;
        let redirects = "{ match: { path: /shop/old }, route: { cluster_specifier_plugin: shop, internal_redirect_policy: {} } }";
        add_route(stack, redirects).await?;
        let conduct = |path: &str, _| match path {
            "/shop/old" => Conduct::Redirect,
            _ => Conduct::Status(200),
        };
        let _v2 = Misbehaving::in_place_of(&stack.v2, conduct).await?;
        is_left_alone(stack, &["/shop/old"]).await
    };
    let setup = with_cluster(&policy("", ""));
    setup.run(test).await
}

/// Sends the users to these paths too, for longer than a fail-back takes.
async fn is_left_alone(stack: &Stack, paths: &[&str]) -> Result<()> {
    let shots = (0..200).flat_map(|user: u32| {
        let paths = paths.iter().chain(&["/shop/a"]);
        let asks = paths.map(move |path| Ask::get(path).header("x-user-id", user.to_string()));
        asks.map(|ask| Shot::new("user", ask, None))
    });
    let _load = Load::start(stack.envoy.address(), 4, PACE, shots.collect())?;
    eventually(LONG, "the candidate is judged", async || {
        let now = release(stack).await?;
        let requests = now["judgement"]["candidate"]["requests"].as_u64();
        ensure!(requests > Some(200), "{now:#}");
        Ok(())
    })
    .await?;
    let moves = transitions(stack).await?;
    ensure!(!format!("{moves:?}").contains("failed_back"), "{moves:#?}");
    command(stack, json!({ "set_weight": 100 })).await
}

mod long {
    use super::*;

    #[tokio::test]
    async fn missing_key_with_any_fallback() -> Result<()> {
        without_key(&policy("", "")).await?;
        without_key(&policy(V1, "")).await
    }

    #[tokio::test]
    async fn missing_key_with_a_dead_fallback() -> Result<()> {
        for policy in [policy(V1, ""), policy("", ""), policy("", STATISTICS)] {
            let test = async |stack: &mut Stack| {
                stack.v1.close();
                is_withdrawn(stack).await?;
                add_key(stack).await?;
                is_promoted_after_a_retry(stack).await
            };
            with_cluster(&policy).run(test).await?;
        }
        Ok(())
    }

    #[tokio::test]
    async fn missing_key_on_one_of_two_envoys() -> Result<()> {
        let test = async |stack: &mut Stack| {
            let stale = stack.another_envoy("envoy-2", &[]).await?;
            add_key(stack).await?;
            let _load = Load::start(stale.address(), 2, PACE, users())?;
            is_withdrawn(stack).await
        };
        with_cluster(&policy("", "")).unbound().run(test).await
    }

    #[tokio::test]
    async fn routes_of_envoy_withdraw_nothing() -> Result<()> {
        let test = async |stack: &mut Stack| {
            add_key(stack).await?;
            for route in [
                "{ match: { path: /shop/own }, route: { cluster: demo_v1 } }",
                "{ match: { path: /shop/denied }, direct_response: { status: 403 } }",
            ] {
                add_route(stack, route).await?;
            }
            is_left_alone(stack, &["/shop/own", "/shop/denied"]).await
        };
        with_cluster(&policy("", "")).unbound().run(test).await
    }
}
