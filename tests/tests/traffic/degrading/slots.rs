//! Releases of the slots while v2 is degraded.

use std::cell::Cell;

use axum::http::StatusCode;
use axum::routing::get;
use axum::{Json, Router};
use ombre_tests::promoter::Promoter;

use super::*;
use crate::releasing::shipping::verdicts::replace;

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
    let (printed, watched) = tokio::join!(job, watch(story, moved, &has_ended));
    let printed = watched.and(printed)?;
    ensure!(printed.contains("deploy it to home"), printed);
    are_served_by(moved, "canary").await?;
    let _operator = Promoter::start(&gateway.controller, story.name)?;
    let printed = gateway.ombre(&format!("{release} -- true")).await?;
    ensure!(printed.contains("stable on home"), printed);
    are_served_by(moved, "home").await
}

/// Checks moved requests again and again, until the release has ended. Promotes it once the moved users are split.
async fn watch(story: Story<'_>, moved: &Clients, has_ended: &Cell<bool>) -> Result<()> {
    let (began, mut has_pins, mut operator) = (Instant::now(), false, None);
    while !has_ended.get() {
        has_pins |= has_pin(&open_page(story, "/cart").await?);
        let page = open_page(story, V2_PATH).await?;
        if page.echo()?.version != "v2" {
            is_not_stored(&page)?;
            ensure!(!has_pin(&page), page.seen());
        }
        if operator.is_none() && has_pins && is_split(&moved.since(began)) {
            operator = Some(Promoter::start(&story.gateway.controller, story.name)?);
        }
        tokio::time::sleep(Duration::from_millis(400)).await;
    }
    ensure!(has_pins, "the release has pinned no page");
    ensure!(operator.is_some(), "the moved users were not split");
    Ok(())
}

fn is_split(exchanges: &[Exchange]) -> bool {
    let returns = exchanges.windows(2).filter(
        |it| matches!(it, [first, next] if first.is_from("canary") && next.is_from("home")),
    );
    returns.count() >= 5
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
async fn moved_requests_follow_the_rollout() -> Result<()> {
    let service = ServiceSettings::new("shop")
        .with_degrade_to()
        .with("rollout: { weight: 50, watch: 3s }")
        .with("degrade: { rescue: { not_found: true } }")
        .ignoring_latency()
        .with("degrade: { evidence: { judge: 1s } }");
    GatewaySettings::new([service])
        .run(async |gateway| {
            let story = Story::of(gateway, "shop")?;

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

            let broken = Router::new().route(V2_PATH, get(StatusCode::INTERNAL_SERVER_ERROR));
            replace(
                &story.service.canary,
                broken.fallback(Json(vec!["item"; 80])),
            )
            .await?;
            let refusal = story
                .refusal("release shop --build c --force -- true")
                .await?;
            ensure!(
                refusal.contains("rolled back") && refusal.contains("/cart -> error, rescued"),
                refusal
            );
            are_served_by(&clients, "home").await
        })
        .await
}
