//! The output of `ombre init --for`, on the configurations that Istio and Envoy Gateway have made of it.

mod command;
mod generated;
mod real;
mod recording;
mod world;

use anyhow::{Result, ensure};
use generated::{
    BETA, CANDIDATE, DOCS, GATEWAY, ISTIO, SECRET, SERVICE, STABLE, neighbor, twin_value,
};
use ombre_tests::client::Ask;
use ombre_tests::upstream::Faults;
use serde_json::{Value, json};
use world::{Setup, World};

const USERS: usize = 100;

macro_rules! in_both_meshes {
    ($($test:ident),*) => {
        mod istio {
            $(#[tokio::test]
            async fn $test() -> anyhow::Result<()> {
                super::$test(super::ISTIO).await
            })*
        }
        mod envoy_gateway {
            $(#[tokio::test]
            async fn $test() -> anyhow::Result<()> {
                super::$test(super::GATEWAY).await
            })*
        }
    };
}

in_both_meshes!(
    routes_by_share_and_fails_open,
    ramps_and_fails_back,
    rule_that_misses_the_candidate_fails_back
);

fn judged(mesh: &'static str) -> Result<Setup> {
    let mut setup = Setup::new(mesh)?;
    for name in ["rollout", "degrade"] {
        setup.release["spec"][name] = generated::judged()[name].take();
    }
    Ok(setup)
}

fn pages() -> [Ask; 2] {
    [Ask::get("/cart"), Ask::get("/api/orders")]
}

/// The number of users that the candidate serves. Each request must have the settings of its rule, and show no secret.
async fn on_candidate(world: &World, forged: Option<&str>) -> Result<usize> {
    let mut count = 0;
    for user in 0..USERS {
        let mut served = Vec::new();
        let forge = |ask: Ask| {
            forged
                .into_iter()
                .fold(ask, |ask, value| ask.header("x-ombre-route", value))
        };
        for ask in pages()
            .map(forge)
            .into_iter()
            .chain([Ask::get("/cart").header("x-beta", "yes")])
        {
            let answer = world
                .ask(&ask.header("x-user-id", user.to_string()))
                .await?;
            let (echo, seen) = (answer.echo()?, answer.seen());
            ensure!(
                echo.header("x-ombre-route").is_none() && !seen.contains(SECRET),
                "{seen}"
            );
            ensure!(
                echo.header("x-rule").is_some() == (echo.path == "/api/orders"),
                "{seen}"
            );
            served.push(echo.version);
        }
        let has_candidate = served == [CANDIDATE, CANDIDATE, BETA];
        ensure!(
            has_candidate || served == [STABLE, STABLE, BETA],
            "user {user}: {served:?}"
        );
        count += usize::from(has_candidate);
    }
    Ok(count)
}

async fn routes_by_share_and_fails_open(mesh: &'static str) -> Result<()> {
    let setup = Setup::new(mesh)?;
    ensure!(setup.recording.0.to_string().contains(&twin_value(mesh)));
    let mut world = setup.start().await?;
    let forged = twin_value(mesh);
    ensure!(
        on_candidate(&world, Some(&forged)).await? == 0,
        "the Release has moved requests"
    );

    let (status, text) = world
        .controller
        .command(SERVICE, json!({ "set_weight": 30 }))
        .await?;
    ensure!(status == 200, "{text}");
    world.follows().await?;
    let moved = on_candidate(&world, None).await?;
    ensure!((15..=45).contains(&moved), "{moved} of {USERS} users");
    ensure!(on_candidate(&world, Some(&forged)).await? == moved);

    for user in 0..USERS {
        let answer = world
            .ask(&neighbor(mesh).header("x-user-id", user.to_string()))
            .await?;
        ensure!(
            answer.echo()?.version == DOCS && !answer.seen().contains("x-ombre"),
            "{}",
            answer.seen()
        );
    }

    world.lose_controller().await?;
    ensure!(
        on_candidate(&world, Some(&forged)).await? == 0,
        "without a controller"
    );
    Ok(())
}

