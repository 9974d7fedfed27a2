//! With `degrade_to`, the stable version takes over from a failing v2, and v2 returns when it is well.

use ombre_plan::filter_kind::FilterKind;
use ombre_tests::feed::Feed;
use ombre_tests::upstream::GRPC;

use super::*;

fn guarded(name: &str) -> ServiceSettings {
    ServiceSettings::new(name)
        .with_degrade_to()
        .ignoring_latency()
}

#[tokio::test(flavor = "multi_thread")]
async fn stable_version_takes_over_until_v2_recovers() -> Result<()> {
    let services = [
        guarded("readme"),
        guarded("article").without_slots(),
        guarded("experiment").with(EXPERIMENT),
        guarded("other-paths"),
        guarded("some-paths"),
        guarded("grpc"),
        guarded("hanging"),
    ];
    GatewaySettings::new(services)
        .run(async |gateway| {
            Story::of(gateway, "readme")?.allow_caching();
            tokio::try_join!(
                lasting_outage_alerts_twice(Story::of(gateway, "readme")?),
                restart_raises_no_alert(Story::of(gateway, "article")?),
                group_is_moved_and_not_charged(Story::of(gateway, "experiment")?),
                move_to_a_404_is_taken_back(Story::of(gateway, "other-paths")?),
                refused_moves_are_counted(Story::of(gateway, "some-paths")?),
                calls_are_moved_and_return(Story::of(gateway, "grpc")?),
                hanging_requests_are_moved(Story::of(gateway, "hanging")?),
            )?;
            Ok(())
        })
        .await
}

#[tokio::test(flavor = "multi_thread")]
async fn takeover_over_xds_outlives_the_controller() -> Result<()> {
    takeover_outlives_the_controller(Feed::Sotw, ombre_tests::module::default_filter()).await
}

