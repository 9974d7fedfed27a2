//! What only the dynamic module has to show. All other tests run with it by `OMBRE_TEST_FILTER=module` (`.ci/test`).

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use ombre_plan::filter_kind::FilterKind;
use ombre_tests::client::{Ask, ask};
use ombre_tests::envoy::Example;
use ombre_tests::feed::Feed;
use ombre_tests::load::{Load, Shot};
use ombre_tests::poll::eventually;
use ombre_tests::release::LONG;
use ombre_tests::stack::{Setup, Stack};
use ombre_tests::{binaries, module, with_every_feed};
use serde_json::{Value, json};

/// Without its policy the filter would send everything to v1, the fallback.
const POLICY: &str = r#"apiVersion: ombre/v1
services:
  - name: shop
    routes: [{ name: pages, path: "/shop/{*rest}" }]
    versions: [{ name: v1, cluster: demo_v1 }, { name: v2, cluster: demo_v2 }]
    default: v1
    rollout: { candidate: v2, weight: 100 }
"#;

fn setup(feed: Feed) -> Setup {
    Setup::new(POLICY).feed(feed).filter(FilterKind::Module)
}

fn load(stack: &Stack) -> Result<Load> {
    let shots = vec![Shot::new("page", Ask::get("/shop/a"), Some("v2"))];
    Load::start(stack.envoy.address(), 4, Duration::from_millis(2), shots)
}

/// Waits until v2 has served a hundred requests more.
async fn serves(stack: &Stack) -> Result<()> {
    let served = async || {
        stack
            .envoy
            .sum(r"^cluster\.demo_v2\.upstream_rq_200$")
            .await
    };
    let before = served().await?;
    eventually(LONG, "v2 serves", async || {
        ensure!(served().await? >= before + 100, "not yet");
        Ok(())
    })
    .await
}

async fn prints(stack: &Stack, arguments: &[&str], expected: &str) -> Result<()> {
    eventually(LONG, expected, async || {
        let printed = String::from_utf8(stack.controller.cli(arguments)?.output()?.stdout)?;
        ensure!(printed.contains(expected), "{printed}");
        Ok(())
    })
    .await
}

async fn filters(stack: &Stack) -> Result<Vec<Value>> {
    let answer = stack.controller.json("/v1/envoys").await?;
    let envoys = answer.get("envoys").and_then(Value::as_array);
    let envoys = envoys.context("no Envoys")?.iter();
    Ok(envoys.filter_map(|it| it.get("filter").cloned()).collect())
}

#[test]
fn native_example_differs_only_in_poller_and_filter() -> Result<()> {
    let settings = |text: String| -> Vec<String> {
        let lines = text
            .lines()
            .filter(|line| !line.is_empty() && !line.trim().starts_with('#'));
        lines.map(str::to_owned).collect()
    };
    let converted = module::in_place_of_wasm(&Example::Specifier.template()?)?;
    assert_eq!(settings(Example::Native.template()?), settings(converted));
    Ok(())
}

