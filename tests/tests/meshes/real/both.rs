//! What holds in both meshes.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use ombre_tests::client::{Ask, ask};
use ombre_tests::kubernetes::Workload;
use ombre_tests::load::{Load, Shot};
use ombre_tests::poll::eventually;
use ombre_tests::release::{LONG, PACE};
use ombre_tests::upstream::Faults;
use serde_json::{Value, json};

use super::platform::{ADMIN, Platform, texts};
use super::tutorial::tutorial_promotes_rolls_back_and_goes_back;
use crate::meshes::generated::{
    BETA, CANDIDATE, DOCS, ISTIO, SERVICE, STABLE, example, judged, neighbor, twin_value,
};
use crate::meshes::recording;

/// "Within seconds", on a busy machine.
const PROMPTLY: Duration = Duration::from_secs(10);

macro_rules! on_both_control_planes {
    ($($test:ident),*) => {
        mod istio {
            mod long {
                $(#[tokio::test]
                #[ignore = "needs ISTIOD_PATH"]
                async fn $test() -> anyhow::Result<()> {
                    if !ombre_tests::network::is_own()? {
                        return Ok(());
                    }
                    super::super::$test(crate::meshes::generated::ISTIO).await
                })*
            }
        }
        mod gateway {
            mod long {
                $(#[tokio::test]
                #[ignore = "needs ENVOY_GATEWAY_PATH"]
                async fn $test() -> anyhow::Result<()> {
                    if !ombre_tests::network::is_own()? {
                        return Ok(());
                    }
                    super::super::$test(crate::meshes::generated::GATEWAY).await
                })*
            }
        }
    };
}

on_both_control_planes!(
    adoption_restarts_and_removal_lose_no_request,
    candidate_fails_back_and_the_next_is_promoted,
    drift_holds_the_share_until_its_fix,
    tutorial_promotes_rolls_back_and_goes_back
);

fn all_requests(mesh: &str) -> [Ask; 4] {
    [
        Ask::get("/cart"),
        Ask::get("/api/orders"),
        Ask::get("/cart").header("x-beta", "yes"),
        neighbor(mesh),
    ]
}

/// M1: the requests of other rules and routes stay where they are, and have no header of ombre's.
async fn others_are_untouched(platform: &Platform) -> Result<()> {
    let [_, _, beta, docs] = all_requests(platform.mesh);
    for (request, pod) in [(beta, BETA), (docs, DOCS)] {
        let served = platform.served(&request).await?;
        ensure!(served.iter().all(|own| own == pod), "{served:?}");
        let answer = ask(platform.address, &request).await?;
        ensure!(!answer.seen().contains("x-ombre"), "{}", answer.seen());
    }
    Ok(())
}

/// Waits until the control plane configures the proxy: a new rule takes effect.
async fn configures_again(platform: &Platform) -> Result<()> {
    let rule = match platform.mesh {
        ISTIO => {
            json!({ "op": "add", "path": "RULES/0/match/-", "value": { "uri": { "prefix": "/new" } } })
        }
        _ => {
            json!({ "op": "add", "path": "RULES/2/matches/-", "value": { "path": { "value": "/new" } } })
        }
    };
    platform.edit_route(rule).await?;
    platform.splits(&Ask::get("/new"), [BETA]).await.map(drop)
}

