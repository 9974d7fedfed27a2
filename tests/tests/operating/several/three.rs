//! Three controllers, a PostgreSQL and two Envoys in a network of their own, and what can happen to the leader there.

use std::fs;
use std::net::SocketAddr;

use anyhow::{Context, Result, bail, ensure};
use ombre_tests::controller::Controller;
use ombre_tests::envoy::Envoy;
use ombre_tests::poll::eventually;
use ombre_tests::postgres::Postgres;
use ombre_tests::release::LONG;
use ombre_tests::several::{add_to_config, another_controller, leads, migrated};
use ombre_tests::stack::{Setup, Stack};
use ombre_tests::upstream::Upstream;
use ombre_tests::{access, network};
use serde_json::{Value, json};

/// Each controller serves Envoys at one of these addresses, and reaches the database at the same one.
const HOSTS: [&str; 3] = ["127.0.0.2", "127.0.0.3", "127.0.0.4"];
/// No other process is in this network.
const DATABASE: u16 = 5432;
const DELIVERY: u16 = 8601;

/// What happens to the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    Kill,
    Stop,
    CutFromDatabase,
    /// It still leads, and the others deliver what it decides.
    CutFromEnvoys,
    CutFromBoth,
}

pub(crate) const FAULTS: [Fault; 5] = [
    Fault::Kill,
    Fault::Stop,
    Fault::CutFromDatabase,
    Fault::CutFromEnvoys,
    Fault::CutFromBoth,
];

/// All parts. The Envoys know all controllers.
pub(crate) struct Three<'a> {
    pub(crate) controllers: [&'a mut Controller; 3],
    pub(crate) envoys: [&'a Envoy; 2],
    pub(crate) v1: &'a Upstream,
    pub(crate) v2: &'a Upstream,
}

impl Three<'_> {
    /// Waits until a controller leads, and does not ask the one with the number `except`.
    pub(crate) async fn leader(&self, except: Option<usize>) -> Result<(usize, &Controller)> {
        eventually(LONG, "a controller leads", async || {
            for (number, controller) in self.controllers.iter().enumerate() {
                if Some(number) != except
                    && leads(controller).await
                    && controller.text("/readyz").await?.0 == 200
                {
                    return Ok((number, &**controller));
                }
            }
            bail!("none does")
        })
        .await
    }

    /// Gives the leader a fault, and waits for the controller that decides then.
    pub(crate) async fn hit(&mut self, leader: usize, fault: Fault) -> Result<&Controller> {
        let host = HOSTS.get(leader).context("no host")?.parse()?;
        let [database, delivery] = [DATABASE, DELIVERY].map(|port| SocketAddr::new(host, port));
        let hit = self.controllers.get_mut(leader).context("no leader")?;
        match fault {
            Fault::Kill => hit.kill(),
            Fault::Stop => hit.process().stop(),
            Fault::CutFromDatabase => network::cut(&[database]),
            Fault::CutFromEnvoys => network::cut(&[delivery]),
            Fault::CutFromBoth => network::cut(&[database, delivery]),
        }?;
        let replaced = (fault != Fault::CutFromEnvoys).then_some(leader);
        Ok(self.leader(replaced).await?.1)
    }

    /// Ends the fault. A leader that was replaced ends by itself, and is started again.
    pub(crate) async fn mend(&mut self, number: usize, fault: Fault) -> Result<()> {
        let hit = self.controllers.get_mut(number).context("no controller")?;
        match fault {
            Fault::Kill => return hit.restart().and(hit.healthy().await),
            Fault::Stop => hit.process().go_on()?,
            Fault::CutFromEnvoys => return network::mend(),
            Fault::CutFromDatabase | Fault::CutFromBoth => network::mend()?,
        }
        eventually(LONG, "the replaced leader follows", async || {
            ensure!(!leads(hit).await && hit.text("/readyz").await?.0 == 200);
            Ok(())
        })
        .await
    }
}

/// Gives a command to one controller after the other, until one says that it is carried out.
pub(crate) async fn command(
    controllers: &[&mut Controller],
    id: usize,
    command: &Value,
) -> Result<()> {
    let mut all = controllers.iter().cycle().skip(id);
    let body = json!({ "command": command, "reason": "test", "id": id.to_string() });
    eventually(LONG, &format!("{command} is carried out"), async || {
        let controller = all.next().context("there is none")?;
        let (status, text) = controller.post("/v1/services/shop/commands", &body).await?;
        ensure!(status == 200, "{status}: {text}");
        Ok(())
    })
    .await
}

/// Starts all parts. The test must have a network of its own.
pub(crate) async fn with_three(
    policy: &str,
    body: impl AsyncFnOnce(&mut Three<'_>) -> Result<()>,
) -> Result<()> {
    let _database = migrated(Postgres::listening(&HOSTS)?)?;
    let file = tempfile::NamedTempFile::new()?;
    fs::write(&file, access::file(&[]))?;
    let [first, second, third] = HOSTS.map(|host| {
        [
            format!("--store=postgres://ombre@{host}:{DATABASE}/postgres?sslmode=disable"),
            format!("--delivery-listen={host}:{DELIVERY}"),
            format!("--access={}", file.path().display()),
        ]
    });
    let setup = Setup::new(policy)
        .statistics()
        .admin(String::new())
        .arguments(&first.each_ref().map(String::as_str));
    setup
        .run(async |stack| {
            let mut second = another_controller(stack, "second", &second).await?;
            let mut third = another_controller(stack, "third", &third).await?;
            let config = add_to_config(
                &stack.envoy.config()?,
                &stack.controller,
                [&second, &third].into_iter(),
            )?;
            let config = over_tcp(config, [&stack.controller, &second, &third]);
            stack.envoy.restart_with(&config)?;
            stack.envoy.ready().await?;
            let far = stack.another_envoy("envoy-2", &[]).await?;
            let Stack {
                controller,
                envoy,
                v1,
                v2,
                ..
            } = stack;
            let controllers = [controller, &mut second, &mut third];
            let result = body(&mut Three {
                controllers,
                envoys: [envoy, &far],
                v1,
                v2,
            })
            .await;
            result.inspect_err(|_| {
                eprintln!(
                    "--- second ---\n{}\n--- third ---\n{}",
                    second.process().log(),
                    third.process().log()
                );
            })
        })
        .await
}

/// An Envoy's configuration with addresses and a token in place of the sockets of these controllers.
fn over_tcp(mut config: String, controllers: [&Controller; 3]) -> String {
    for (controller, host) in controllers.iter().zip(HOSTS) {
        let pipe = format!("pipe: {{ path: {} }}", controller.local_socket().display());
        config = config.replace(
            &pipe,
            &format!("socket_address: {{ address: {host}, port_value: {DELIVERY} }}"),
        );
    }
    let [token, ..] = controllers.map(Controller::token);
    let (filter, sink) = (
        r#""cluster":"ombre_controller""#,
        "envoy_grpc: { cluster_name: ombre_controller }",
    );
    config
        .replace(filter, &format!(r#"{filter}, "token": "{token}""#))
        .replace(
            sink,
            &format!("{sink}, initial_metadata: [{{ key: authorization, value: Bearer {token} }}]"),
        )
}