mod wasm {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn polled_takeover_outlives_the_controller() -> Result<()> {
        takeover_outlives_the_controller(Feed::File, FilterKind::Wasm).await
    }
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn takeover_over_delta_xds_outlives_the_controller() -> Result<()> {
        takeover_outlives_the_controller(Feed::Delta, ombre_tests::module::default_filter()).await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn v2_returns_over_xds() -> Result<()> {
        let mut settings = GatewaySettings::new([guarded("shop")]);
        settings.feed = Feed::Sotw;
        settings
            .run(async |gateway| lasting_outage_alerts_twice(Story::of(gateway, "shop")?).await)
            .await
    }
}

async fn lasting_outage_alerts_twice(story: Story<'_>) -> Result<()> {
    let begun = Instant::now();
    let [own, clients] = story.begin(story.by_path()).await?;
    story.service.v2.set_faults(outage());
    are_served_by(&clients, "home").await?;
    is_not_stored(&story.gateway.is_served_by(&story.by_path(), "home").await?)?;
    let alert = story.alerts(&["version_degraded"]).await?;
    ensure!(alert.contains("home serves its requests"), alert);
    ensure!(story.metric("version_degraded", r#"version="v2""#).await? == 1.0);
    let has_all = |it: &VersionHealth| it.share > Some(90.0) && it.health == "serving";
    story.version("home", has_all).await?;

    story.service.v2.set_faults(Faults::default());
    story
        .alerts(&["version_degraded", "version_recovered"])
        .await?;
    has_returned(story, &clients).await?;
    ensure!(story.metric("version_degraded", r#"version="v2""#).await? == 0.0);
    let is_undisturbed = |it: &Exchange| it.is_ok && it.is_from("home");
    ensure!(own.since(begun).iter().all(is_undisturbed));
    Ok(())
}

async fn restart_raises_no_alert(story: Story<'_>) -> Result<()> {
    let [_own, clients] = story.begin(story.by_accept()).await?;
    story.service.v2.set_faults(outage());
    story.guard("degraded").await?;
    story.service.v2.set_faults(Faults::default());
    let answer = story.gateway.is_served_by(&story.by_accept(), "v1").await?;
    is_not_stored(&answer)?;
    has_returned(story, &clients).await?;
    story.alerts(&[]).await.map(drop)
}

async fn group_is_moved_and_not_charged(story: Story<'_>) -> Result<()> {
    /// The most requests that a try of v2 can fail.
    const TRIED: f64 = 4.0;
    let clients = story.clients(story.service.get("/cart"));
    story.version("v2", |it| it.health == "serving").await?;
    story.service.v2.set_faults(outage());
    are_served_by(&clients, "home").await?;
    story.gateway.settle().await?;
    let of_b = r#"experiment="button",group="b""#;
    let before = story.metric("group_failed_requests_total", of_b).await?;
    story.group_counts_more("group_requests_total", "a").await?;
    let more = story.metric("group_failed_requests_total", of_b).await? - before;
    ensure!(before > 0.0 && more <= TRIED, "{before}, and {more} more");
    let of_a = r#"experiment="button",group="a""#;
    ensure!(story.metric("group_failed_requests_total", of_a).await? == 0.0);

    let results = format!("experiment results {} button", story.name);
    let results = story.gateway.ombre(&results).await?;
    ensure!(results.contains("v2 was degraded from"), results);
    Ok(())
}

async fn move_to_a_404_is_taken_back(story: Story<'_>) -> Result<()> {
    story.service.stable.set_missing(V2_PATH);
    let [_own, clients] = story.begin(story.by_path()).await?;
    story.service.v2.set_faults(outage());
    let alert = story.alerts(&["takeover_reverted"]).await?;
    ensure!(alert.contains("home failed or refused"), alert);
    story.guard("reverted").await?;
    story.gateway.is_served_by(&story.by_path(), "v2").await?;
    let home = story.version("home", |it| it.health == "serving").await?;
    ensure!(home.traffic.errors == Some(0.0), "{home:#?}");

    story.service.v2.set_faults(Faults::default());
    are_served_by(&clients, "v2").await
}

/// Most clients ask by `Accept`, so the failover is worth keeping.
async fn refused_moves_are_counted(story: Story<'_>) -> Result<()> {
    story.service.stable.set_missing(V2_PATH);
    let _by_accept = [(); 3].map(|()| story.clients(story.by_accept()));
    let _others = story.begin(story.by_path()).await?;
    story.service.v2.set_faults(outage());
    let alert = story.alerts(&["version_degraded"]).await?;
    ensure!(alert.contains("home has refused"), alert);
    story.gateway.settle().await?;
    let status = story.gateway.ombre("status").await?;
    ensure!(status.contains("set `rewrite_version: true`"), status);
    Ok(())
}

/// Every gRPC call is a write, so a try gets no read.
async fn calls_are_moved_and_return(story: Story<'_>) -> Result<()> {
    let call = Ask::new("POST", "/shop.Cart/Add")
        .host(story.name)
        .header("content-type", GRPC)
        .header("accept", "application/vnd.api+v2");
    let [_own, clients] = story.begin(call).await?;
    story.service.v2.set_faults(outage());
    are_served_by(&clients, "home").await?;
    story.service.v2.set_faults(Faults::default());
    has_returned(story, &clients).await
}

async fn hanging_requests_are_moved(story: Story<'_>) -> Result<()> {
    let [_own, clients] = story.begin(story.by_path()).await?;
    story.service.v2.set_faults(Faults {
        hang: 1.0,
        ..Faults::default()
    });
    are_served_by(&clients, "home").await?;
    // The tries that hang meanwhile must not bring it back.
    story.alerts(&["version_degraded"]).await?;
    are_served_by(&clients, "home").await
}

/// Waits until v2 has all its requests back, after one takeover.
async fn has_returned(story: Story<'_>, clients: &Clients) -> Result<()> {
    let v2 = story.guard("serving").await?;
    let has_ended = matches!(v2.takeovers[..], [period] if period.ended.is_some());
    ensure!(has_ended && v2.health == "serving", "{v2:#?}");
    let exchanges = next_requests(clients, 20).await?;
    let is_back = |it: &Exchange| it.is_ok && it.is_from("v2");
    ensure!(exchanges.iter().all(is_back), "{exchanges:?}");
    Ok(())
}

async fn takeover_outlives_the_controller(feed: Feed, filter: FilterKind) -> Result<()> {
    let settings = GatewaySettings {
        feed,
        filter,
        ..GatewaySettings::new([guarded("shop").with("verification: open")])
    };
    settings
        .run(async |gateway| {
            let story = Story::of(gateway, "shop")?;
            story.allow_caching();
            let [_own, clients] = story.begin(story.by_path()).await?;
            story.service.v2.set_faults(outage());
            let takeovers = story.guard("degraded").await?.takeovers;
            is_not_stored(&gateway.is_served_by(&story.by_path(), "home").await?)?;
            let staged = gateway
                .ask(&story.by_path().header("x-stage", "v2"))
                .await?;
            ensure!(staged.echo()?.version == "v2", staged.seen());

            let killed = Instant::now();
            gateway.controller.kill()?;
            next_requests(&clients, 20).await?;
            gateway.controller.restart()?;
            gateway.controller.healthy().await?;
            let story = Story::of(gateway, "shop")?;
            let is_counted = |it: &VersionHealth| it.traffic.moved_per_second > 0.0;
            let v2 = story.version("v2", is_counted).await?;
            ensure!(v2.takeovers == takeovers, "{v2:#?}");
            next_requests(&clients, 20).await?;
            // A try sends v2 one request from each worker.
            let exchanges = clients.since(killed);
            let failed = exchanges.iter().filter(|it| !it.is_ok).count();
            ensure!(failed * 5 < exchanges.len(), "{exchanges:?}");

            operator_keeps_v2_serving(story, &clients).await
        })
        .await
}

async fn operator_keeps_v2_serving(story: Story<'_>, clients: &Clients) -> Result<()> {
    let gateway = story.gateway;
    let keep = "override send shop v2 --to v2 --reason WHY";
    let status = gateway.ombre("status").await?;
    ensure!(status.contains(keep), status);
    gateway.ombre(keep).await?;
    story.guard("kept").await?;
    gateway.is_served_by(&story.by_path(), "v2").await?;
    story.version("v2", |it| it.health == "failing").await?;
    let exchanges = next_requests(clients, 30).await?;
    ensure!(exchanges.iter().all(|it| it.is_from("v2")), "{exchanges:?}");

    gateway.ombre("override end shop v2 --reason done").await?;
    are_served_by(clients, "home").await
}