async fn adoption_restarts_and_removal_lose_no_request(mesh: &'static str) -> Result<()> {
    let mut platform = Platform::start(mesh).await?;
    let (cart, requests) = (Ask::get("/cart"), all_requests(mesh));
    let input = platform.path("input.yaml");
    let [own, shared] = [mesh.to_owned(), format!("{mesh}-platform")]
        .map(|name| fs::read_to_string(example(&name)));
    fs::write(&input, format!("{}---\n{}", shared?, own?))?;
    let answer = platform.init(&input, "adopted", &["--service", STABLE])?;
    // Kubernetes would replace the proxy's pod without losing a request.
    if let Some(proxy) = texts(&answer["written"]).find(|file| file.ends_with("proxy.yaml")) {
        platform.cluster.apply(proxy.as_ref()).await?;
    }
    platform.run_gateway(&["ombre_controller"]).await?;
    platform.splits(&cart, [STABLE]).await?;
    platform.splits(&neighbor(mesh), [DOCS]).await?;

    let load = platform.steady_load(&requests).await?;
    platform.apply_all(&answer).await?;
    platform.condition(SERVICE, "Routed", "Routed").await?;
    eventually(LONG, "the filter decides", async || {
        let answer = ask(platform.address, &cart).await?;
        answer
            .decision("version")
            .map(drop)
            .with_context(|| answer.seen())
    })
    .await?;
    load.stop().await?.check().context("adoption")?;

    platform.set_weight(SERVICE, 30).await?;
    let users = platform.splits(&cart, [STABLE, CANDIDATE]).await?;
    ensure!(platform.served(&requests[1]).await? == users);
    let forged = cart.clone().header("x-ombre-route", twin_value(mesh));
    ensure!(
        platform.served(&forged).await? == users,
        "a client that knows the secret chooses its version"
    );
    others_are_untouched(&platform).await?;
    recording::keep(mesh, ADMIN, &platform.path("adopted")).await?;

    let load = platform.steady_load(&requests).await?;
    platform.restart_control_plane()?;
    configures_again(&platform).await?;
    platform.cluster.controller.restart()?;
    platform
        .release("the controller is back", |release| release["share"] == 30.0)
        .await?;
    platform.condition(SERVICE, "Ready", "AtShare").await?;
    load.stop().await?.check().context("restarts")?;
    let events = platform.kubectl("get events -n shop").await?;
    ensure!(!events.contains("NoProxy"), "{events}");

    platform.set_weight(SERVICE, 0).await?;
    platform.splits(&cart, [STABLE]).await?;
    let load = platform.steady_load(&requests).await?;
    platform
        .apply_all(&platform.init_live("removed", &["--remove"]).await?)
        .await?;
    eventually(LONG, "the proxy has nothing of ombre", async || {
        let dump = recording::dump(ADMIN).await?;
        ensure!(
            !json!([dump["listeners"], dump["routes"]])
                .to_string()
                .contains("ombre")
        );
        Ok(())
    })
    .await?;
    load.stop().await?.check().context("removal")?;
    let answer = ask(platform.address, &requests[1]).await?;
    ensure!(
        answer.echo()?.header("x-rule") == Some("api") && !answer.seen().contains("ombre"),
        "{}",
        answer.seen()
    );
    Ok(())
}

fn many_users(platform: &Platform) -> Result<Load> {
    let shot = |user: u32, request: Ask| {
        Shot::new("user", request.header("x-user-id", user.to_string()), None)
    };
    let shots =
        (0..200).flat_map(|user| all_requests(platform.mesh).map(|request| shot(user, request)));
    Load::start(platform.address, 4, PACE, shots.collect())
}

async fn candidate_fails_back_and_the_next_is_promoted(mesh: &'static str) -> Result<()> {
    let (mut platform, cart) = (Platform::start(mesh).await?, Ask::get("/cart"));
    let split = match mesh {
        ISTIO => {
            let to = |host, weight| json!({ "destination": { "host": host }, "weight": weight });
            let rules = |index| json!({ "op": "replace", "path": format!("RULES/{index}/route"), "value": [to(STABLE, 80), to(CANDIDATE, 20)] });
            [1, 2].map(rules)
        }
        _ => {
            let to = |name, weight| json!({ "name": name, "port": 80, "weight": weight });
            [0, 1].map(|index| json!({ "op": "replace", "path": format!("RULES/{index}/backendRefs"), "value": [to(STABLE, 80), to(CANDIDATE, 20)] }))
        }
    };
    for operation in split {
        platform.edit_route(operation).await?;
    }
    platform
        .apply_all(
            &platform
                .init_live("adopted", &["--service", STABLE])
                .await?,
        )
        .await?;
    platform.run_gateway(&["ombre_controller"]).await?;
    platform
        .release("the weights have become its share", |release| {
            release["share"] == 20.0
        })
        .await?;
    platform.splits(&cart, [STABLE, CANDIDATE]).await?;

    let with_build = |build: &str| {
        let (mut spec, service) = (judged(), |name| json!({ "name": name, "port": 80 }));
        spec["versions"] = json!([{ "name": "stable", "service": service(STABLE) }, { "name": "candidate", "service": service(CANDIDATE), "build_id": build }]);
        spec
    };
    platform.edit_release(SERVICE, with_build("first")).await?;
    let load = many_users(&platform)?;
    platform
        .release("it takes a step", |release| {
            release["share"].as_f64() > Some(50.0)
        })
        .await?;
    platform.upstream(CANDIDATE)?.set_faults(Faults {
        fail: 1.0,
        status: 500,
        ..Faults::default()
    });
    platform.condition(SERVICE, "Stalled", "FailedBack").await?;
    drop(load);
    platform.splits(&cart, [STABLE]).await?;

    // M2: a proxy without a policy follows the rule, which has lost its weights.
    platform.cluster.controller.kill()?;
    platform.run_gateway(&[]).await?;
    platform.splits(&cart, [STABLE]).await?;
    ensure!(
        platform
            .served(&cart)
            .await?
            .iter()
            .all(|pod| pod == STABLE)
    );
    platform.cluster.controller.restart()?;

    platform.upstream(CANDIDATE)?.set_faults(Faults::default());
    let mut next = with_build("second");
    next["rollout"]["steps"] = json!([50, 100]);
    platform.edit_release(SERVICE, next).await?;
    let load = many_users(&platform)?;
    platform.condition(SERVICE, "Ready", "Promoted").await?;
    load.stop().await?.check()?;
    platform.splits(&cart, [CANDIDATE]).await?;
    others_are_untouched(&platform).await?;

    // The fallback follows the default version.
    platform
        .edit_release(SERVICE, json!({ "default": "candidate", "rollout": null }))
        .await?;
    platform
        .fix(&platform.condition(SERVICE, "Ready", "Drifted").await?)
        .await?;
    platform.condition(SERVICE, "Routed", "Routed").await?;
    platform.cluster.controller.kill()?;
    platform.run_gateway(&[]).await?;
    platform.splits(&cart, [CANDIDATE]).await.map(drop)
}

