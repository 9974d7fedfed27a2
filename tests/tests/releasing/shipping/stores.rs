//! Two slots with their own stores, under writes.

use std::collections::BTreeMap;

use ombre_tests::orders::{self, Orders};

use super::*;

/// Every other write goes to one of so many orders, which both stores change. The others are written once.
const BUSY_ORDERS: u64 = 7;

/// Runs `releases` under writes. Then the store of `serving` must have each acknowledged one, or a later one.
async fn keeps_writes(
    stack: &mut Stack,
    acknowledged: &mut BTreeMap<u64, u64>,
    serving: &str,
    releases: impl AsyncFnOnce(&mut Stack) -> Result<()>,
) -> Result<()> {
    let envoy = stack.envoy.address();
    let upstream = if serving == "v1" {
        &stack.v1
    } else {
        &stack.v2
    };
    let store = upstream.orders().context("no store")?;
    let last = acknowledged.values().copied().max();
    let before = acknowledged.len();
    let writes = async {
        for revision in last.unwrap_or_default() + 100..u64::MAX {
            let id = if revision % 2 == 0 {
                revision % BUSY_ORDERS
            } else {
                revision
            };
            if orders::put(envoy, id, revision).await {
                acknowledged.insert(id, revision);
            }
            tokio::time::sleep(PACE).await;
        }
    };
    tokio::select! {
        () = writes => {}
        released = releases(stack) => released?,
    }
    serves(stack, serving).await?;

    ensure!(acknowledged.len() > before + 5, "{acknowledged:?}");
    let content = store.content();
    for (id, revision) in acknowledged {
        let found = content.rows.get(id);
        ensure!(
            found.is_some_and(|it| it.revision >= *revision),
            "{serving} has {found:?} for revision {revision} of {id}"
        );
    }
    ensure!(content.echoes == 0);
    Ok(())
}

/// `slots` serve after the first and the second good build.
async fn three_releases(keys: &str, slots: [&str; 2]) -> Result<()> {
    quick(keys)
        .run(async |stack| {
            let log = orders::sync_log(stack.v1.address(), stack.v2.address());
            let degrade = format!("degrade: {{ {log}, drain: {{ settle: 500ms }},");
            let policy = quick_policy(keys).replace("degrade: {", &degrade);
            stack.change_policy(&policy).await?;
            stack
                .v1
                .set_orders(Orders::new("v1", "v2", &stack.controller)?);
            stack
                .v2
                .set_orders(Orders::new("v2", "v1", &stack.controller)?);
            let _load = traffic(stack)?;
            let [first, second] = slots;
            let written = &mut BTreeMap::new();
            let set_faults = |stack: &Stack, faults| {
                if first == "v1" { &stack.v2 } else { &stack.v1 }.set_faults(faults)
            };
            keeps_writes(stack, written, first, async |stack| {
                let _operator = promoter(stack)?;
                run(stack, "release shop --build a -- true", 0, "is promoted").await
            })
            .await?;
            keeps_writes(stack, written, first, async |stack| {
                run(stack, "release shop --idle --build b --wait", 0, "v").await?;
                run(stack, "release shop --build b", 0, "is the candidate").await?;

                changes_are_logged(stack).await?;
                stack.controller.restart()?;
                changes_are_logged(stack).await?;
                set_faults(stack, failing());
                run(stack, "release shop --build b --wait", 2, "rolled back").await?;
                changes_are_logged(stack).await
            })
            .await?;
            run(stack, "release shop --idle --build c --wait", 0, "v").await?;
            set_faults(stack, Faults::default());
            keeps_writes(stack, written, second, async |stack| {
                let _operator = promoter(stack)?;
                run(stack, "release shop --build c -- true", 0, "is promoted").await
            })
            .await?;
            eventually(LONG, "the log is applied", async || {
                let backlog = stack.controller.json("/v1/services/shop/sync-log").await?;
                ensure!(backlog.get("waiting") == Some(&0.into()), "{backlog}");

                Ok(())
            })
            .await
        })
        .await
}

/// Waits for twenty more changes.
async fn changes_are_logged(stack: &Stack) -> Result<()> {
    let mut first = None;
    eventually(LONG, "changes are logged", async || {
        let backlog = stack.controller.json("/v1/services/shop/sync-log").await?;
        let top = backlog
            .get("top")
            .and_then(|it| it.as_u64())
            .context("no top")?;
        ensure!(top >= *first.get_or_insert(top) + 20, "{backlog}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn home_store_keeps_every_acknowledged_write() -> Result<()> {
    three_releases("home: v1, watch: 1s", ["v1", "v1"]).await
}

mod long {
    use super::*;

    #[tokio::test]
    async fn alternating_stores_keep_every_acknowledged_write() -> Result<()> {
        three_releases("watch: 1s", ["v2", "v1"]).await
    }
}