async fn ramps_and_fails_back(mesh: &'static str) -> Result<()> {
    let world = judged(mesh)?.start().await?;
    // A rule that leads to another Service holds nothing.
    let [cart, api] = pages();
    let load = world.load(&[cart.clone(), api, cart.header("x-beta", "yes")])?;
    world
        .release("it takes a step", |it| it["share"].as_f64() > Some(50.0))
        .await?;
    world.upstream(CANDIDATE)?.set_faults(Faults {
        fail: 1.0,
        status: 500,
        ..Faults::default()
    });
    world
        .release("it fails back", |it| it["phase"] == "failed_back")
        .await?;
    drop(load);
    world.follows().await?;
    ensure!(on_candidate(&world, None).await? == 0);
    Ok(())
}

/// The controller does not see this drift, so only the filter's counts can show it.
async fn rule_that_misses_the_candidate_fails_back(mesh: &'static str) -> Result<()> {
    let mut setup = judged(mesh)?;
    recording::walk(&mut setup.recording.0["routes"], &mut |route| {
        let is_api = route
            .get("match")
            .is_some_and(|matched| matched.to_string().contains("/api"));
        for part in route.values_mut().filter(|_| is_api) {
            *part = serde_json::from_str::<Value>(&part.to_string().replace(SECRET, "another"))
                .unwrap_or_default();
        }
    });
    let world = setup.start().await?;
    let _load = world.load(&pages())?;
    world
        .release("it fails back", |release| release["phase"] == "failed_back")
        .await?;
    let status = String::from_utf8(world.controller.cli(&["status", SERVICE])?.output()?.stdout)?;
    let rule = if mesh == ISTIO {
        "api.shop.checkout"
    } else {
        "checkout/api"
    };
    ensure!(status.contains(&format!("on the route {rule}")), "{status}");
    Ok(())
}

#[tokio::test]
async fn gateway_counts_missing_endpoints_and_no_denials() -> Result<()> {
    let mut setup = judged(GATEWAY)?;
    setup.services.retain(|it| *it != CANDIDATE);
    // Without ombre's `filterOrder`, RBAC follows the filter.
    let policy = json!({ "permissions": [{ "header": { "name": "x-deny", "present_match": true } }], "principals": [{ "any": true }] });
    let rbac = json!({ "name": "rbac", "typed_config": {
        "@type": "type.googleapis.com/envoy.extensions.filters.http.rbac.v3.RBAC",
        "rules": { "action": "DENY", "policies": { "denied": policy } },
    } });
    recording::walk(&mut setup.recording.0["listeners"], &mut |fields| {
        if let Some(Value::Array(filters)) = fields.get_mut("http_filters") {
            filters.insert(filters.len() - 1, rbac.clone());
        }
    });
    let world = setup.start().await?;
    let mut denied = Vec::new();
    for user in 0..USERS {
        let ask = Ask::get("/cart")
            .header("x-deny", "1")
            .header("x-user-id", user.to_string());
        denied.push(world.ask(&ask).await?.status);
    }
    ensure!(denied == [403; USERS], "{denied:?}");
    let _load = world.load(&pages())?;
    world
        .release("it fails back", |it| it["phase"] == "failed_back")
        .await?;
    let (_, metrics) = world.controller.text("/metrics").await?;
    let counted = metrics
        .lines()
        .filter(|it| it.starts_with("ombre_release_requests_total") && !it.ends_with(" 0"));
    let mut counted =
        Vec::from_iter(counted.filter_map(|it| it.split_once(",side=")?.1.split('}').next()));
    counted.sort_unstable();
    // The local breaker may open before the fail-back.
    counted.retain(|labels| !labels.contains("short_circuited"));
    ensure!(
        counted
            == [
                r#""candidate",ending="unreachable""#,
                r#""stable",ending="ok""#
            ],
        "{counted:?}"
    );
    Ok(())
}