#[test]
fn envoy_validates_the_configuration_of_the_module() -> Result<()> {
    for (piece, other, code, message) in [
        ("", "", 0, ""),
        (r#""node": "envoy-1", "#, "", 1, "missing field `node`"),
        (r#""specifier""#, r#""twins""#, 1, "unknown field `twins`"),
    ] {
        let config = Example::Native.template()?.replace(piece, other);
        let mut envoy = Command::new(binaries::envoy()?);
        envoy.args(["--mode", "validate", "--config-yaml", &config]);
        let output = envoy.env(module::SEARCH_PATH, module::folder()).output()?;
        let log = String::from_utf8_lossy(&output.stderr);
        ensure!(
            output.status.code() == Some(code) && log.contains(message),
            "{piece}: {log}"
        );
    }
    Ok(())
}

async fn module_outlives_the_controller_and_ends_cleanly(feed: Feed) -> Result<()> {
    let run = setup(feed).run(async |stack| {
        ensure!(filters(stack).await? == ["module"]);
        prints(stack, &["status"], "1 with the dynamic module").await?;
        let load = load(stack)?;
        serves(stack).await?;
        stack.controller.kill()?;
        serves(stack).await?;
        stack.controller.restart()?;
        stack.change_policy(POLICY).await?;
        load.stop().await?.check()?;
        let counters = stack.envoy.stats("ombre_policies_taken_total").await?;
        let taken = counters.get("wasmcustom.ombre_policies_taken_total");
        ensure!(taken >= Some(&2), "{counters:?}");
        let status = stack.envoy.process().terminate(LONG).await?;
        ensure!(status.success(), "{status}");
        Ok(())
    });
    run.await
}

with_every_feed!(module_outlives_the_controller_and_ends_cleanly);

#[tokio::test]
async fn one_controller_serves_both_filters_over_xds() -> Result<()> {
    let run = setup(Feed::Sotw).run(async |stack| {
        let config = stack.envoy.config()?.replace("envoy-1", "envoy-2");
        stack
            .envoy
            .restart_with(&config.replace(r#""module""#, r#""wasm""#))?;
        stack.envoy.ready().await?;
        stack.in_force().await?;
        ensure!(stack.envoy.sum(r"^wasm\..*\.active$").await? > 0);
        ensure!(filters(stack).await? == ["module", "wasm"]);
        Ok(())
    });
    run.await
}

#[tokio::test]
async fn envoy_without_the_library_says_so_and_serves() -> Result<()> {
    let run = Setup::new(POLICY).feed(Feed::Sotw).filter(FilterKind::Wasm);
    let run = run
        .environment(module::SEARCH_PATH, "/nowhere")
        .run(async |stack| {
            let asks = "node:\n  metadata: { ombre.filter: module }\n";
            stack
                .envoy
                .restart_with(&stack.envoy.config()?.replacen("node:\n", asks, 1))?;
            prints(stack, &["envoys", "--output", "json"], "libombre.so").await?;
            stack.envoy.ready().await?;
            ensure!(stack.ask(&Ask::get("/shop/a")).await?.echo()?.version == "v1");
            Ok(())
        });
    run.await
}

#[tokio::test]
async fn reloaded_listeners_keep_the_policy_of_the_poller() -> Result<()> {
    let run = setup(Feed::File)
        .example(Example::Native)
        .run(async |stack| {
            let config = stack.envoy.config()?;
            let (head, rest) = config
                .split_once("  listeners:\n")
                .context("no listeners")?;
            let (listener, clusters) = rest.split_once("  clusters:\n").context("no clusters")?;
            let path = stack.dir().join("lds.yaml");
            let save = |number: u64| {
                let typed =
                    "- \"@type\": type.googleapis.com/envoy.config.listener.v3.Listener\n     ";
                let listener = listener
                    .replacen('-', typed, 1)
                    .replace("15s", &format!("{}s", 15 + number));
                std::fs::write(
                    path.with_extension("new"),
                    format!("resources:\n{listener}"),
                )?;
                std::fs::rename(path.with_extension("new"), &path)
            };
            save(0)?;
            let lds = json!({ "lds_config": { "path_config_source": { "path": path } } });
            stack.envoy.restart_with(&format!(
                "{head}  clusters:\n{clusters}dynamic_resources: {lds}\n"
            ))?;
            stack.envoy.ready().await?;
            stack.in_force().await?;
            stack.controller.kill()?;
            let reloads = async {
                for number in 1..=10 {
                    save(number)?;
                    eventually(LONG, "Envoy has the listener", async || {
                        ensure!(
                            stack
                                .envoy
                                .sum("listener_manager.listener_modified")
                                .await?
                                == number
                        );
                        Ok(())
                    })
                    .await?;
                    serves(stack).await?;
                }
                Ok(())
            };
            // Only new connections get the new listener.
            let clients = async {
                loop {
                    let answer = ask(stack.envoy.address(), &Ask::get("/shop/a")).await?;
                    ensure!(answer.echo()?.version == "v2", "{}", answer.seen());
                }
            };
            tokio::select! {
                done = reloads => done,
                lost = clients => lost,
            }
        });
    run.await
}

#[tokio::test]
async fn doctor_finds_a_wrong_node_of_the_poller() -> Result<()> {
    let run = setup(Feed::File)
        .example(Example::Native)
        .run(async |stack| {
            let admin = format!("http://{}", stack.envoy.admin());
            let doctor = ["doctor", "--envoy-admin", &admin];
            prints(stack, &doctor, "is configured correctly").await?;
            let config = stack.envoy.config()?;
            stack
                .envoy
                .restart_with(&config.replace(r#""envoy-1""#, r#""other""#))?;
            prints(stack, &doctor, "has the `node` `other`").await
        });
    run.await
}

mod long {
    use super::*;

    /// The module is linked as for a release, with an unwinder of its own.
    #[tokio::test]
    async fn envoy_survives_panics_of_the_module() -> Result<()> {
        let mut build = Command::new(binaries::workspace().join("module/build"));
        ensure!(build.arg("panicking").status()?.success());
        let folder = binaries::workspace().join("target/panicking");
        let setup = setup(Feed::File).environment(module::SEARCH_PATH, &folder.to_string_lossy());
        let run = setup.run(async |stack| {
            let load = load(stack)?;
            let deadly = Ask::get("/shop/a").header("cookie", "traffic_color=panic");
            for _ in 0..200 {
                ensure!(stack.ask(&deadly).await?.echo()?.version == "v1");
            }
            load.stop().await?.check()?;
            ensure!(stack.envoy.sum("ombre_panics_total").await? == 200);
            let log = stack.envoy.process().log();
            ensure!(log.matches("ombre: panicked at").count() == 200);
            Ok(())
        });
        run.await
    }
}
