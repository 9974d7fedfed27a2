//! A second version by `ombre init --api-version`.

use std::process::Command;

use ombre_tests::binaries;
use ombre_tests::cache::Cache;
use ombre_tests::upstream::Upstream;

use super::*;

const V2: &str = "shop:v2=127.0.0.1:9005";
const CANARY: &str = "shop=127.0.0.1:9002";

async fn upstream(name: &str) -> Result<Upstream> {
    Upstream::start(name, ([127, 0, 0, 1], 0).into()).await
}

async fn shop() -> Result<Site> {
    let site = Site::new(&["shop", "search", "unrouted"]).await?;
    site.route(&json!([route("/search", "search"), route("/", "shop")]))?;
    Ok(site)
}

/// Uncomments `degrade_to`, checks that the policy has no warning or note, and returns its services.
fn turn_on_degrade_to(site: &Site) -> Result<Value> {
    site.edit("policy.yaml", "# degrade_to: stable", "degrade_to: stable")?;
    let mut validate = Command::new(binaries::ombre()?);
    validate.args(["validate", "--strict"]);
    let output = validate.arg(site.path("policy.yaml")).output()?;
    ensure!(
        output.status.success() && output.stderr.is_empty(),
        "{output:?}"
    );
    let mut policy: Value = serde_saphyr::from_str(&site.read("policy.yaml")?)?;
    Ok(policy["services"].take())
}

async fn check_routing(site: &Site, v2: &str) -> Result<()> {
    let accepting =
        |number| Ask::get("/cart").header("accept", format!("application/vnd.api+{number}"));
    for (ask, expected) in [
        (accepting("v2"), v2),
        (Ask::get("/api/v2/cart"), v2),
        (accepting("v1"), "shop"),
        (Ask::get("/api/v1/cart"), "shop"),
        (Ask::get("/api/orders/7"), "shop"),
        (Ask::get("/api/2/envelope"), "shop"),
        (Ask::get("/cart"), "shop"),
    ] {
        site.is_served_by(&ask, &[expected]).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn accept_and_path_reach_a_version_beside_the_slots() -> Result<()> {
    let (mut site, v2) = (shop().await?, upstream("v2").await?);
    let canary = upstream("canary").await?;
    site.init(
        "envoy.yaml",
        &["--canary", &format!("shop={}", canary.address())],
    )?;
    site.init(
        "envoy.yaml",
        &["--api-version", &format!("shop:v2={}", v2.address())],
    )?;
    site.serve().await?;
    site.run_envoy("ombre-envoy.yaml").await?;
    check_routing(&site, "v2").await?;
    site.doctor(0, "is configured correctly").await?;

    let services = turn_on_degrade_to(&site)?;
    ensure!(
        services[0]["versions"][2]["degrade_to"] == "stable",
        "{services}"
    );
    ensure!(site.init("envoy.yaml", &[])?["written"] == json!([]));
    site.init("envoy.yaml", &["--remove"])?;
    ensure!(site.read("plain-envoy.yaml")? == site.read("envoy.yaml")?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn version_without_a_canary_moves_to_another_address() -> Result<()> {
    let (mut site, moved) = (shop().await?, upstream("moved").await?);
    site.init("envoy.yaml", &["--api-version", V2])?;
    let services = turn_on_degrade_to(&site)?;
    ensure!(
        services[0]["degrade"] == json!({}) && services[1].is_null(),
        "{services}"
    );

    let policy = site.read("policy.yaml")?;
    site.init(
        "envoy.yaml",
        &["--api-version", &format!("shop:v2={}", moved.address())],
    )?;
    ensure!(site.read("policy.yaml")? == policy);
    site.serve().await?;
    site.run_envoy("ombre-envoy.yaml").await?;
    check_routing(&site, "moved").await
}

#[tokio::test(flavor = "multi_thread")]
async fn shared_cache_keeps_the_versions_apart() -> Result<()> {
    let (mut site, v2) = (shop().await?, upstream("v2").await?);
    let version = format!("shop:v2={}", v2.address());
    site.init("envoy.yaml", &["--api-version", &version])?;
    site.serve().await?;
    site.run_envoy("ombre-envoy.yaml").await?;
    check_routing(&site, "v2").await?;
    for upstream in [&site.upstreams[0], &v2] {
        upstream.set_caching("max-age=60");
        upstream.reset_counts();
    }
    let mut cache = Cache::nginx(site.traffic, &site.path(".."))?;
    cache.ready().await?;
    let plain = Ask::get("/cart");
    let accepting = plain.clone().header("accept", "application/vnd.api+v2");
    for _ in 0..5 {
        for (request, expected) in [(&plain, "shop"), (&accepting, "v2")] {
            let answer = ask(cache.address(), request).await?;
            ensure!(answer.echo()?.version == expected, answer.seen());
        }
    }
    ensure!(v2.counts().total < 5, "nginx has cached nothing");
    Ok(())
}

#[tokio::test]
async fn flags_combine_in_any_order() -> Result<()> {
    let version = ["--api-version", V2];
    let canary = ["--canary", CANARY];
    let runs: [&[&[&str]]; 4] = [
        &[&[version, canary].concat()],
        &[&version, &canary],
        &[&[], &version],
        &[&["--service", "search"], &version],
    ];
    for options in runs {
        let site = shop().await?;
        for options in options {
            site.init("envoy.yaml", options)?;
        }
        ensure!(
            site.init("envoy.yaml", &version)?["written"] == json!([]),
            "{options:?}"
        );
        ensure!(site.read("ombre-init.yaml")?.contains(V2));
        turn_on_degrade_to(&site).with_context(|| format!("{options:?}"))?;
    }
    Ok(())
}

#[tokio::test]
async fn version_that_cannot_be_added_changes_no_file() -> Result<()> {
    let site = shop().await?;
    // Without a policy, and then with one.
    for _ in 0..2 {
        for (value, expected) in [
            ("shop=127.0.0.1:9005", "write CLUSTER:VERSION=HOST:PORT"),
            ("shop:v1=127.0.0.1:9005", "`v1` of shop has this name"),
            (
                "unrouted:v2=127.0.0.1:9005",
                "no route that ombre can adopt",
            ),
        ] {
            site.refuses(&["--api-version", value], expected)?;
        }
        site.init("envoy.yaml", &[])?;
    }
    Ok(())
}
