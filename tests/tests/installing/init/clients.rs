//! A good release costs no client a request, its session or its sign-in.

use std::collections::BTreeSet;

use ombre_plan::filter_kind::FilterKind;

use super::*;

/// The builds that answer twenty equal requests.
async fn builds(site: &Site, request: &Ask) -> Result<BTreeSet<String>> {
    let mut builds = BTreeSet::new();
    for _ in 0..20 {
        builds.insert(ask(site.traffic, request).await?.echo()?.version);
    }
    Ok(builds)
}

async fn program_with_a_token_keeps_its_build(filter: FilterKind) -> Result<()> {
    let (mut site, _canary) = canary::releasing(filter).await?;
    site.stop_controller()?;
    let with_token = |number| Ask::get("/").header("authorization", format!("Bearer t{number}"));
    let mut all = BTreeSet::new();
    for number in 0..USERS {
        let own = builds(&site, &with_token(number)).await?;
        ensure!(own.len() == 1, "program {number} has had {own:?}");
        all.extend(own);
    }
    ensure!(all.len() == 2, "only {all:?} has programs");
    // Browsers behind one password are many users, and each gets a cookie.
    let browser = with_token(0).header("user-agent", "Mozilla/5.0");
    ensure!(builds(&site, &browser).await?.len() == 2);
    Ok(())
}

with_both_filters!(program_with_a_token_keeps_its_build);

#[tokio::test(flavor = "multi_thread")]
async fn sign_in_callback_is_not_repeated() -> Result<()> {
    let (mut site, canary) = canary::releasing(FilterKind::Wasm).await?;
    site.stop_controller()?;
    canary.set_faults(canary::failing());
    for (path, is_rescued) in [
        ("/callback?code=a&state=b", false),
        ("/login?ticket=ST-1", false),
        ("/products?code=a", true),
    ] {
        site.upstreams[0].reset_counts();
        served(site.traffic, &Ask::get(path)).await?;
        let at_home = site.upstreams[0].counts().total;
        ensure!((at_home == USERS as u64) == is_rescued, "{path}: {at_home}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn restart_of_envoy_sends_nothing_to_a_dead_host() -> Result<()> {
    let mut site = Site::new(&["shop"]).await?;
    let (dead, mut clusters) = (Port::free()?, site.clusters());
    let hosts = &mut clusters[0]["load_assignment"]["endpoints"][0]["lb_endpoints"];
    *hosts = json!([hosts[0], { "endpoint": { "address": address(dead.address()) } }]);
    clusters[0]["health_checks"] = json!([{
        "timeout": "1s", "interval": "5s", "unhealthy_threshold": 1, "healthy_threshold": 1,
        "http_health_check": { "path": "/up" },
    }]);
    let manager = json!({ "route_config": table(&json!([route("/", "shop")])) });
    let resources = json!({ "listeners": [listener(site.traffic, manager)], "clusters": clusters });
    let admin = json!({ "address": address(site.admin) });
    site.write(
        "envoy.yaml",
        &json!({ "admin": admin, "static_resources": resources }),
    )?;
    site.init("envoy.yaml", &["--canary", "shop=127.0.0.1:9002"])?;
    site.serve().await?;
    for _ in 0..2 {
        site.run_envoy("ombre-envoy.yaml").await?;
        let served = served(site.traffic, &Ask::new("POST", "/")).await?;
        ensure!(served == ["shop"; USERS], "{served:?}");
    }
    Ok(())
}
