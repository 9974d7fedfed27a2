//! Releases on what `ombre init --canary` writes.

use ombre_plan::filter_kind::FilterKind;
use ombre_tests::load::Load;
use ombre_tests::poll::eventually;
use ombre_tests::process::{Group, Process};
use ombre_tests::release::{IGNORING_LATENCY, LONG, PACE, users};
use ombre_tests::upstream::{Faults, Upstream};

use super::*;

pub(super) fn failing() -> Faults {
    Faults {
        fail: 1.0,
        ..Faults::default()
    }
}

/// Starts a service whose builds get half of the users and a short watch, and returns its canary.
pub(super) async fn start(site: &mut Site, manager: Value, note: &str) -> Result<Upstream> {
    start_with(FilterKind::Wasm, site, manager, note).await
}

/// Starts a service with one route, and gives build `r2` its first share. Returns the site and its canary.
pub(super) async fn releasing(filter: FilterKind) -> Result<(Site, Upstream)> {
    let mut site = Site::new(&["shop"]).await?;
    let manager = json!({ "route_config": table(&json!([route("/", "shop")])) });
    let canary = start_with(filter, &mut site, manager, "").await?;
    site.prints("release shop --build r2", 0, "is the candidate")?;
    site.is_served_by(&Ask::get("/"), &["canary", "shop"])
        .await?;
    Ok((site, canary))
}

pub(super) async fn start_with(
    filter: FilterKind,
    site: &mut Site,
    manager: Value,
    note: &str,
) -> Result<Upstream> {
    let canary = Upstream::start("canary", ([127, 0, 0, 1], 0).into()).await?;
    site.configure(&[listener(site.traffic, manager)])?;
    let written = site.init(
        "envoy.yaml",
        &[
            "--canary",
            &format!("shop={}", canary.address()),
            "--filter",
            filter.name(),
        ],
    )?;
    ensure!(written["notes"].to_string().contains(note), "{written:#}");
    site.edit(
        "policy.yaml",
        "weight: 10, within: 5m",
        "weight: 50, within: 5m, watch: 1s",
    )?;
    site.edit(
        "policy.yaml",
        "degrade: {",
        &format!("degrade: {{ {IGNORING_LATENCY},"),
    )?;
    site.serve().await?;
    site.run_envoy("ombre-envoy.yaml").await?;
    site.is_served_by(&Ask::get("/"), &["shop"]).await?;
    Ok(canary)
}

#[tokio::test(flavor = "multi_thread")]
async fn retries_and_removal_stay_with_a_build_away_from_home() -> Result<()> {
    let mut site = Site::new(&["shop"]).await?;
    let mut retrying = route("/", "shop");
    retrying["route"]["retry_policy"] =
        json!({ "retry_on": "5xx", "refresh_cluster_on_retry": true });
    let manager = json!({ "route_config": table(&json!([retrying])) });
    let canary = start(&mut site, manager, "so that field is removed").await?;
    let load = Load::start(site.traffic, 2, PACE, users())?;
    let _operator = site.promoter("shop")?;
    site.prints("release shop --build good --wait", 0, "deploy it to home")?;
    load.stop().await?;
    canary.set_faults(failing());
    ensure!(
        ask(site.traffic, &Ask::get("/")).await?.status == 500,
        "the retry went home"
    );
    canary.set_faults(Faults::default());

    let removed = site.init("envoy.yaml", &["--remove"])?;
    ensure!(
        removed["notes"]
            .to_string()
            .contains("keep the canary running"),
        "{removed:#}"
    );
    site.stop_controller()?;
    site.run_envoy("plain-envoy.yaml").await?;
    site.is_served_by(&Ask::get("/"), &["canary"])
        .await
        .map(drop)
}