/// Makes a change, sees the Release report it and hold its share, and runs the command in its message.
async fn drifts(
    platform: &Platform,
    change: impl Future<Output = Result<()>>,
    expected: &str,
) -> Result<()> {
    change.await?;
    let changed = Instant::now();
    let message = platform.condition(SERVICE, "Ready", "Drifted").await?;
    ensure!(
        changed.elapsed() < PROMPTLY && message.contains(expected),
        "after {:?}: {message}",
        changed.elapsed()
    );
    let (status, text) = platform
        .cluster
        .controller
        .command(SERVICE, json!({ "set_weight": 60 }))
        .await?;
    ensure!(
        status == 409 && text.contains("ombre init"),
        "{status}: {text}"
    );
    platform.fix(&message).await?;
    platform
        .condition(SERVICE, "Routed", "Routed")
        .await
        .map(drop)
        .context(message)
}

async fn drift_holds_the_share_until_its_fix(mesh: &'static str) -> Result<()> {
    let (mut platform, cart) = (Platform::adopted(mesh).await?, Ask::get("/cart"));
    let (rule, destination): (Value, _) = match mesh {
        ISTIO => (
            json!({ "match": [{ "uri": { "prefix": "/new" } }], "route": [{ "destination": { "host": STABLE } }] }),
            "RULES/2/route/0/destination/host",
        ),
        _ => (
            json!({ "matches": [{ "path": { "value": "/new" } }], "backendRefs": [{ "name": STABLE, "port": 80 }] }),
            "RULES/2/backendRefs/0/name",
        ),
    };
    let (added, stale) = (
        "edited, added or removed",
        if mesh == ISTIO {
            "does not match the rules"
        } else {
            "edited, added or removed"
        },
    );
    drifts(
        &platform,
        platform.edit_route(json!({ "op": "add", "path": "RULES/0", "value": rule })),
        added,
    )
    .await?;
    platform
        .splits(&Ask::get("/new"), [STABLE, CANDIDATE])
        .await?;
    drifts(
        &platform,
        platform.edit_route(json!({ "op": "replace", "path": destination, "value": BETA })),
        stale,
    )
    .await?;
    platform.splits(&Ask::get("/api/orders"), [BETA]).await?;
    drifts(
        &platform,
        platform.edit_route(json!({ "op": "remove", "path": "RULES/0" })),
        stale,
    )
    .await?;
    let users = platform.splits(&cart, [STABLE, CANDIDATE]).await?;

    // M17
    platform.cluster.set_ready("shop", CANDIDATE, false).await?;
    let message = platform.condition(SERVICE, "Ready", "NoEndpoints").await?;
    ensure!(message.contains("has no ready endpoint"), "{message}");
    platform.splits(&cart, [STABLE]).await?;
    platform.cluster.set_ready("shop", CANDIDATE, true).await?;
    ensure!(platform.splits(&cart, [STABLE, CANDIDATE]).await? == users);

    // A new candidate waits for its key or twin.
    platform
        .serve(Workload {
            namespace: "shop",
            service: "next",
            ports: &[80],
            version: None,
        })
        .await?;
    let version =
        |name, service| json!({ "name": name, "service": { "name": service, "port": 80 } });
    let spec = json!({ "versions": [version("stable", STABLE), version("next", "next")], "rollout": { "candidate": "next", "weight": 50 } });
    platform.edit_release(SERVICE, spec).await?;
    let message = platform.condition(SERVICE, "Ready", "Drifted").await?;
    let release = platform
        .release("it has the new candidate", |release| {
            release["candidate"] == "next"
        })
        .await?;
    ensure!(
        release["share"] == 0.0 && release.to_string().contains("ombre init --for"),
        "{release:#}"
    );
    platform.fix(&message).await?;
    platform.splits(&cart, [STABLE, "next"]).await.map(drop)
}
