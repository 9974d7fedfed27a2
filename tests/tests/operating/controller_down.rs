//! Envoy works without the controller, and a starting Envoy never answers with an error of its own: it has
//! the policy, or sends everything to the stable default until then.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use ombre_tests::client::{Ask, Connection, ask};
use ombre_tests::load::{Load, Shot};
use ombre_tests::poll::{SOON, eventually};
use ombre_tests::stack::{Setup, Stack};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixListener;
use tokio::time::{Instant, sleep};

/// Each test starts with v1, which is then the fallback. So v2 gets no request without an active policy.
fn policy(default: &str) -> String {
    format!(
        r#"apiVersion: ombre/v1
services:
  - name: shop
    routes: [{{ name: pages, path: "/shop/{{*rest}}" }}]
    versions: [{{ name: v1, cluster: demo_v1 }}, {{ name: v2, cluster: demo_v2 }}]
    default: {default}
"#
    )
}

fn page() -> Ask {
    Ask::get("/shop/a")
}

fn shots() -> Vec<Shot> {
    let asks = |version: &str| page().header("x-api-version", version);
    vec![
        Shot::new("v1", asks("1"), Some("v1")),
        Shot::new("v2", asks("2"), Some("v2")),
    ]
}

/// Waits until the load has sent this many further requests.
async fn more_load(stack: &Stack, count: u64) -> Result<()> {
    let total = || stack.v1.counts().total + stack.v2.counts().total;
    let due = total() + count;
    eventually(SOON, "the load goes on", async || {
        ensure!(total() >= due, "{} of {due}", total());
        Ok(())
    })
    .await
}

#[tokio::test]
async fn envoy_works_without_controller_and_reconnects() -> Result<()> {
    Stack::with(&policy("v1"), async |stack| {
        stack.change_policy(&policy("v2")).await?;
        let load = Load::start(stack.envoy.address(), 4, Duration::from_millis(5), shots())?;
        more_load(stack, 100).await?;
        stack.controller.kill()?;
        more_load(stack, 1000).await?;
        stack.controller.restart()?;
        stack.controller.healthy().await?;
        stack.change_policy(&policy("v1")).await?;
        ensure!(stack.ask(&page()).await?.echo()?.version == "v1");

        // Changed while no controller runs: the next one reads it at its start.
        stack.controller.kill()?;
        stack.save_policy(&policy("v2"))?;
        more_load(stack, 100).await?;
        ensure!(stack.ask(&page()).await?.echo()?.version == "v1");
        stack.controller.restart()?;
        stack.in_force().await?;
        ensure!(stack.ask(&page()).await?.echo()?.version == "v2");

        let report = load.stop().await?;
        println!("{}", report.line());
        report.check()
    })
    .await
}

/// A server in place of the controller, which breaks off every response in its body. `count` counts them.
async fn break_off(listener: UnixListener, count: &AtomicUsize) -> Result<()> {
    loop {
        let (mut client, _) = listener.accept().await?;
        let mut request = [0; 4096];
        // Clients that disconnect without a request are ignored.
        if client.read(&mut request).await.unwrap_or_default() == 0 {
            continue;
        }
        client
            .write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 100000\r\n\r\nOMBR")
            .await?;
        // Envoy has received the head before the connection ends.
        sleep(Duration::from_millis(20)).await;
        drop(client);
        count.fetch_add(1, Ordering::Relaxed);
    }
}

#[tokio::test]
async fn interrupted_response_is_requested_again() -> Result<()> {
    Stack::with(&policy("v1"), async |stack| {
        stack.change_policy(&policy("v2")).await?;
        stack.controller.kill()?;
        let socket = stack.controller.local_socket();
        // The killed controller has left it.
        std::fs::remove_file(&socket)?;
        let listener = UnixListener::bind(&socket)?;
        let count = AtomicUsize::new(0);
        let enough = eventually(SOON, "polls are answered in part", async || {
            let count = count.load(Ordering::Relaxed);
            ensure!(count >= 6, "{count} of 6");
            Ok(())
        });
        tokio::select! {
            broken = break_off(listener, &count) => broken?,
            enough = enough => enough?,
        }
        ensure!(stack.ask(&page()).await?.echo()?.version == "v2");
        stack.controller.restart()?;
        stack.controller.healthy().await?;
        stack.change_policy(&policy("v1")).await?;
        ensure!(stack.ask(&page()).await?.echo()?.version == "v1");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn starting_envoy_never_answers_with_error() -> Result<()> {
    Stack::with(&policy("v1"), async |stack| {
        stack.change_policy(&policy("v2")).await?;
        for round in 0..3 {
            stack.envoy.kill()?;
            stack.envoy.restart()?;
            let defaults = until_v2(stack, Envoys::MayStart).await?;
            println!("round {round}: {defaults} requests went to the stable default first");
            stack.in_force().await?;
        }
        Ok(())
    })
    .await
}

#[tokio::test]
async fn envoy_without_controller_uses_default_cluster() -> Result<()> {
    let closed = Setup::new(&policy("v1")).environment("DISABLE_ROUTES", "/admin");
    closed
        .run(async |stack| {
            stack.change_policy(&policy("v2")).await?;
            stack.controller.kill()?;
            stack.controller.forget_last_known()?;
            stack.envoy.restart()?;
            stack.envoy.ready().await?;
            let admin = stack.ask(&Ask::get("/admin/users")).await?;
            ensure!(
                admin.status == 404,
                "what is switched off is open: {}",
                admin.seen()
            );
            let load = Load::start(
                stack.envoy.address(),
                4,
                Duration::from_millis(5),
                vec![Shot::new("default", page(), Some("v1"))],
            )?;
            more_load(stack, 500).await?;
            let report = load.stop().await?;
            report.check()?;
            stack.controller.restart()?;
            until_v2(stack, Envoys::Runs).await?;
            stack.in_force().await
        })
        .await
}

/// Whether connections may be refused because Envoy is starting.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Envoys {
    MayStart,
    Runs,
}

/// Sends requests over new connections until v2 answers according to the policy, and returns the number of
/// earlier answers of v1. Every accepted request is answered with 200.
async fn until_v2(stack: &Stack, envoy: Envoys) -> Result<u64> {
    let start = Instant::now();
    let mut defaults = 0;
    while start.elapsed() < SOON {
        let opened = Connection::open(stack.envoy.address()).await;
        let mut connection = match opened {
            Ok(connection) => connection,
            Err(error) if envoy == Envoys::Runs => return Err(error),
            Err(_) => {
                // Envoy does not listen yet: leave the processor to it.
                sleep(Duration::from_millis(1)).await;
                continue;
            }
        };
        let answer = connection.ask(&page()).await?;
        ensure!(
            answer.status == 200,
            "{} {:?}",
            answer.status,
            answer.headers
        );
        match answer.echo()?.version.as_str() {
            "v2" => return Ok(defaults),
            _ => defaults += 1,
        }
    }
    // The error message contains the last result.
    let answer = ask(stack.envoy.address(), &page()).await?;
    anyhow::bail!("v2 never answered: {:?}", answer.headers)
}
