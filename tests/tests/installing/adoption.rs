//! Adopting ombre moves no request: real Envoys before and after `ombre init`, with random filter chains and route tables.

mod clients;
pub(crate) mod dice;
pub(crate) mod filters;
mod tables;
mod world;

use std::ops::Range;

use anyhow::{Context, Result, ensure};
use ombre_tests::upstream::Upstream;
use serde_json::{Value, json};
use tables::{CLUSTERS, address};
use tokio::net::TcpListener;
use world::World;

/// The numbers of requests that have followed a decision.
#[derive(Debug, Default)]
struct Moved {
    by_rollback: usize,
    by_release: usize,
}

async fn adopt(seed: u64, clusters: &[Value], moved: &mut Moved) -> Result<()> {
    let mut world = World::start(seed, clusters).await?;
    world.adopt().await?;
    let alone = world.routes_as_before(None).await;
    alone.context("without a controller")?;
    world.removal_restores().context("--remove")?;

    let controller = world.serve().await?;
    let served = world.routes_as_before(Some(&controller)).await;
    served.context("with a controller")?;
    world.passes_doctor(&controller)?;
    let rolled_back = world.roll_back(&controller).await;
    moved.by_rollback += rolled_back.context("after a rollback")?;
    drop(controller);
    moved.by_release += world.release().await.context("at 100%")?;
    Ok(())
}

async fn adopt_all(seeds: Range<u64>) -> Result<()> {
    let cluster = |name: &str, port| {
        let endpoint = json!({ "endpoint": { "address": address(port) } });
        json!({ "name": name, "load_assignment": { "cluster_name": name, "endpoints": [{ "lb_endpoints": [endpoint] }] } })
    };
    let upstream = Upstream::start("any", ([127, 0, 0, 1], 0).into()).await?;
    let names = CLUSTERS.iter().chain(&world::SPARE_CLUSTERS);
    let mut clusters = Vec::from_iter(names.map(|name| cluster(name, upstream.address().port())));
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    clusters.push(cluster(
        filters::AUTHORIZATION,
        listener.local_addr()?.port(),
    ));
    tokio::spawn(axum::serve(listener, filters::authorization_server()).into_future());

    let mut moved = Moved::default();
    for seed in seeds {
        let adopted = adopt(seed, &clusters, &mut moved).await;
        adopted.with_context(|| format!("seed {seed}"))?;
    }
    ensure!(
        moved.by_rollback > 0 && moved.by_release > 0,
        "too few routes were adopted: {moved:?}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn init_moves_no_request() -> Result<()> {
    adopt_all(0..1).await
}

mod long {
    use super::*;
    use anyhow::{Context, Result};

    /// `OMBRE_SEEDS=40..80` tries other configurations.
    #[tokio::test(flavor = "multi_thread")]
    async fn init_moves_no_request_of_many_tables() -> Result<()> {
        let seeds = std::env::var("OMBRE_SEEDS").unwrap_or_else(|_| "1..40".to_owned());
        let (first, end) = seeds.split_once("..").context("write it like `1..40`")?;
        adopt_all(first.parse()?..end.parse()?).await
    }
}
