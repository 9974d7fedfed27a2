//! Faults over xDS under load: a controller that is killed at any time, resources that Envoy rejects, invalid
//! certificates. No request is lost, and every error is reported.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use ombre_tests::client::Ask;
use ombre_tests::envoy::Listeners;
use ombre_tests::feed::{self, Feed};
use ombre_tests::fleet::{InForce, envoy_status, join, of_stream, settles, takes, takes_other};
use ombre_tests::load::{Load, Shot};
use ombre_tests::poll::{SOON, eventually};
use ombre_tests::ports::Port;
use ombre_tests::stack::{Setup, Stack};
use ombre_tests::test_ca::TestCa;
use ombre_tests::upstream::Upstream;
use ombre_tests::{access, binaries, with_every_xds};
use tokio::time::sleep;

const ENVOY: &str = "envoy-1";
const CONNECTIONS: usize = 4;
const PACE: Duration = Duration::from_millis(2);
const TIMEOUT: Duration = Duration::from_secs(15);

/// A service with these versions, each with its own cluster. The first is the default.
fn services(versions: &[&str]) -> String {
    let default = versions.first().copied().unwrap_or_default();
    let versions = versions
        .iter()
        .map(|version| format!("{{ name: {version}, cluster: demo_{version} }}"));
    let versions: Vec<String> = versions.collect();
    format!(
        "apiVersion: ombre/v1\nservices:\n  - name: shop\n    routes: [{{ name: pages, path: \"/shop/{{*rest}}\" }}]\n    \
         versions: [{}]\n    default: {default}\n",
        versions.join(", ")
    )
}

/// A policy with only this version.
fn only(stack: &Stack, version: &str) -> String {
    let upstream = if version == "v1" {
        &stack.v1
    } else {
        &stack.v2
    };
    let cluster = format!("demo_{version}");
    let listener = feed::listener("traffic", stack.envoy.address(), &cluster, TIMEOUT);
    let clusters = feed::clusters(&[(&cluster, upstream.address())]);
    format!("{}{clusters}listeners:\n{listener}", services(&[version]))
}

fn load(stack: &Stack) -> Result<Load> {
    let shots = vec![
        Shot::new("decided", Ask::get("/shop/a"), None),
        Shot::new("default", Ask::get("/elsewhere"), None),
    ];
    Load::start(stack.envoy.address(), CONNECTIONS, PACE, shots)
}

/// The number of times the controller is killed. `OMBRE_ROUNDS` changes it.
fn rounds() -> u64 {
    let asked = std::env::var("OMBRE_ROUNDS").ok();
    asked.and_then(|asked| asked.parse().ok()).unwrap_or(12)
}

/// Kills the controller at different times of a version swap. In every other round the policy changes again
/// before the restart.
async fn controller_killed_during_version_swap_loses_nothing(feed: Feed) -> Result<()> {
    let policy = services(&["v1", "v2"]);
    Setup::new(&policy)
        .feed(feed)
        .run(async |stack| {
            settles(&stack.controller, ENVOY).await?;
            let load = load(stack)?;
            for (round, version) in (0..rounds()).zip(["v1", "v2"].into_iter().cycle()) {
                let other = if version == "v1" { "v2" } else { "v1" };
                stack.write_policy(only(stack, version).as_bytes())?;
                sleep(Duration::from_millis(round * 7 % 50)).await;
                stack.controller.kill()?;
                if round % 3 > 0 {
                    stack.write_policy(only(stack, other).as_bytes())?;
                }
                stack.controller.restart()?;
                stack.controller.healthy().await?;
                let settled = settles(&stack.controller, ENVOY).await;
                settled.with_context(|| format!("round {round}"))?;
            }
            let report = load.stop().await?;
            println!("{feed:?}: {} kills: {}", rounds(), report.line());
            report.check()?;
            ensure!(report.versions.len() == 2, "{}", report.line());
            Ok(())
        })
        .await
}

