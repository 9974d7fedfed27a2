//! Without a controller, an unpromoted build loses its users, unless home fails.

use std::time::Duration;

use ombre_plan::filter_kind::FilterKind;
use ombre_tests::upstream::Upstream;
use tokio::time::sleep;

use super::*;

const BOTH: [&str; 2] = ["canary", "shop"];

/// No rescue hides which build gets it.
fn write() -> Ask {
    Ask::new("POST", "/orders")
}

async fn share_expires_while_home_answers(filter: FilterKind) -> Result<()> {
    let (mut site, _canary) = canary::releasing(filter).await?;
    let assigned = served(site.traffic, &write()).await?;
    site.stop_controller()?;
    sleep(Duration::from_secs(20)).await;
    ensure!(served(site.traffic, &write()).await? == assigned);
    site.is_served_by(&write(), &["shop"]).await?;

    site.upstreams[0].close();
    site.is_served_by(&write(), &["503", "canary"]).await?;
    site.upstreams[0] = Upstream::start("shop", site.upstreams[0].address()).await?;
    site.serve().await?;
    ensure!(site.is_served_by(&write(), &BOTH).await? == assigned);
    Ok(())
}

with_both_filters!(share_expires_while_home_answers);

#[tokio::test(flavor = "multi_thread")]
async fn share_of_the_last_known_documents_has_expired() -> Result<()> {
    let (mut site, _canary) = canary::releasing(FilterKind::Wasm).await?;
    site.settle().await?;
    site.stop_controller()?;
    site.run_envoy("ombre-envoy.yaml").await?;
    eventually(LONG, "the documents are in use", async || {
        let answer = ask(site.traffic, &write()).await?;
        answer
            .echo()?
            .header("x-ombre-version")
            .context("not yet")?;
        Ok(())
    })
    .await?;
    ensure!(served(site.traffic, &write()).await? == ["shop"; USERS]);
    site.serve().await?;
    site.is_served_by(&write(), &BOTH).await.map(drop)
}

mod long {
    use super::*;

    async fn share_outlives_a_home_that_dies_with_the_controller(filter: FilterKind) -> Result<()> {
        let (mut site, _canary) = canary::releasing(filter).await?;
        site.stop_controller()?;
        site.upstreams[0].close();
        let assigned = site.is_served_by(&write(), &["503", "canary"]).await?;
        for _ in 0..140 {
            sleep(Duration::from_millis(500)).await;
            ensure!(served(site.traffic, &write()).await? == assigned);
        }
        Ok(())
    }

    with_both_filters!(share_outlives_a_home_that_dies_with_the_controller);
}
