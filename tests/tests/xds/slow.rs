//! A cluster that cannot become ready, because its name server never answers. Decisions are applied
//! meanwhile, and the cluster delays its policy only for seconds.

use std::net::UdpSocket;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use ombre_tests::binaries;
use ombre_tests::client::{Ask, ask};
use ombre_tests::envoy::{self, Config, Envoy, Launcher, Listeners};
use ombre_tests::feed::{self, Feed};
use ombre_tests::fleet::{InForce, envoy_status, of_stream, settles, takes};
use ombre_tests::poll::{SOON, eventually};
use ombre_tests::release::command;
use ombre_tests::stack::{Setup, Stack};
use ombre_tests::with_every_xds;
use serde_json::json;
use tokio::time::timeout;

const ENVOY: &str = "envoy-2";
const CLUSTER: &str = "unanswered";
/// The time limit for a decision while the cluster is warming.
const AT_ONCE: Duration = Duration::from_secs(2);

/// A service whose new version uses the cluster, and the cluster.
fn policy(stack: &Stack, listeners: &Listeners, slow: bool) -> String {
    let (version, cluster) = match slow {
        true => (
            ", { name: v3, cluster: slow }",
            "  - { name: slow, dns: \"slow.example:80\" }\n",
        ),
        false => ("", ""),
    };
    // Not for the stack's own Envoy, which has the name server of this machine.
    let listener = format!(
        "  - {{ name: traffic, address: \"{}\", default_cluster: demo_v1, nodes: {{ cluster: {CLUSTER} }} }}\n",
        listeners.traffic.address()
    );
    let clusters = feed::clusters(&[
        ("demo_v1", stack.v1.address()),
        ("demo_v2", stack.v2.address()),
    ]);
    format!(
        "apiVersion: ombre/v1\nservices:\n  - name: shop\n    routes: [{{ name: pages, path: \"/shop/{{*rest}}\" }}]\n    \
         versions: [{{ name: v1, cluster: demo_v1 }}, {{ name: v2, cluster: demo_v2 }}{version}]\n    default: v1\n    \
         unit: [{{ header: x-user-id }}]\n    rollout: {{ candidate: v2, weight: 0 }}\n{clusters}{cluster}listeners:\n{listener}"
    )
}

/// An Envoy whose name server is this socket, which never answers.
fn envoy(stack: &Stack, feed: Feed, listeners: Listeners, names: &UdpSocket) -> Result<Envoy> {
    let dir = stack.dir().join(ENVOY);
    std::fs::create_dir_all(&dir)?;
    let (controller, admin) = (stack.xds()?, listeners.admin.address());
    let text = feed::bootstrap(feed, ENVOY, &controller, admin, &["--cluster", CLUSTER])?;
    let tries = "    query_tries: 2\n";
    ensure!(text.contains(tries), "no name server can be set");
    let server = names.local_addr()?;
    let address = format!("address: {}, port_value: {}", server.ip(), server.port());
    let resolvers = format!("    resolvers: [{{ socket_address: {{ {address} }} }}]\n");
    let settings = envoy::Settings {
        config: Config::Bootstrap(text.replacen(tries, &(tries.to_owned() + &resolvers), 1)),
        concurrency: 1,
        launcher: Launcher::Program(binaries::envoy()?),
        environment: Vec::new(),
    };
    Envoy::start(settings, listeners, &dir)
}

async fn decisions_apply_while_cluster_is_warming(feed: Feed) -> Result<()> {
    Setup::new("apiVersion: ombre/v1\nservices:\n")
        .feed(feed)
        .run(async |stack| {
            let names = UdpSocket::bind("127.0.0.1:0")?;
            let listeners = Listeners::free()?;
            let (with, without) = (
                policy(stack, &listeners, true),
                policy(stack, &listeners, false),
            );
            let before = InForce::now(&stack.controller).await?;
            stack.write_policy(without.as_bytes())?;
            let mut envoy = envoy(stack, feed, listeners, &names)?;
            takes(&stack.controller, ENVOY, before).await?;
            envoy.ready().await?;
            let address = envoy.address();
            let serves = async |version: &str| {
                let user = Ask::get("/shop/a").header("x-user-id", "1");
                eventually(AT_ONCE, "the decision is active", async || {
                    let served = ask(address, &user).await?.echo()?.version;
                    ensure!(served == version, "{served} serves");
                    Ok(())
                })
                .await
            };
            serves("v1").await?;

            let before = InForce::now(&stack.controller).await?;
            stack.write_policy(with.as_bytes())?;
            let begun = Instant::now();
            eventually(SOON, "the cluster is awaited", async || {
                let now = InForce::now(&stack.controller).await?;
                let envoy = envoy_status(&stack.controller, ENVOY).await?;
                ensure!(
                    now != before && of_stream(&envoy, "stage") == "adding",
                    "{envoy:#}"
                );
                Ok(())
            })
            .await?;
            for (weight, version) in [(100, "v2"), (0, "v1"), (100, "v2")] {
                command(stack, json!({ "set_weight": weight })).await?;
                serves(version).await?;
                let decided = InForce::now(&stack.controller).await?;
                eventually(AT_ONCE, "the controller knows", async || {
                    let envoy = envoy_status(&stack.controller, ENVOY).await?;
                    let applied = envoy.pointer("/applied/decisions");
                    ensure!(applied == Some(&json!(decided.decisions)), "{envoy:#}");
                    ensure!(of_stream(&envoy, "stage") == "adding", "{envoy:#}");
                    Ok(())
                })
                .await?;
            }
            settles(&stack.controller, ENVOY).await?;
            let took = begun.elapsed();
            println!("{feed:?}: the name server held the policy up for {took:.1?}");
            serves("v2").await?;
            // The version is removed again, which is not delayed.
            let before = InForce::now(&stack.controller).await?;
            stack.write_policy(without.as_bytes())?;
            timeout(AT_ONCE, takes(&stack.controller, ENVOY, before))
                .await
                .context("too late")??;
            Ok(())
        })
        .await
}

with_every_xds!(decisions_apply_while_cluster_is_warming);
