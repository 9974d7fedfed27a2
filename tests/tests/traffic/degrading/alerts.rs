//! Without `degrade_to`, ombre shows that v2 fails and alerts, and only an operator moves its requests.

use super::*;
use crate::slack::Slack;

#[tokio::test(flavor = "multi_thread")]
async fn failing_version_alerts_and_keeps_its_requests() -> Result<()> {
    let slack = Slack::start().await?;
    let services = [
        ServiceSettings::new("readme"),
        ServiceSettings::new("article").without_slots(),
        ServiceSettings::new("overridden").with(EXPERIMENT),
    ];
    let mut settings = GatewaySettings::new(services.map(ServiceSettings::ignoring_latency));
    settings.arguments = vec![format!("--slack-webhook={}", slack.url)];
    settings
        .run(async |gateway| {
            tokio::try_join!(
                alerts_once_and_recovers(Story::of(gateway, "readme")?, &slack),
                alerts_once_and_recovers(Story::of(gateway, "article")?, &slack),
                override_is_not_stored_or_credited(Story::of(gateway, "overridden")?),
            )?;
            Ok(())
        })
        .await
}

async fn alerts_once_and_recovers(story: Story<'_>, slack: &Slack) -> Result<()> {
    let Story { name, stable, .. } = story;
    let begun = Instant::now();
    let [_own, clients] = story.begin(story.by_accept()).await?;
    story.service.v2.set_faults(outage());
    story.service.stable.set_faults(Faults {
        delay_ms: 200,
        ..Faults::default()
    });
    let alert = story.alerts(&["version_failing"]).await?;
    let command = format!("`ombre override send {name} v2 --to {stable} --reason WHY`");
    ensure!(alert.contains(&command), alert);
    story.gateway.settle().await?;
    api_shows_the_failure(story).await?;
    status_shows_the_failure(story, &command).await?;
    let admin = story.gateway.envoy.admin();
    let doctor = format!("doctor --envoy-admin {admin}");
    story.gateway.ombre(&doctor).await?;

    story.service.v2.set_faults(Faults::default());
    story
        .alerts(&["version_failing", "version_recovered"])
        .await?;
    slack.has(name, &[&command, "v2 has recovered"]).await?;
    story.gateway.settle().await?;
    let health = story.health().await?;
    ensure!(health.needs_person.is_empty(), "{health:#?}");
    let has_moved = clients.since(begun).iter().any(|it| it.is_from(stable));
    ensure!(!has_moved, "requests were moved without `degrade_to`");
    Ok(())
}

async fn api_shows_the_failure(story: Story<'_>) -> Result<()> {
    let has_half = |it: &VersionHealth| it.share.is_some_and(|it| (40.0..60.0).contains(&it));
    let fails_all = |it: &VersionHealth| has_half(it) && it.traffic.errors == Some(100.0);
    let v2 = story.version("v2", fails_all).await?;
    ensure!(v2.health == "failing" && v2.guard.is_none(), "{v2:#?}");

    let stable = story.version(story.stable, has_half).await?;
    ensure!(stable.health == "serving", "{stable:#?}");
    ensure!(stable.traffic.p95_ms >= Some(180.0), "{stable:#?}");
    ensure!(stable.traffic.errors == Some(0.0), "{stable:#?}");

    let of_stable = format!(r#"version="{}""#, story.stable);
    for (metric, labels, expected) in [
        (
            "version_health",
            r#"version="v2",health="failing""#,
            1.0..=1.0,
        ),
        (
            "version_health",
            r#"version="v2",health="serving""#,
            0.0..=0.0,
        ),
        ("version_error_ratio", r#"version="v2""#, 1.0..=1.0),
        ("version_request_share_ratio", r#"version="v2""#, 0.3..=0.7),
        ("version_requests_per_second", r#"version="v2""#, 5.0..=20.0),
        (
            "version_latency_p95_seconds",
            of_stable.as_str(),
            0.18..=10.0,
        ),
    ] {
        in_time(metric, async || {
            let value = story.metric(metric, labels).await?;
            ensure!(expected.contains(&value), "{metric}{{{labels}}} is {value}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}

async fn status_shows_the_failure(story: Story<'_>, command: &str) -> Result<()> {
    let Story { name, stable, .. } = story;
    let status = story.gateway.ombre("status").await?;
    ensure!(
        status.contains("needs attention") && status.contains(command),
        status
    );
    let rows = status
        .lines()
        .map(|line| Vec::from_iter(line.split_whitespace()));
    let rows = Vec::from_iter(rows.filter(|row| row.first() == Some(&name)));
    let has_split = rows.iter().any(
        |row| matches!(row[..], [_, first, _, "v2", _, "of", "requests", ..] if first == stable),
    );
    let has_errors = rows
        .iter()
        .any(|row| matches!(row[..], [_, "v2", "failing", _, _, "100.0%", _]));
    let has_p95 = rows
        .iter()
        .any(|row| matches!(row[..], [_, _, "serving", _, _, "0.0%", p95] if p95.ends_with("ms")));
    ensure!(has_split && has_errors && has_p95, status);
    Ok(())
}

async fn override_is_not_stored_or_credited(story: Story<'_>) -> Result<()> {
    const REQUESTS: &str = "group_requests_total";
    let Story { gateway, name, .. } = story;
    story.allow_caching();
    let _clients = story.clients(story.service.get("/cart"));
    story.group_counts_more(REQUESTS, "b").await?;
    let send = format!("override send {name} v2 --to home --reason broken");
    gateway.ombre(&send).await?;
    is_not_stored(&gateway.is_served_by(&story.by_path(), "home").await?)?;
    // A client without an ID would get a cookie, which makes the response private.
    let request = story.service.get("/api/v1/cart").header("x-user-id", "7");
    let own = gateway.ask(&request).await?;
    ensure!(
        own.header("cdn-cache-control") == Some("max-age=3600"),
        own.seen()
    );

    gateway.settle().await?;
    let of_b = async || {
        story
            .metric(REQUESTS, r#"experiment="button",group="b""#)
            .await
    };
    let before = of_b().await?;
    story.group_counts_more(REQUESTS, "a").await?;
    ensure!(of_b().await? == before, "b is credited with home's answers");
    Ok(())
}