/// The simulations and benchmarks take the policy from there.
#[tokio::test]
async fn readme_shows_the_policy_that_init_writes() -> Result<()> {
    let site = Site::new(&["checkout"]).await?;
    site.route(&json!([route("/", "checkout")]))?;
    site.init("envoy.yaml", &["--canary", "checkout=127.0.0.1:9002"])?;
    let mut blocks = include_str!("../../../../README.md").split("```");
    let shown = blocks.find_map(|block| block.strip_prefix("yaml\n"));
    // The README omits this key, which does not affect a release.
    let written = site.read("policy.yaml")?.replace("    detect: []\n", "");
    assert_eq!(
        serde_saphyr::from_str::<Value>(shown.unwrap_or_default())?,
        serde_saphyr::from_str::<Value>(&written)?
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn probe_reaches_a_slot_over_tls() -> Result<()> {
    let mut site = Site::new(&["shop", "behind"]).await?;
    let identity = ombre_tests::test_ca::TestCa::new()?.sign(&["shop.test"])?;
    let tls = |kind: &str, common: Value| {
        let kind = format!(
            "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.{kind}TlsContext"
        );
        json!({ "name": "tls", "typed_config": { "@type": kind, "common_tls_context": common } })
    };
    // The canary is a second listener, which terminates TLS.
    let port = Port::free()?;
    let to = |at, cluster| {
        listener(
            at,
            json!({ "route_config": table(&json!([route("/", cluster)])) }),
        )
    };
    let mut front = to(port.address(), "behind");
    let certificate = json!({ "certificate_chain": { "inline_string": identity.cert }, "private_key": { "inline_string": identity.key } });
    front["filter_chains"][0]["transport_socket"] =
        tls("Downstream", json!({ "tls_certificates": [certificate] }));
    let mut clusters = site.clusters();
    clusters[0]["transport_socket"] = tls("Upstream", json!({}));
    let resources = json!({ "listeners": [to(site.traffic, "shop"), front], "clusters": clusters });
    site.write(
        "envoy.yaml",
        &json!({ "admin": { "address": address(site.admin) }, "static_resources": resources }),
    )?;
    site.init(
        "envoy.yaml",
        &["--canary", &format!("shop={}", port.address())],
    )?;
    site.serve().await?;
    site.run_envoy("ombre-envoy.yaml").await?;
    site.upstreams[1].set_forbidden(Some("/down"));
    site.prints(
        "release shop --build a --ready /down --ready-timeout 5s -- true",
        1,
        "with a 2xx within 5s",
    )?;
    let line = "release shop --build b --ready /up -- true";
    let job = site.controller()?.cli(&Vec::from_iter(line.split(' ')))?;
    let _job = Process::start("the job", job, &site.path("../job.log"), Group::Shared)?;
    eventually(LONG, "the build is released", async || {
        site.prints("status shop", 0, "build b on canary is the candidate")
    })
    .await
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn authorization_at_home_outlives_a_broken_canary() -> Result<()> {
        let mut site = Site::new(&["shop"]).await?;
        let server = json!({ "uri": "http://shop", "cluster": "shop", "timeout": "10s" });
        let check = filter(
            "ext_authz",
            "ExtAuthz",
            json!({ "http_service": { "server_uri": server } }),
        );
        let manager =
            json!({ "http_filters": [check], "route_config": table(&json!([route("/", "shop")])) });
        let note = "`ext_authz` uses `shop`, a slot of shop, and sees it restart";
        let canary = start(&mut site, manager, note).await?;
        site.doctor(0, note).await?;
        let load = Load::start(site.traffic, 2, PACE, users())?;
        let _operator = site.promoter("shop")?;
        site.prints("release shop --build good -- true", 0, "stable on home")?;
        canary.set_faults(failing());
        site.prints("release shop --build bad -- true", 2, "rolled back")?;
        load.stop().await?;
        site.is_served_by(&Ask::get("/"), &["shop"]).await?;
        site.init("envoy.yaml", &["--remove"])?;
        ensure!(site.read("plain-envoy.yaml")? == site.read("envoy.yaml")?);
        Ok(())
    }
}
