//! `ombre doctor` names what is missing in the configuration of a real Envoy, and what a release needs beside it.

mod findings;

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use ombre_tests::binaries;
use ombre_tests::clock::Clock;
use ombre_tests::poll::eventually;
use ombre_tests::release::LONG;
use ombre_tests::stack::{Setup, Stack};
use ombre_tests::test_ca::TestCa;

const POLICY: &str = r#"apiVersion: ombre/v1
services:
  - name: shop
    routes: [{ name: pages, path: "/shop/{*rest}" }]
    versions: [{ name: v1, cluster: demo_v1 }, { name: v2, cluster: demo_v2 }]
    default: v1
    unit: [mint]
    rollout: { candidate: v2, weight: 10 }
    degrade: { evidence: { source: statistics } }
"#;

/// What `ombre doctor` prints, with these arguments more.
fn doctor(stack: &Stack, more: &[&str]) -> Result<String> {
    let admin = format!("http://{}", stack.envoy.admin());
    let mut doctor = stack.controller.cli(&["doctor", "--envoy-admin", &admin])?;
    let output = doctor.args(more).output()?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(matches!(output.status.code(), Some(0 | 2)), "{errors}");
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_names_clocks_and_the_own_certificate() -> Result<()> {
    let dir = tempfile::tempdir()?;
    TestCa::new()?.issue_expired(dir.path(), "old", "controller")?;
    let [cert, key] =
        ["old.pem", "old.key"].map(|name| dir.path().join(name).display().to_string());
    let setup = Setup::new(POLICY)
        .statistics()
        .arguments(&["--delivery-listen", "127.0.0.1:0"])
        .arguments(&["--delivery-tls-cert", &cert, "--delivery-tls-key", &key]);
    setup
        .run(async |stack| {
            let clock = Clock::new()?;
            clock.set(600)?;
            let admin = format!("http://{}", stack.envoy.admin());
            let mut doctor = stack.controller.cli(&["doctor", "--envoy-admin", &admin])?;
            let found = String::from_utf8(doctor.envs(clock.environment()).output()?.stdout)?;
            for expected in [
                "old.pem` expired at",
                "the clock of the controller",
                "its clock and",
            ] {
                ensure!(found.contains(expected), "no {expected:?}: {found}");
            }
            Ok(())
        })
        .await
}

#[tokio::test(flavor = "multi_thread")]
async fn init_writes_a_policy_that_fits_the_envoy() -> Result<()> {
    let setup = Setup::new(POLICY).statistics();
    setup
        .run(async |stack| {
            let plain = fs::read_to_string(stack.dir().join("plain.yaml"))?;
            stack.envoy.restart_with(&plain)?;
            stack.envoy.ready().await?;
            let (dir, admin) = (tempfile::tempdir()?, stack.envoy.admin().to_string());
            for (arguments, code) in [
                (&["init"][..], 0),
                (&["validate", "policy.yaml"], 0),
                (&["init"], 0),
            ] {
                let mut ombre = Command::new(binaries::ombre()?);
                let output = ombre
                    .current_dir(&dir)
                    .args(arguments)
                    .args(["--envoy-admin", &admin])
                    .output()?;
                ensure!(
                    output.status.code() == Some(code),
                    "{arguments:?}: {output:?}"
                );
            }
            let policy = fs::read_to_string(dir.path().join("policy.yaml"))?;
            ensure!(policy.contains("- name: demo"), "{policy}");
            Ok(())
        })
        .await
}

mod long {
    use serde_json::{Value, json};

    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn doctor_names_every_missing_part() -> Result<()> {
        let setup = Setup::new(POLICY).statistics().admin(String::new());
        setup
            .run(async |stack| {
                eventually(LONG, "all is well", async || {
                    let found = doctor(stack, &[])?;
                    // The policy of the harness has a warning.
                    let mut mend = found.lines().filter(|line| line.starts_with("Fix:"));
                    ensure!(mend.all(|line| line.contains("warning:")), "{found}");
                    Ok(())
                })
                .await?;
                let config = stack.envoy.config()?;
                let ended = stack.dir().join("ended.pem");
                fs::write(&ended, TestCa::ended()?.pem())?;
                let old = format!(
                    "    - name: old\n      type: STATIC\n      connect_timeout: 1s\n      transport_socket: {{ name: tls, typed_config: {{ \"@type\": type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext, common_tls_context: {{ validation_context: {{ trusted_ca: {{ filename: {} }} }} }} }} }}\n",
                    ended.display()
                );
                let excluded = "stats_config:\n  stats_matcher: { exclusion_list: { patterns: [{ suffix: upstream_rq_completed }] } }\n";
                let clusters = "  clusters:\n";
                for (piece, other, expected) in [
                    ("cluster_specifier_plugin: shop", "cluster: demo_v1", "no route has ombre's cluster specifier"),
                    (r#""ombre_controller""#, r#""another""#, "`another` is missing"),
                    ("stats_config:\n", excluded, "no statistics upstream_rq_completed"),
                    (clusters, &format!("{clusters}{old}"), "ended.pem` has expired"),
                ] {
                    ensure!(config.contains(piece), "there is no {piece:?}");
                    stack.envoy.restart_with(&config.replace(piece, other))?;
                    stack.envoy.ready().await?;
                    let found = doctor(stack, &[])?;
                    ensure!(found.contains(expected), "{piece:?}: {found}");
                }
                let mut parsed: Value = serde_saphyr::from_str(&config)?;
                parsed["stats_sinks"] = json!([]);
                stack.envoy.restart_with(&parsed.to_string())?;
                stack.envoy.ready().await?;
                // A running controller remembers the statistics of the process before for a minute.
                stack.controller.restart()?;
                eventually(LONG, "it is named", async || {
                    let found = doctor(stack, &[])?;
                    ensure!(found.contains("`ombre init --statistics`"), "{found}");
                    Ok(())
                })
                .await?;
                stack.controller.kill()?;
                let found = doctor(stack, &[])?;
                ensure!(found.contains("Fix: the controller:"), "{found}");
                Ok(())
            })
            .await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn status_names_an_envoy_that_does_not_fit_the_policy() -> Result<()> {
        let names = async |stack: &Stack, expected: bool| {
            eventually(LONG, "the status follows Envoy", async || {
                let found = String::from_utf8(stack.controller.cli(&["status"])?.output()?.stdout)?;
                for text in ["fall back to `gone`", "`demo_v2` speaks HTTP/2"] {
                    ensure!(found.contains(text) == expected, "{text:?}: {found}");
                }
                Ok(())
            })
            .await
        };
        let setup = Setup::new(POLICY).statistics();
        setup
            .run(async |stack| {
                let cluster = "    - name: demo_v2\n";
                let good = stack.envoy.config()?.replace(
                    cluster,
                    &format!("{cluster}      http2_protocol_options: {{}}\n"),
                );
                let mut bad: Value = serde_saphyr::from_str(&good)?;
                let filters = findings::manager(&mut bad)["http_filters"].as_array_mut();
                filters
                    .expect("filters")
                    .retain(|it| it["name"] != "ombre_grpc_stats");
                findings::matcher(&mut bad)["on_no_match"]["action"]["typed_config"]["cluster"] =
                    json!("gone");
                stack.envoy.restart_with(&bad.to_string())?;
                names(stack, true).await?;
                stack.envoy.restart_with(&good)?;
                names(stack, false).await
            })
            .await
    }
}
