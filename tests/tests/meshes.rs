//! The output of `ombre init --for`, on Envoy configurations shaped as Istio and Envoy Gateway generate them.

#![expect(
    clippy::indexing_slicing,
    reason = "a test that cannot go on must stop"
)]

pub(crate) mod generated;
mod real_gateway;
mod shapes;
mod world;

use std::fs;

use anyhow::{Context, Result, ensure};
use generated::{FILTER, GATEWAY, Generated, ISTIO, example, init};
use ombre_tests::client::Ask;
use ombre_tests::upstream::Faults;
use serde_json::json;
use world::{BETA, CANDIDATE, SERVICE, STABLE, Setup, World};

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
    missing_twin_fails_back_and_is_named,
    second_route_reuses_the_plugin
);

/// A release at 50 % whose next step is due after two good seconds.
fn judged(mesh: &'static str) -> Result<Setup> {
    let mut setup = Setup::new(mesh)?;
    let spec = &mut setup.generated.release["spec"];
    spec["rollout"] = json!({ "candidate": "candidate", "weight": 50, "steps": [50, 60, 70, 80, 90, 100], "hold": "2s" });
    spec["degrade"] = json!({
        "sustained": { "for": "1s", "errors": 0.05, "slow": 0.2 },
        "evidence": { "interval": "250ms", "judge": "500ms", "short": "2s", "window": "4s", "longest": "12s" },
        "fail_back": { "steps": [] },
    });
    Ok(setup)
}

fn pages() -> [Ask; 2] {
    [Ask::get("/cart"), Ask::get("/api/orders")]
}

/// The number of users that the candidate serves. Each request must have the settings of its rule, and show no secret.
async fn on_candidate(world: &World, forged: Option<&str>) -> Result<usize> {
    let (secret, mut count) = (world.generated.secret()?, 0);
    for user in 0..USERS {
        let mut served = Vec::new();
        for ask in pages()
            .into_iter()
            .chain([Ask::get("/cart").header("x-beta", "yes")])
        {
            let ask = forged
                .into_iter()
                .fold(ask, |ask, it| ask.header("x-ombre-route", it));
            let answer = world
                .ask(&ask.header("x-user-id", user.to_string()))
                .await?;
            let (echo, seen) = (answer.echo()?, answer.seen());
            ensure!(
                echo.header("x-ombre-route").is_none() && !seen.contains(secret),
                "{seen}"
            );
            ensure!(answer.header("x-ombre-backend").is_none(), "{seen}");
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
    let mut world = Setup::new(mesh)?.start().await?;
    let cluster = match mesh {
        ISTIO => "outbound|80||checkout-candidate.shop.svc.cluster.local",
        _ => "checkout-candidate.shop.svc:80",
    };
    let forged = format!("{}/{SERVICE}/{cluster}", world.generated.secret()?);
    ensure!(
        world.generated.route.to_string().contains(&forged),
        "no twin matches `{forged}`"
    );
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

/// Waits until the candidate has lost its share, and returns what `ombre status` prints.
async fn withdrawn_status(world: &World) -> Result<String> {
    let _load = world.load(&pages())?;
    world
        .release("it fails back", |release| release["phase"] == "failed_back")
        .await?;
    Ok(String::from_utf8(
        world.controller.cli(&["status", SERVICE])?.output()?.stdout,
    )?)
}

async fn missing_twin_fails_back_and_is_named(mesh: &'static str) -> Result<()> {
    let mut setup = judged(mesh)?;
    let routes = setup.generated.release["spec"]["routes"].as_array();
    let route = routes
        .into_iter()
        .flatten()
        .find(|it| it["path"] == "/api/{*rest}");
    let route = route
        .and_then(|it| it["name"].as_str())
        .context("no route for /api")?
        .to_owned();
    setup.generated.rules()?.retain(|rule| {
        !["/api", CANDIDATE]
            .iter()
            .all(|it| rule.to_string().contains(it))
    });
    let status = withdrawn_status(&setup.start().await?).await?;
    let named = format!(
        "on the route {SERVICE}.{route}; where routes have twins, add the twin for candidate"
    );
    ensure!(status.contains(&named), "{status}");
    Ok(())
}

#[tokio::test]
async fn new_gateway_rule_without_twins_fails_back() -> Result<()> {
    let mut setup = judged(GATEWAY)?;
    let rule = json!({ "matches": [{ "path": { "value": "/cart" } }], "backendRefs": [{ "name": STABLE, "port": 80 }] });
    setup.generated.rules()?.push(rule);
    let status = withdrawn_status(&setup.start().await?).await?;
    ensure!(status.contains("add the twin for candidate"), "{status}");
    Ok(())
}

#[tokio::test]
async fn gateway_counts_missing_endpoints_and_no_denials() -> Result<()> {
    let mut setup = judged(GATEWAY)?;
    setup.services.retain(|it| *it != CANDIDATE);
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

async fn second_route_reuses_the_plugin(mesh: &'static str) -> Result<()> {
    let (dir, other) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let (dir, other) = (dir.path(), other.path());
    let refusal = |result: Result<_>| result.map_or_else(|it| it.to_string(), |_| String::new());
    ensure!(refusal(init(mesh, &example(mesh), dir, &[])).contains("--filter-url"));
    let first = Generated::new(mesh, dir, &[])?;
    let (plugin, second) = (dir.join("ombre-plugin.yaml"), other.join("second.yaml"));
    let before = fs::read(&plugin)?;
    ensure!(refusal(init(mesh, &example(mesh), dir, &FILTER)).contains("route.yaml` exists"));

    fs::write(
        &second,
        fs::read_to_string(example(mesh))?.replace("checkout", "search"),
    )?;
    let named = ["--plugin", plugin.to_str().context("not UTF-8")?];
    for (out, more) in [(dir, &[][..]), (other, &named)] {
        let answer = init(mesh, &second, out, more)?;
        ensure!(
            answer["written"] == json!([answer["route"], answer["release"]]),
            "{answer:#}"
        );
        let route = fs::read_to_string(out.join("shop.search.route.yaml"))?;
        ensure!(
            route.contains(&format!("{}/shop.search/", first.secret()?)),
            "{route}"
        );
    }
    ensure!(fs::read(&plugin)? == before);
    Ok(())
}
