//! Releases of the slots while v2 is degraded.

use std::cell::Cell;

use super::*;

/// Only home knows this path, so a rescue would turn the canary's 404 into a 200.
const OLD_PATH: &str = "/api/v2/old";

/// Releases a good build on the canary, and then brings it home.
async fn release(story: Story<'_>, moved: &Clients, build: &str) -> Result<()> {
    let gateway = story.gateway;
    let release = format!("release shop --build {build} --timeout 90s");
    let (has_ended, line) = (Cell::new(false), format!("{release} --slot canary --wait"));
    let job = async {
        let printed = gateway.ombre(&line).await;
        has_ended.set(true);
        printed
    };
    // A release that follows another one also counts the last report from before its start.
    story.service.stable.reset_counts();
    next_requests(moved, 40).await?;
    let (printed, watched) = tokio::join!(job, watch(story, &has_ended));
    let printed = watched.and(printed)?;
    ensure!(printed.contains("deploy it to home"), printed);
    are_served_by(moved, "canary").await?;
    let printed = gateway.ombre(&format!("{release} -- true")).await?;
    ensure!(printed.contains("stable on home"), printed);
    are_served_by(moved, "home").await
}

/// Checks moved requests again and again, until the release has ended.
async fn watch(story: Story<'_>, has_ended: &Cell<bool>) -> Result<()> {
    let (mut has_pins, mut has_comparison) = (false, false);
    while !has_ended.get() {
        has_pins |= has_pin(&open_page(story, "/cart").await?);
        let release = story
            .gateway
            .controller
            .json("/v1/services/shop")
            .await
            .ok();
        let page = open_page(story, OLD_PATH).await?;
        let upstream = page.echo()?.version;
        if upstream != "v2" {
            is_not_stored(&page)?;
            let is_rescued = page.decision("version") != Some(upstream.as_str());
            ensure!(!has_pin(&page) && !is_rescued, page.seen());
        }
        if let Some(release) = release.filter(|it| upstream == "home" && is_split(it)) {
            has_comparison |= compares_only_own_requests(story, &release)?;
        }
        tokio::time::sleep(Duration::from_millis(400)).await;
    }
    ensure!(has_pins, "the release has pinned no page");
    ensure!(has_comparison, "the release has compared no request");
    Ok(())
}

fn is_split(release: &Value) -> bool {
    let share = release.get("share").and_then(Value::as_f64);
    share.is_some_and(|share| share > 0.0 && share < 100.0)
}

/// Returns whether the release has counted any request of home.
fn compares_only_own_requests(story: Story<'_>, release: &Value) -> Result<bool> {
    let compared = release.pointer("/judgement/stable/requests");
    let compared = compared.and_then(Value::as_u64).unwrap_or_default();
    let served = story.service.stable.counts().paths;
    let own = served.get("/cart").copied().unwrap_or_default();
    ensure!(compared <= own, "{compared} are compared of {served:?}");
    Ok(compared > 0)
}

async fn open_page(story: Story<'_>, path: &str) -> Result<Answer> {
    let request = story.service.get(path).header("x-user-id", "ann");
    let navigation = request.header("sec-fetch-mode", "navigate");
    story.gateway.ask(&navigation).await
}

fn has_pin(page: &Answer) -> bool {
    page.header("set-cookie").is_some()
}

#[tokio::test(flavor = "multi_thread")]
async fn moved_requests_stay_out_of_releases() -> Result<()> {
    let service = ServiceSettings::new("shop")
        .with_degrade_to()
        .with("rollout: { weight: 50, within: 14s, watch: 3s }")
        .with("degrade: { rescue: { not_found: true }, sustained: { latency: 20s } }")
        .with("degrade: { evidence: { judge: 1s } }");
    GatewaySettings::new([service])
        .run(async |gateway| {
            let story = Story::of(gateway, "shop")?;
            story.service.canary.set_missing(OLD_PATH);
            let [_own, clients] = story.begin(story.by_path()).await?;
            let _more = story.clients(story.service.get("/cart"));
            story.service.v2.set_faults(outage());
            are_served_by(&clients, "home").await?;
            let moved = Instant::now();
            for build in ["a", "b"] {
                release(story, &clients, build).await?;
            }
            let v2 = story.version("v2", |_| true).await?;
            let is_unbroken = matches!(v2.takeovers[..], [period] if period.ended.is_none());
            ensure!(is_unbroken, "{v2:#?}");
            let exchanges = clients.since(moved);
            let lost = Vec::from_iter(exchanges.iter().filter(|it| !it.is_ok && !it.is_from("v2")));
            ensure!(lost.is_empty(), "{lost:?}");
            Ok(())
        })
        .await
}
