//! `ombre doctor` names what is missing in the configuration of a real Envoy, and what a release needs beside it.

mod findings;

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use ombre_tests::binaries;
use ombre_tests::clock::Clock;
use ombre_tests::envoy::Example;
use ombre_tests::poll::eventually;
use ombre_tests::release::LONG;
use ombre_tests::stack::{Setup, Stack};
use ombre_tests::test_ca::TestCa;

const POLICY: &str = r#"apiVersion: ombre/v1
services:
  - name: shop
    routes: [{ name: pages, path: "/shop/{*rest}" }]
    versions: [{ name: v1, cluster: my_service }, { name: v2, cluster: demo_v2 }]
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

/// A configuration without the text from one mark to before another.
fn without(config: &str, from: &str, to: &str) -> Result<String> {
    let found = config.split_once(from).and_then(|(before, rest)| {
        let (_, after) = rest.split_once(to)?;
        Some(format!("{before}{to}{after}"))
    });
    found.ok_or_else(|| anyhow::anyhow!("there is no {from:?} and {to:?}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_names_clocks_and_the_own_certificate() -> Result<()> {
    let dir = tempfile::tempdir()?;
    TestCa::new()?.issue_expired(dir.path(), "old", "controller")?;
    let [cert, key] =
        ["old.pem", "old.key"].map(|name| dir.path().join(name).display().to_string());
    let setup = Setup::new(POLICY)
        .example(Example::EightPlaces)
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
    let setup = Setup::new(POLICY).example(Example::EightPlaces);
    setup
        .run(async |stack| {
            let plain = stack
                .envoy
                .config()?
                .replace("cluster_header: x-ombre-cluster", "cluster: my_service");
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
            ensure!(policy.contains("- name: my_service"), "{policy}");
            Ok(())
        })
        .await
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn doctor_names_every_missing_place() -> Result<()> {
        let setup = Setup::new(POLICY)
            .example(Example::EightPlaces)
            .admin(String::new());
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
                    ("id: envoy-1", "id: ''", "(place [1]"),
                    ("normalize_path: true", "normalize_path: false", "(place [3]"),
                    ("{ prefix: x-ombre-,", "{ prefix: y-ombre-,", "(place [4]"),
                    ("cluster_header: x-ombre-cluster", "cluster: my_service", "(place [6]"),
                    (r#""ombre_controller""#, r#""another""#, "(place [7]"),
                    ("stats_config:\n", excluded, "no statistics upstream_rq_completed"),
                    (clusters, &format!("{clusters}{old}"), "ended.pem` has expired"),
                ] {
                    ensure!(config.contains(piece), "there is no {piece:?}");
                    stack.envoy.restart_with(&config.replace(piece, other))?;
                    stack.envoy.ready().await?;
                    let found = doctor(stack, &[])?;
                    ensure!(found.contains(expected), "{piece:?}: {found}");
                }
                let wasm = binaries::wasm()?.display().to_string();
                let vm = format!(
                    "{{ vm_id: ombre, runtime: envoy.wasm.runtime.v8, code: {{ local: {{ filename: {wasm} }} }} }}"
                );
                for (from, to, expected) in [
                    ("# [2] The poller", "# [8]", "(place [2]"),
                    ("                  # [5] The filter", "                  # Counts failed", "has the filter `ombre.wasm`"),
                    ("                  # Counts failed", "                  - name: envoy.filters.http.router", "`envoy.filters.http.grpc_stats` is missing"),
                    ("# [8] Optional statistics", "# The limits of `degrade`", "(place [8]"),
                ] {
                    let config = without(&config, from, to)?.replace("*ombre_vm", &vm);
                    stack.envoy.restart_with(&config)?;
                    stack.envoy.ready().await?;
                    // A running controller remembers the statistics of the process before for a minute.
                    stack.controller.restart()?;
                    eventually(LONG, "it is named", async || {
                        let found = doctor(stack, &[])?;
                        ensure!(found.contains(expected), "{from:?}: {found}");
                        Ok(())
                    })
                    .await?;
                }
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
                for text in ["default cluster `gone`", "`demo_v2` speaks HTTP/2"] {
                    ensure!(found.contains(text) == expected, "{text:?}: {found}");
                }
                Ok(())
            })
            .await
        };
        let setup = Setup::new(POLICY).example(Example::EightPlaces);
        setup
            .run(async |stack| {
                let cluster = "    - name: demo_v2\n";
                let good = stack.envoy.config()?.replace(
                    cluster,
                    &format!("{cluster}      http2_protocol_options: {{}}\n"),
                );
                let bad = without(
                    &good,
                    "# Counts failed",
                    "- name: envoy.filters.http.router",
                )?;
                stack
                    .envoy
                    .restart_with(&bad.replace("value: my_service", "value: gone"))?;
                names(stack, true).await?;
                stack.envoy.restart_with(&good)?;
                names(stack, false).await
            })
            .await
    }
}