/// Resources that Envoy rejects, and a part of its message.
fn unfit(stack: &Stack) -> [(&'static str, &'static str, String); 3] {
    let good = only(stack, "v1");
    let listener = |address: &str, tls: &str| {
        format!(
            "{good}  - {{ name: unfit, address: \"{address}\", default_cluster: demo_v1{tls} }}\n"
        )
    };
    let tls = ", tls: { ca: /nowhere.pem, sni: a.b } }\nlisteners:";
    [
        ("lds", "192.0.2.1", listener("192.0.2.1:1", "")),
        (
            "lds",
            "/nowhere.pem",
            listener(
                &stack.controller.address().to_string(),
                ", tls: { cert: /nowhere.pem, key: /nowhere.pem }",
            ),
        ),
        (
            "cds",
            "/nowhere.pem",
            good.replacen(" }\nlisteners:", tls, 1),
        ),
    ]
}

async fn rejected_resource_is_reported_and_traffic_continues(feed: Feed) -> Result<()> {
    let policy = services(&["v1", "v2"]);
    Setup::new(&policy)
        .feed(feed)
        .run(async |stack| {
            settles(&stack.controller, ENVOY).await?;
            let load = load(stack)?;
            for (number, (kind, piece, text)) in unfit(stack).into_iter().enumerate() {
                stack.write_policy(text.as_bytes())?;
                let path = format!("types/{kind}/refused/text");
                eventually(SOON, "the refusal is known", async || {
                    let envoy = envoy_status(&stack.controller, ENVOY).await?;
                    let said = of_stream(&envoy, &path);
                    let stage = of_stream(&envoy, "stage");
                    ensure!(said.contains(piece) && stage == "held", "{envoy:#}");
                    Ok(())
                })
                .await
                .with_context(|| format!("case {number}: {text}"))?;
                let text = stack.controller.cli(&["status"])?.output()?;
                let text = String::from_utf8_lossy(&text.stdout);
                let line = format!("{ENVOY} has been rejecting {kind}");
                ensure!(text.contains(&line) && text.contains(piece), "{text}");
                let log = stack.controller.process().log();
                ensure!(log.contains("envoy refused an xds push"), "not in the log");
                let (_, metrics) = stack.controller.text("/metrics").await?;
                let label = format!("resource=\"{kind}\"");
                let counted = metrics.lines().any(|line| {
                    let nack = line.contains(&label) && line.contains("nack");
                    line.contains("xds_messages") && nack && !line.ends_with(" 0")
                });
                ensure!(counted, "{metrics}");
                let before = InForce::now(&stack.controller).await?;
                stack.write_policy(only(stack, "v2").as_bytes())?;
                takes(&stack.controller, ENVOY, before).await?;
                let before = InForce::now(&stack.controller).await?;
                stack.write_policy(only(stack, "v1").as_bytes())?;
                takes(&stack.controller, ENVOY, before).await?;
            }
            let report = load.stop().await?;
            println!("{feed:?}: {}", report.line());
            report.check()
        })
        .await
}

/// The filter's code is missing at its path: Envoy keeps the previous filter.
async fn missing_filter_code_keeps_previous_filter(feed: Feed) -> Result<()> {
    let policy = services(&["v1", "v2"]);
    Setup::new(&policy)
        .feed(feed)
        .bootstrap(&["--filter", "wasm"])
        .run(async |stack| {
            settles(&stack.controller, ENVOY).await?;
            let load = load(stack)?;
            stack.controller.kill()?;
            stack
                .controller
                .change_argument("--xds-wasm", "/nowhere.wasm")?;
            stack.controller.restart()?;
            stack.controller.healthy().await?;
            eventually(SOON, "the refusal is known", async || {
                let envoy = envoy_status(&stack.controller, ENVOY).await?;
                let said = of_stream(&envoy, "types/ecds/refused/text");
                ensure!(said.contains("/nowhere.wasm"), "{envoy:#}");
                Ok(())
            })
            .await?;
            let asked = Ask::get("/shop/a").header("x-api-version", "2.0");
            stack
                .on_every_worker(&asked, |answer| {
                    ensure!(answer.echo()?.version == "v2", "v1 serves");
                    Ok(())
                })
                .await?;
            stack.controller.kill()?;
            let wasm = binaries::wasm()?.display().to_string();
            stack.controller.change_argument("--xds-wasm", &wasm)?;
            stack.controller.restart()?;
            stack.controller.healthy().await?;
            settles(&stack.controller, ENVOY).await?;
            load.stop().await?.check()
        })
        .await
}

