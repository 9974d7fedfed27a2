//! Envoys on other machines get policy and decisions over mutual TLS from the delivery port. The stack's own
//! Envoy uses the controller's API at the same time.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use ombre_tests::client::{Ask, ask};
use ombre_tests::envoy::{
    CONTROLLER, Config, ControllerAddress, Envoy, Example, Launcher, Listeners, Settings,
};
use ombre_tests::fleet::envoy_status;
use ombre_tests::poll::{SOON, eventually};
use ombre_tests::ports::Port;
use ombre_tests::release::command;
use ombre_tests::stack::{PROBE, Setup, Stack};
use ombre_tests::test_ca::{HOST, TestCa};
use ombre_tests::{access, binaries};
use serde_json::{Value, json};

const POLICY: &str = r#"apiVersion: ombre/v1
services:
  - name: shop
    routes: [{ name: pages, path: "/shop/{*rest}" }]
    versions: [{ name: v1, cluster: demo_v1 }, { name: v2, cluster: demo_v2 }]
    default: v1
    unit: [mint]
    rollout: { candidate: v2, weight: 0 }
"#;

/// How an Envoy connects to the controller.
enum Socket<'a> {
    Plain,
    /// Without TLS, with this token.
    Token(String),
    /// With this certificate, if there is one.
    Tls(Option<&'a str>),
}

/// The configuration that users copy, with the documented cluster for TLS.
fn template(name: &str, certificates: &Path, socket: &Socket) -> Result<String> {
    let text = Example::Specifier.template()?;
    let path = binaries::workspace().join("envoy/controller-over-tls.yaml");
    let (_, cluster) = text
        .split_once("    - name: ombre_controller")
        .context("no cluster")?;
    let (cluster, _) = cluster.split_once("\n\n").context("no end of it")?;
    let other = match socket {
        Socket::Plain | Socket::Token(_) => cluster.to_owned(),
        Socket::Tls(certificate) => {
            let file = fs::read_to_string(path)?;
            let (_, other) = file
                .split_once("    - name: ombre_controller")
                .context("no cluster")?;
            let own = certificates.join(certificate.unwrap_or("none"));
            let replaced = [
                (
                    "socket_address: { address: ombre.internal, port_value: 8601 }",
                    CONTROLLER.to_owned(),
                ),
                (
                    "/etc/ombre/ca.pem",
                    certificates.join("ca.pem").display().to_string(),
                ),
                ("/etc/ombre/envoy", own.display().to_string()),
            ];
            let mut other = other.trim_end().to_owned();
            for (piece, with) in replaced {
                ensure!(other.contains(piece), "no `{piece}` in the file");
                other = other.replace(piece, &with);
            }
            if certificate.is_none() {
                let (before, after) = other
                    .split_once("            # This Envoy's own")
                    .context("no own")?;
                let (_, after) = after
                    .split_once("            # Without")
                    .context("no other")?;
                other = format!("{before}            # Without{after}");
            }
            other
        }
    };
    ensure!(text.contains("id: envoy-1"), "no name to replace");
    let text = text.replace("id: envoy-1", &format!("id: {name}"));
    let text = text.replacen(cluster, &other, 1);
    let Socket::Token(token) = socket else {
        return Ok(text);
    };
    let config = "\"cluster\": \"ombre_controller\"";
    ensure!(text.contains(config), "no configuration of the filter");
    Ok(text.replace(config, &format!("{config}, \"token\": \"{token}\"")))
}

/// Starts another Envoy, which uses the delivery port.
async fn join(
    stack: &Stack,
    delivery: SocketAddr,
    certificates: &Path,
    name: &str,
    socket: Socket<'_>,
) -> Result<Envoy> {
    let dir = stack.dir().join(name);
    fs::create_dir_all(&dir)?;
    let settings = Settings {
        config: Config::Example {
            template: template(name, certificates, &socket)?,
            controller: ControllerAddress::Network(delivery),
            stable: stack.v1.address(),
            canary: stack.v2.address(),
        },
        concurrency: 1,
        launcher: Launcher::Program(binaries::envoy()?),
        environment: Vec::new(),
    };
    let mut envoy = Envoy::start(settings, Listeners::free()?, &dir)?;
    envoy.ready().await?;
    Ok(envoy)
}

/// The policy of the harness that this Envoy uses, if it has one.
async fn route(envoy: &Envoy) -> Result<Option<String>> {
    let answer = ask(envoy.address(), &Ask::get(PROBE)).await?;
    Ok(answer.decision("route").map(str::to_owned))
}

/// Waits until it uses the newest policy of the harness.
async fn decides(stack: &Stack, envoy: &Envoy) -> Result<()> {
    let due = Some(stack.probe_route());
    eventually(SOON, "the Envoy decides by the policy", async || {
        let route = route(envoy).await?;
        ensure!(route == due, "it decides by {route:?}, not {due:?}");
        Ok(())
    })
    .await
}

/// Waits until this version answers requests through it.
async fn serves(envoy: &Envoy, version: &str) -> Result<()> {
    eventually(SOON, "the version serves", async || {
        let answer = ask(envoy.address(), &Ask::get("/shop/a")).await?;
        ensure!(answer.echo()?.version == version, "{}", answer.seen());
        ensure!(
            answer.decision("version") == Some(version),
            "{}",
            answer.seen()
        );
        Ok(())
    })
    .await
}

