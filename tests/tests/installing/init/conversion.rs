//! `ombre init --convert` in the middle of a release.

use std::fs;

use anyhow::{Result, ensure};
use ombre_tests::binaries;
use ombre_tests::client::{Ask, ask};
use ombre_tests::envoy::{CANARY, Example, STABLE};

use super::site::{Site, served};

/// Every user keeps their version, and their response headers.
async fn converts(example: Example, path: &str) -> Result<()> {
    let mut site = Site::new(&[STABLE, CANARY]).await?;
    let mut text = example.template()?.replace(example.stable(), STABLE);
    let upstreams = [9001, 9002]
        .into_iter()
        .zip(site.upstreams.iter().map(|upstream| upstream.address()));
    for (old, new) in upstreams.chain([(8080, site.traffic), (9901, site.admin)]) {
        text = text.replace(
            &format!("port_value: {old}"),
            &format!("port_value:  {}", new.port()),
        );
    }
    let text = text.replace("ombre-run/delivery.sock", &site.socket().to_string_lossy());
    fs::write(
        site.path("envoy.yaml"),
        text.replace("target/ombre.wasm", &binaries::wasm()?.to_string_lossy()),
    )?;
    let policy = format!(
        "apiVersion: ombre/v1
services:
  - name: shop
    routes: [{{ name: pages, path: '{path}/{{*rest}}' }}]
    versions: [{{ name: v1, cluster: {STABLE} }}, {{ name: v2, cluster: {CANARY} }}]
    default: v1
    unit: [{{ header: x-user-id }}, mint]
    rollout: {{ candidate: v2, weight: 50 }}
"
    );
    fs::write(site.path("policy.yaml"), policy)?;
    site.serve().await?;
    site.run_envoy("envoy.yaml").await?;
    let pages = [Ask::get("/api/a"), Ask::get("/other")];
    site.is_served_by(&pages[0], &[STABLE, CANARY]).await?;
    let seen = async |site: &Site| {
        let visitor = ask(site.traffic, &pages[0]).await?;
        let counts = ["set-cookie", "x-ombre-decision", "cache-control", "vary"]
            .map(|name| visitor.all(name).count());
        anyhow::Ok((
            served(site.traffic, &pages[0]).await?,
            served(site.traffic, &pages[1]).await?,
            counts,
        ))
    };
    let before = seen(&site).await?;

    site.init("envoy.yaml", &["--convert"])?;
    ensure!(site.read("policy.yaml")?.contains("bind:") == path.is_empty());
    ensure!(
        site.read("ombre-envoy.yaml")?
            .contains("cluster_specifier_plugin: shop")
    );
    site.run_envoy("ombre-envoy.yaml").await?;
    let after = seen(&site).await?;
    ensure!(after == before, "{before:?}, now {after:?}");
    site.ombre(&["rollback", "shop", "--reason", "test"])?;
    site.is_served_by(&pages[0], &[STABLE]).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_header_is_converted() -> Result<()> {
    converts(Example::EightPlaces, "").await
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn other_setups_are_converted() -> Result<()> {
        converts(Example::Entry, "").await?;
        converts(Example::Full, "/api").await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn twins_of_some_paths_are_converted() -> Result<()> {
        converts(Example::Entry, "/api").await
    }
}