/// Adds v3, moves the host of v2, removes v1.
async fn versions_are_added_moved_and_removed(feed: Feed) -> Result<()> {
    let policy = services(&["v1", "v2"]);
    let any = "127.0.0.1:0".parse()?;
    let (v3, moved) = (
        Upstream::start("v3", any).await?,
        Upstream::start("v2", any).await?,
    );
    Setup::new(&policy)
        .feed(feed)
        .run(async |stack| {
            settles(&stack.controller, ENVOY).await?;
            let load = load(stack)?;
            let address = stack.envoy.address();
            let asks = |version: &str| Ask::get("/shop/a").header("x-api-version", version);
            let all = ["v1", "v2", "v3"].as_slice();
            let (a1, a2, a3) = (stack.v1.address(), stack.v2.address(), v3.address());
            let new = moved.address();
            for (what, versions, hosts) in [
                (
                    "v3 comes",
                    all,
                    vec![("demo_v1", a1), ("demo_v2", a2), ("demo_v3", a3)],
                ),
                (
                    "v2 moves",
                    all,
                    vec![("demo_v1", a1), ("demo_v2", new), ("demo_v3", a3)],
                ),
                (
                    "v1 goes",
                    &["v2", "v3"],
                    vec![("demo_v2", new), ("demo_v3", a3)],
                ),
            ] {
                let default = hosts.first().map_or("", |(name, _)| *name);
                let listener = feed::listener("traffic", address, default, TIMEOUT);
                let clusters = feed::clusters(&hosts);
                let text = format!("{}{clusters}listeners:\n{listener}", services(versions));
                let (before, envoy) = (
                    InForce::now(&stack.controller).await?,
                    envoy_status(&stack.controller, ENVOY).await?,
                );
                stack.write_policy(text.as_bytes())?;
                // Changed hosts alone make no new policy.
                let taken = match what {
                    "v2 moves" => takes_other(&stack.controller, ENVOY, "eds", &envoy)
                        .await
                        .map(drop),
                    _ => takes(&stack.controller, ENVOY, before).await.map(drop),
                };
                taken.context(what)?;
                let served = stack.ask(&asks("3")).await?.echo()?.version;
                ensure!(served == "v3", "{what}: {served} serves");
            }
            stack.ask(&asks("2")).await?;
            ensure!(moved.counts().total > 0, "the moved host got nothing");
            let report = load.stop().await?;
            println!("{feed:?}: {}", report.line());
            report.check()
        })
        .await
}

/// `nodes:` of a listener selects its Envoys.
async fn envoys_of_two_clusters_get_different_listeners(feed: Feed) -> Result<()> {
    Stack::fed(feed, &services(&["v1", "v2"]), async |stack| {
        settles(&stack.controller, ENVOY).await?;
        let inner = Listeners::free()?;
        let (edge, address) = (stack.envoy.address(), inner.traffic.address());
        let hosts = [("demo_v1", stack.v1.address()), ("demo_v2", stack.v2.address())];
        let text = format!(
            "{}{}listeners:\n  - {{ name: traffic, address: \"{edge}\", default_cluster: demo_v1, nodes: {{ cluster: edge }} }}\n  \
             - {{ name: inside, address: \"{address}\", default_cluster: demo_v2, nodes: {{ cluster: inner }} }}\n",
            services(&["v1", "v2"]),
            feed::clusters(&hosts)
        );
        let load = load(stack)?;
        let before = InForce::now(&stack.controller).await?;
        stack.write_policy(text.as_bytes())?;
        takes(&stack.controller, ENVOY, before).await?;
        let mut other = join(stack, feed, "envoy-2", inner, &["--cluster", "inner"])?;
        other.ready().await?;
        settles(&stack.controller, "envoy-2").await?;
        let answer = ombre_tests::client::ask(address, &Ask::get("/elsewhere")).await?;
        ensure!(answer.echo()?.version == "v2", "not the inner listener");
        for (envoy, due) in [(&stack.envoy, "traffic"), (&other, "inside")] {
            let other = if due == "traffic" { "inside" } else { "traffic" };
            let served = envoy.stats(&format!(r"^http\.({due}|{other})\.downstream_rq_total$")).await?;
            ensure!(served.len() == 1 && served.keys().all(|name| name.contains(due)), "{served:?}");
        }
        load.stop().await?.check()
    })
    .await
}