#[tokio::test]
async fn delivery_port_serves_only_known_certificates() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let path = |name: &str| dir.path().join(name).display().to_string();
    let (own, foreign) = (TestCa::p384()?, TestCa::new()?);
    fs::write(path("ca.pem"), own.pem())?;
    fs::write(path("clients.pem"), own.pem())?;
    own.issue(dir.path(), "server", "ombre")?;
    own.issue(dir.path(), "good", "afar")?;
    own.issue(dir.path(), "wrong", "another-node")?;
    foreign.issue(dir.path(), "foreign", "foreign")?;
    let envoys = ["afar", "another-node", "foreign"]
        .map(|name| format!("name: {name}, role: envoy, certificate: {{ dns: {name} }}"));
    fs::write(
        path("access.yaml"),
        access::file(&envoys.each_ref().map(String::as_str)),
    )?;
    let port = Port::free()?;
    let address = port.address();
    let serving = [
        ["--access", &path("access.yaml")],
        ["--delivery-listen", &address.to_string()],
        ["--delivery-tls-cert", &path("server.pem")],
        ["--delivery-tls-key", &path("server.key")],
        ["--delivery-tls-client-ca", &path("clients.pem")],
    ];
    let setup = Setup::new(POLICY)
        .unbound()
        .arguments(serving.as_flattened());
    setup
        .run(async |stack| {
            let afar = Socket::Tls(Some("good"));
            let afar = join(stack, address, dir.path(), "afar", afar).await?;
            decides(stack, &afar).await?;
            serves(&afar, "v1").await?;
            eventually(SOON, "it is on the list", async || {
                let listed = envoy_status(&stack.controller, "afar").await?;
                ensure!(listed.get("workers") == Some(&Value::from(1)), "{listed:#}");
                Ok(())
            })
            .await?;
            command(stack, json!({ "set_weight": 100 })).await?;
            serves(&afar, "v2").await?;

            let mut strangers = Vec::new();
            for (name, socket, expected) in [
                (
                    "wrong",
                    Socket::Tls(Some("wrong")),
                    "the client certificate does not allow this node.id",
                ),
                (
                    "foreign",
                    Socket::Tls(Some("foreign")),
                    "error=invalid peer certificate",
                ),
                (
                    "absent",
                    Socket::Tls(None),
                    "error=peer sent no certificates",
                ),
                ("plain", Socket::Plain, "error=received corrupt message"),
            ] {
                let seen = stack.controller.process().log().matches(expected).count();
                let envoy = join(stack, address, dir.path(), name, socket).await?;
                let process = stack.controller.process();
                let refused = eventually(SOON, "it is refused, and both say so", async || {
                    let now = process.log().matches(expected).count();
                    ensure!(now > seen, "the controller does not log `{expected}`");
                    let failed = envoy.sum(r"ombre_polls_failed_total$").await?;
                    ensure!(failed > 0, "its Envoy counts no failed poll");
                    let by_name = envoy
                        .sum(r"^cluster\.ombre_controller\.upstream_rq_403$")
                        .await?;
                    ensure!(
                        (by_name > 0) == (name == "wrong"),
                        "{by_name} answers with 403"
                    );
                    Ok(())
                });
                refused.await.context(name)?;
                strangers.push((name, envoy));
            }
            stack.change_policy(POLICY).await?;
            decides(stack, &afar).await?;
            for (name, envoy) in &strangers {
                ensure!(route(envoy).await?.is_none(), "{name} has a policy");
                ensure!(
                    envoy_status(&stack.controller, name).await.is_err(),
                    "{name} is on the list"
                );
            }

            // A changed file is used without a restart: the second certificate authority is accepted too.
            fs::write(path("clients.pem"), own.pem() + &foreign.pem())?;
            for (name, envoy) in &strangers {
                if *name == "foreign" {
                    decides(stack, envoy).await?;
                    serves(envoy, "v2").await?;
                }
            }
            decides(stack, &afar).await
        })
        .await
        .with_context(|| format!("{HOST} at {address}"))
}

#[tokio::test]
async fn envoy_without_certificate_needs_a_token() -> Result<()> {
    let port = Port::free()?;
    let address = port.address();
    Setup::new(POLICY)
        .unbound()
        .arguments(&["--delivery-listen", &address.to_string()])
        .run(async |stack| {
            let token = Socket::Token(stack.controller.token());
            let known = join(stack, address, Path::new(""), "known", token).await?;
            decides(stack, &known).await?;
            let unknown = join(stack, address, Path::new(""), "unknown", Socket::Plain).await?;
            eventually(SOON, "it is refused", async || {
                let refused = unknown.sum(r"^cluster\.ombre_controller\.upstream_rq_401$");
                ensure!(refused.await? > 0, "no poll is");
                Ok(())
            })
            .await?;
            ensure!(route(&unknown).await?.is_none(), "it has a policy");
            envoy_status(&stack.controller, "known").await?;
            let listed = envoy_status(&stack.controller, "unknown").await;
            ensure!(listed.is_err(), "it is on the list: {listed:?}");
            Ok(())
        })
        .await
}
