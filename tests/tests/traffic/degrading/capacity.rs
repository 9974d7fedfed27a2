//! Slots that fill up: a failover to a small home, and releases beside ten hosts.

use std::sync::Arc;

use axum::Router;
use ombre_tests::upstream::Upstream;
use tokio::sync::Semaphore;

use super::*;
use crate::releasing::shipping::verdicts::replace;

/// Each worker serves nine requests a second.
const WORK: Duration = Duration::from_millis(110);
/// As in the simulated cases. The first move alone can build a queue of this length.
const PATIENCE: Duration = Duration::from_secs(5);

/// Lets an upstream queue its requests for these workers. Like Gunicorn, it also serves those whose client has left.
async fn limit(upstream: &Upstream, workers: &Arc<Semaphore>) -> Result<()> {
    let workers = Arc::clone(workers);
    let serve = async move || {
        let work = tokio::spawn(async move {
            let _worker = workers.acquire().await;
            tokio::time::sleep(WORK).await;
        });
        work.await.map(|()| "cart").unwrap_or_default()
    };
    replace(upstream, Router::new().fallback(serve)).await
}

fn workers(count: usize) -> Arc<Semaphore> {
    Arc::new(Semaphore::new(count))
}

fn users(story: Story<'_>, rate: u32) -> Clients {
    Clients::with_patience(
        story.gateway.envoy.address(),
        story.service.get("/cart"),
        rate,
        PATIENCE,
    )
}

fn lost(clients: &Clients, since: Instant) -> usize {
    clients.since(since).iter().filter(|it| !it.is_ok).count()
}

fn released_quickly(name: &str) -> ServiceSettings {
    ServiceSettings::new(name)
        .with("rollout: { weight: 25, steps: [25, 100], within: 30s, watch: 15s }")
}

/// Home has 30 requests/s and room for 36, and v2 has 70.
async fn full_home_keeps_serving_its_users(story: Story<'_>) -> Result<()> {
    limit(&story.service.stable, &workers(4)).await?;
    let own = users(story, 30);
    let of_v2 = Clients::start(story.gateway.envoy.address(), story.by_path(), 70);
    next_requests(&own, 150).await?;
    let failed = Instant::now();
    story.service.v2.close();
    let is_limited = |v2: &VersionHealth| {
        v2.message
            .as_ref()
            .is_some_and(|it| it.starts_with("home is full"))
            && v2.moved_share > Some(0.0)
    };
    story.version("v2", is_limited).await?;
    ensure!(
        next_requests(&of_v2, 211).await?.iter().any(|it| it.is_ok),
        "nothing is moved"
    );
    let status = story.gateway.ombre("status").await?;
    ensure!(status.contains("fix v2, or scale home up"), status);
    ensure!(
        lost(&own, failed) <= 300,
        "home's users have lost {}",
        lost(&own, failed)
    );
    Ok(())
}

mod long {
    use ombre_plan::filter_kind::FilterKind;
    use ombre_tests::previous;

    use super::*;

    /// Runs a command that must succeed without the loss of a request.
    async fn loses_nothing(story: Story<'_>, line: &str) -> Result<String> {
        let clients = users(story, 40);
        next_requests(&clients, 40).await?;
        let began = Instant::now();
        let printed = story.gateway.ombre(line).await?;
        next_requests(&clients, 200).await?;
        ensure!(
            lost(&clients, began) == 0,
            "{} are lost: {printed}",
            lost(&clients, began)
        );
        Ok(printed)
    }

    async fn second_process(story: Story<'_>) -> Result<()> {
        let hosts = workers(10);
        limit(&story.service.stable, &hosts).await?;
        limit(&story.service.canary, &hosts).await?;
        loses_nothing(story, "release shared --build r2 -- true")
            .await
            .map(drop)
    }

    /// The canary gets nine more hosts once the deploy command has asked for them in a file.
    async fn scaling(story: Story<'_>) -> Result<()> {
        let (hosts, dir) = (workers(1), tempfile::tempdir()?);
        limit(&story.service.stable, &workers(10)).await?;
        limit(&story.service.canary, &hosts).await?;
        let [up, down] = ["up", "down"].map(|name| dir.path().join(name));
        let line = format!(
            "release scaled --build r2 --stop :>{} -- touch {}",
            down.display(),
            up.display()
        );
        let autoscaler = in_time("the canary scales up", async || {
            up.exists()
                .then(|| hosts.add_permits(9))
                .context("not asked")
        });
        tokio::try_join!(loses_nothing(story, &line), autoscaler)?;
        ensure!(down.exists(), "the canary was not scaled down");
        Ok(())
    }

    async fn named_candidate(story: Story<'_>) -> Result<()> {
        limit(&story.service.stable, &workers(9)).await?;
        limit(&story.service.canary, &workers(1)).await?;
        let printed = loses_nothing(story, "wait named --for stable --timeout 2m").await?;
        ensure!(printed.contains("is held at 10%"), printed);
        Ok(())
    }

    /// As in `docs/releasing/small-canary.md`. Each host has one worker here.
    #[tokio::test(flavor = "multi_thread")]
    async fn ten_hosts_release_in_three_ways() -> Result<()> {
        let named = ServiceSettings::new("named")
            .with("rollout: null")
            .with("rollout: { candidate: canary, weight: 5, steps: [5, 10], within: 30s }");
        GatewaySettings::new([
            released_quickly("shared"),
            released_quickly("scaled"),
            named,
        ])
        .run(async |gateway| {
            let story = |name| Story::of(gateway, name);
            tokio::try_join!(
                second_process(story("shared")?),
                scaling(story("scaled")?),
                named_candidate(story("named")?)
            )
            .map(drop)
        })
        .await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn last_releases_filter_follows_the_share() -> Result<()> {
        let older = tempfile::NamedTempFile::new()?;
        previous::write_filter(older.path())?;
        let services = [ServiceSettings::new("full").with_degrade_to()];
        let settings = GatewaySettings {
            filter: FilterKind::Wasm,
            filter_file: Some(older.path().to_owned()),
            ..GatewaySettings::new(services)
        };
        settings
            .run(async |gateway| {
                full_home_keeps_serving_its_users(Story::of(gateway, "full")?).await
            })
            .await
    }
}
