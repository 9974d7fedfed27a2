//! Envoys with the filter of the last release, under a controller of this one.

use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::{env, fs};

use anyhow::{Result, ensure};
use ombre_tests::binaries;
use ombre_tests::client::{Answer, Ask};
use ombre_tests::envoy::Example;
use ombre_tests::feed::Feed;
use ombre_tests::load::{Load, Shot};
use ombre_tests::poll::eventually;
use ombre_tests::previous;
use ombre_tests::release::{
    CONNECTIONS, FAR, LONG, PACE, command, decisions_arrive, loaded, phase, prints, text,
    transitions, users,
};
use ombre_tests::stack::{Setup, Stack};
use ombre_tests::upstream::Faults;
use ombre_tests::with_every_feed;
use serde_json::{Value, json};

use super::installation::WASM;

const POLICY: &str = r#"apiVersion: ombre/v1
services:
  - name: shop
    routes: [{ name: pages, path: "/shop/{*rest}" }, { name: admin, path: "/shop/admin" }]
    versions: [{ name: v1, cluster: demo_v1 }, { name: v2, cluster: demo_v2 }]
    default: v1
    unit: [{ header: x-user-id }]
    rollout: { candidate: v2, weight: 0 }
"#;

fn policy(degrade: &str) -> String {
    format!("{POLICY}    degrade:\n      evidence: {{ interval: 250ms, judge: 500ms }}\n{degrade}")
}

async fn upgraded(
    feed: Feed,
    policy: &str,
    body: impl AsyncFnOnce(&mut Stack) -> Result<()>,
) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let wasm = dir.path().join("released.wasm");
    previous::write_filter(&wasm)?;
    Setup::new(policy)
        .feed(feed)
        .run(async |stack| {
            stack.envoy.kill()?;
            if feed == Feed::File {
                let written = stack.dir().join("ombre.wasm");
                ensure!(written.exists(), "`init` has written no filter");
                fs::copy(&wasm, written)?;
            } else {
                let path = wasm.display().to_string();
                stack.controller.change_argument("--xds-wasm", &path)?;
                stack.controller.restart()?;
                stack.controller.healthy().await?;
            }
            let config = stack.envoy.config()?;
            stack.envoy.restart_with(&config)?;
            stack.envoy.ready().await?;
            decisions_arrive(stack).await?;
            body(stack).await
        })
        .await
}

fn write() -> Ask {
    Ask::new("POST", "/shop/a").header("x-user-id", "ann")
}

fn served_by(version: &'static str) -> impl Fn(&Answer) -> Result<()> {
    move |answer| {
        ensure!(answer.status == 200 && answer.echo()?.version == version);
        Ok(())
    }
}

async fn commands_and_overrides_reach_an_old_filter(feed: Feed) -> Result<()> {
    upgraded(feed, &policy(""), async |stack| {
        stack.on_every_worker(&write(), served_by("v1")).await?;
        command(stack, json!({ "set_weight": 100 })).await?;
        stack.on_every_worker(&write(), served_by("v2")).await?;

        let frozen = json!({ "frozen": { "v2": { "until": FAR, "retry_after": 7 } } });
        stack.override_shop(frozen).await?;
        let refused = |answer: &Answer| {
            ensure!(answer.status == 503 && answer.header("retry-after") == Some("7"));
            Ok(())
        };
        stack.on_every_worker(&write(), refused).await?;
        stack.override_shop(json!({ "frozen": { "v2": null } })).await?;
        let admin = Ask::get("/shop/admin");
        stack.on_every_worker(&admin, served_by("v2")).await?;
        let disabled = json!({ "disabled_routes": { "admin": true } });
        stack.override_shop(disabled).await?;
        let gone = |answer: &Answer| {
            ensure!(answer.status == 404);
            Ok(())
        };
        stack.on_every_worker(&admin, gone).await?;

        // After this edit, the service has another number.
        let first = "services:\n  - name: first\n    routes: [{ name: first, path: /first }]\n    versions: [{ name: v9, cluster: demo_v1 }]\n    default: v9\n";
        let edited = policy("").replace("services:\n", first);
        stack.save_policy(&edited)?;
        eventually(LONG, "the edit is active", async || {
            let status = stack.controller.json("/v1/status").await?;
            ensure!(text(&status, "/policy/services/0/name") == "first", "{status:#}");
            Ok(())
        })
        .await?;
        command(stack, json!({ "rollback": { "force": false } })).await?;
        stack.on_every_worker(&write(), served_by("v1")).await?;
        stack.on_every_worker(&admin, gone).await?;
        decisions_arrive(stack).await
    })
    .await
}

