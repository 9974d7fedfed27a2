//! Open pages and a shared cache, with what `ombre init --canary` writes.

use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};

use axum::Router;
use axum::response::Html;
use axum::routing::{get, post};
use ombre_tests::binaries;
use ombre_tests::cache::Cache;
use ombre_tests::load::{Load, Shot};
use ombre_tests::release::PACE;
use ombre_tests::upstream::{Faults, Upstream};

use super::canary::{failing, start};
use super::*;
use crate::releasing::shipping::verdicts::replace;

fn navigation(path: &str) -> Ask {
    Ask::get(path).header("sec-fetch-mode", "navigate")
}

fn application(build: &'static str) -> Router {
    let page = |control| {
        get(async move || {
            (
                [("cache-control", control)],
                Html(format!("<title>{build}</title><a href=/export>Export</a>")),
            )
        })
    };
    Router::new()
        .route("/own", page("no-cache"))
        .route("/part", page("no-cache"))
        .route("/public/{name}", page("public, max-age=600"))
        .route(
            "/export",
            get(async || ([("content-disposition", "attachment")], "1,2")),
        )
        .route(&format!("/_nuxt/{build}.js"), get(async move || build))
        .route("/call", post(async move || build))
}

async fn shop(rollout: &str) -> Result<(Site, Upstream)> {
    let mut site = Site::new(&["shop"]).await?;
    let manager = json!({ "route_config": table(&json!([route("/", "shop")])) });
    let canary = start(&mut site, manager, "").await?;
    replace(&site.upstreams[0], application("old")).await?;
    site.edit("policy.yaml", "weight: 50, within: 8s, watch: 1s", rollout)?;
    eventually(LONG, "the edit is active", async || {
        site.ombre(&["plan", &site.path("policy.yaml").to_string_lossy()])
    })
    .await?;
    Ok((site, canary))
}

#[tokio::test(flavor = "multi_thread")]
async fn cache_keeps_its_hits_and_a_page_its_build() -> Result<()> {
    let (site, canary) = shop("weight: 100, within: 5m").await?;
    replace(&canary, application("new")).await?;
    let mut cache = Cache::nginx(site.traffic, &site.path(""))?;
    cache.ready().await?;
    let front = cache.address();
    let first = ask(front, &navigation("/public/early")).await?;
    ensure!(
        first.header("set-cookie").is_none() && first.all("cache-control").count() == 1,
        "{first:?}"
    );

    let mut browser = Command::new(binaries::applications()?)
        .args(["vite", "page"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let mut input = browser.stdin.take().context("no input")?;
    let mut output = BufReader::new(browser.stdout.take().context("no output")?).lines();
    let mut shows = move |action: &str, expected: &str| {
        writeln!(input, "{action}")?;
        let builds = output.next().context("the browser has exited")??;
        ensure!(builds == expected, "{action}: {builds}");
        Ok(())
    };
    shows(&format!("open http://{front}/own"), "old old")?;
    site.prints("release shop --build new", 0, "is the candidate")?;
    let page = eventually(LONG, "the new build serves", async || {
        let page = ask(site.traffic, &navigation("/own")).await?;
        ensure!(page.decision("version") == Some("canary"));
        Ok(page)
    })
    .await?;
    for _ in 0..20 {
        ensure!(
            ask(front, &navigation("/public/early")).await?.body == first.body,
            "no hit"
        );
    }
    for action in ["download", "embed object", "embed iframe"] {
        shows(action, "old old")?;
    }
    // A visitor who has the new pin must not leave a page in the cache that sets none.
    let pin = page.header("set-cookie").context("no pin")?;
    ask(front, &navigation("/public/late").header("cookie", pin)).await?;
    shows(&format!("open http://{front}/public/late"), "new new")?;
    ensure!(ask(front, &Ask::get("/_nuxt/old.js")).await?.body == b"old");
    drop(shows);
    ensure!(browser.wait()?.success());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn build_is_judged_on_a_few_open_pages_when_nobody_navigates() -> Result<()> {
    let (site, canary) = shop("weight: 10, within: 20s, watch: 1s").await?;
    let page = ask(site.traffic, &navigation("/own")).await?;
    let pin = page.header("set-cookie").context("no pin")?;
    let call = |user: u32| {
        Shot::new(
            "tab",
            Ask::new("POST", "/call")
                .header("cookie", pin)
                .header("x-user-id", user.to_string()),
            None,
        )
    };
    let load = Load::start(site.traffic, 2, PACE, (0..200).map(call).collect())?;
    canary.set_faults(failing());
    site.prints(
        "release shop --build bad --wait",
        2,
        "old pages cannot use the new build",
    )?;
    let lost = canary.counts().failed;
    ensure!((1..=30).contains(&lost), "{lost}");
    canary.set_faults(Faults::default());
    replace(&canary, application("new")).await?;
    site.prints("release shop --build good --wait", 0, "is promoted")?;
    load.stop().await.map(drop)
}
