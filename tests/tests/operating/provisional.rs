//! An Envoy that starts while its controller cannot reach the database: reads go where they went last, and a service with a
//! sync log takes no writes, because a fail-back may have moved them.

use anyhow::{Result, ensure};
use ombre_tests::client::Ask;
use ombre_tests::feed::Feed;
use ombre_tests::http::local_client;
use ombre_tests::poll::eventually;
use ombre_tests::release::{LONG, synced_policy};
use ombre_tests::several::database;
use ombre_tests::stack::{Setup, Stack};
use ombre_tests::with_every_feed;
use ombre_tests::writes::Writer;

/// Restarts Envoy, whose default cluster is that of v1.
async fn restarted_envoy_only_reads(stack: &mut Stack) -> Result<()> {
    stack.envoy.restart()?;
    stack.envoy.ready().await?;
    let read = Ask::get("/shop/a").header("x-user-id", "ann");
    stack
        .on_every_worker(&read, |answer| {
            ensure!(answer.echo()?.version == "v2", "not v2");
            Ok(())
        })
        .await?;
    let write = stack
        .ask(&Ask::new("POST", "/shop/a").header("x-user-id", "ann"))
        .await?;
    ensure!(write.status == 503, "{}", write.seen());
    Ok(())
}

async fn new_envoy_writes_only_with_the_database(feed: Feed) -> Result<()> {
    let mut database = database()?;
    let policy = synced_policy(([127, 0, 0, 1], 9).into(), "timeout: 10s");
    let setup = Setup::new(&policy)
        .feed(feed)
        .arguments(&["--store", &database.url()]);
    setup
        .run(async |stack| {
            database.crash()?;
            let http = local_client(&stack.controller.local_socket())?;
            eventually(LONG, "the controller is in doubt", async || {
                let health = http.get("http://controller/healthz").send().await?;
                ensure!(health.status() == 503, "it is healthy");
                Ok(())
            })
            .await?;
            Writer::start(&stack.envoy).reaches("v2").await?;
            restarted_envoy_only_reads(stack).await?;
            // The sealed copies have no listeners.
            if feed == Feed::File {
                stack.controller.restart()?;
                stack.controller.healthy().await?;
                restarted_envoy_only_reads(stack).await?;
            }
            database.restart()?;
            Writer::start(&stack.envoy).reaches("v2").await
        })
        .await
}

with_every_feed!(new_envoy_writes_only_with_the_database);