async fn failing_candidate_loses_the_traffic_of_an_old_filter(feed: Feed) -> Result<()> {
    upgraded(feed, &policy(""), async |stack| {
        command(stack, json!({ "set_weight": 50 })).await?;
        decisions_arrive(stack).await?;
        let load = Load::start(stack.envoy.address(), CONNECTIONS, PACE, users())?;
        eventually(LONG, "v2 is judged", async || {
            let now = stack.controller.json("/v1/services/shop").await?;
            let seen = now.pointer("/judgement/candidate/requests");
            ensure!(seen.and_then(Value::as_u64) > Some(100), "{now:#}");
            Ok(())
        })
        .await?;
        stack.v2.set_faults(Faults {
            fail: 1.0,
            ..Faults::default()
        });
        phase(stack, "failed_back").await?;
        decisions_arrive(stack).await?;
        for user in 0..50 {
            let ask = Ask::get("/shop/a").header("x-user-id", user.to_string());
            served_by("v1")(&stack.ask(&ask).await?)?;
        }
        load.stop().await.map(drop)
    })
    .await
}

/// Every Envoy has to confirm that it refuses writes before they change their version.
async fn old_filter_confirms_a_coordinated_fail_back(feed: Feed) -> Result<()> {
    let synced = "      sync_log: { apply_url: \"http://127.0.0.1:9/apply\" }\n      drain: { settle: 500ms }\n";
    upgraded(feed, &policy(synced), async |stack| {
        command(stack, json!({ "set_weight": 100 })).await?;
        stack.on_every_worker(&write(), served_by("v2")).await?;
        command(stack, json!({ "rollback": { "force": false } })).await?;
        let mut seen = Vec::new();
        eventually(LONG, "v1 takes the writes", async || {
            let answer = stack.ask(&write()).await?;
            let owner = match answer.status {
                200 => answer.echo()?.version,
                status => status.to_string(),
            };
            let is_v1 = owner == "v1";
            if seen.last() != Some(&owner) {
                seen.push(owner);
            }
            ensure!(is_v1, "{seen:?}");
            Ok(())
        })
        .await?;
        seen.retain(|owner| owner != "v2");
        ensure!(seen == ["503", "v1"], "{seen:?}");
        phase(stack, "failed_back").await?;
        let history = transitions(stack).await?;
        ensure!(!format!("{history:?}").contains("aborted"), "{history:#?}");
        Ok(())
    })
    .await
}

/// The Envoy keeps the filter of the last release throughout. `OMBRE_RELEASE_BIN` names the controller that runs
/// before the upgrade; without it, that is this build too.
#[tokio::test(flavor = "multi_thread")]
async fn released_envoy_loses_no_request_in_an_upgrade() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [wasm, program] = ["released.wasm", "ombre"].map(|name| dir.path().join(name));
    previous::write_filter(&wasm)?;
    let released = env::var_os("OMBRE_RELEASE_BIN").map(PathBuf::from);
    symlink(released.map_or_else(binaries::ombre, Ok)?, &program)?;
    let policy =
        policy("    colors: { canary: v2 }\n").replace("weight: 0", "weight: 37, ramp: manual");
    let setup = Setup::new(&policy)
        .example(Example::Specifier)
        .feed(Feed::File)
        .program(program.clone());
    setup
        .edit(WASM, &wasm.to_string_lossy())
        .run(async |stack| {
            let mut pinned = Vec::new();
            for user in users() {
                let version = stack.ask(&user.ask).await?.echo()?.version;
                pinned.push(Shot {
                    version: Some(version),
                    ..user
                });
            }
            let throughout = loaded(stack).await?;
            let upgrading = Load::start(stack.envoy.address(), CONNECTIONS, PACE, pinned)?;
            fs::remove_file(&program)?;
            symlink(binaries::ombre()?, &program)?;
            stack.controller.restart()?;
            stack.controller.healthy().await?;
            let named = "the filter of another release runs on envoy-1 (0.7.0)";
            prints(stack, &["status"], named).await?;
            // This filter also reads the policies of the new controller.
            stack.change_policy(&policy).await?;
            loaded(stack).await?.stop().await?.check()?;
            upgrading.stop().await?.check()?;

            stack.v2.set_faults(Faults {
                fail: 1.0,
                ..Faults::default()
            });
            phase(stack, "failed_back").await?;
            decisions_arrive(stack).await?;
            for user in users() {
                served_by("v1")(&stack.ask(&user.ask).await?)?;
            }
            let report = throughout.stop().await?;
            println!("{}", report.line());
            ensure!(
                report.lost == 0 && report.statuses.keys().eq(&[200, 500]),
                "{report:#?}"
            );
            Ok(())
        })
        .await
}

with_every_feed!(
    commands_and_overrides_reach_an_old_filter,
    old_filter_confirms_a_coordinated_fail_back
);

mod long {
    use super::*;

    with_every_feed!(failing_candidate_loses_the_traffic_of_an_old_filter);
}