/// Connections without a suitable certificate are refused, and others are not affected.
async fn certificates_limit_node_ids(feed: Feed) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let path = |name: &str| dir.path().join(name).display().to_string();
    let (own, foreign) = (TestCa::new()?, TestCa::new()?);
    fs::write(path("ca.pem"), own.pem())?;
    own.issue(dir.path(), "server", "ombre")?;
    own.issue(dir.path(), "good", ENVOY)?;
    own.issue_expired(dir.path(), "expired", "expired")?;
    own.issue(dir.path(), "wrong", "another-node")?;
    foreign.issue(dir.path(), "foreign", "foreign")?;
    let (ca, cert, key) = (path("ca.pem"), path("server.pem"), path("server.key"));
    let envoys = [ENVOY, "another-node", "foreign"]
        .map(|name| format!("name: {name}, role: envoy, certificate: {{ dns: {name} }}"));
    let members = access::file(&envoys.each_ref().map(String::as_str));
    fs::write(path("access.yaml"), members)?;
    let access = path("access.yaml");
    let port = Port::free()?;
    let address = port.address().to_string();
    let serving = [
        "--access",
        &access,
        "--xds-listen",
        &address,
        "--xds-tls-cert",
        &cert,
        "--xds-tls-key",
        &key,
        "--xds-tls-client-ca",
        &ca,
    ];
    let (good, good_key) = (path("good.pem"), path("good.key"));
    let setup = Setup::new(&services(&["v1", "v2"]))
        .feed(feed)
        .arguments(&serving)
        .bootstrap(&[
            "--controller",
            &address,
            "--ca",
            &ca,
            "--cert",
            &good,
            "--key",
            &good_key,
        ]);
    setup
        .run(async |stack| {
            settles(&stack.controller, ENVOY).await?;
            let load = load(stack)?;
            let mut refused = Vec::new();
            for (name, expected) in [
                ("expired", "connection refused: the TLS handshake failed"),
                ("foreign", "connection refused: the TLS handshake failed"),
                ("absent", "connection refused: the TLS handshake failed"),
                ("wrong", "does not allow this node.id"),
            ] {
                let seen = stack.controller.process().log().matches(expected).count();
                let (cert, key) = (path(&format!("{name}.pem")), path(&format!("{name}.key")));
                let mut more = vec!["--controller", &address, "--ca", &ca];
                if name != "absent" {
                    more.extend(["--cert", &cert, "--key", &key]);
                }
                let mut envoy = join(stack, feed, name, Listeners::free()?, &more)?;
                let process = stack.controller.process();
                eventually(SOON, "the controller refuses it", async || {
                    let now = process.log().matches(expected).count();
                    ensure!(now > seen, "{name} is not refused");
                    Ok(())
                })
                .await
                .inspect_err(|_| eprintln!("{}", envoy.process().log_tail()))?;
                ensure!(
                    envoy_status(&stack.controller, name).await.is_err(),
                    "{name} is let in"
                );
                if name == "foreign" {
                    refused.push(envoy);
                }
            }
            // A changed file is used without a restart: the second certificate authority is accepted too.
            let both = own.pem() + &foreign.pem();
            own.issue(dir.path(), "server", "ombre")?;
            fs::write(&ca, both)?;
            eventually(
                SOON,
                "the Envoy of the other authority is let in",
                async || envoy_status(&stack.controller, "foreign").await.map(drop),
            )
            .await?;
            let before = InForce::now(&stack.controller).await?;
            stack.write_policy(only(stack, "v2").as_bytes())?;
            takes(&stack.controller, ENVOY, before).await?;
            let report = load.stop().await?;
            println!("{feed:?}: {}", report.line());
            report.check()
        })
        .await
}

with_every_xds!(
    rejected_resource_is_reported_and_traffic_continues,
    versions_are_added_moved_and_removed,
    certificates_limit_node_ids
);

mod long {
    use super::*;

    with_every_xds!(
        controller_killed_during_version_swap_loses_nothing,
        missing_filter_code_keeps_previous_filter,
        envoys_of_two_clusters_get_different_listeners
    );
}
