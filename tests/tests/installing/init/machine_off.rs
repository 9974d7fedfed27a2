//! Releases beside a machine that is switched off, with what `ombre init --canary` writes.

use ombre_tests::envoy::{Envoy, Listeners};
use ombre_tests::load::Load;
use ombre_tests::release::{PACE, users};
use ombre_tests::upstream::Upstream;

use super::*;

/// Returns the site, its canary, and Envoy's configuration.
async fn start() -> Result<(Site, Upstream, Value)> {
    let mut site = Site::new(&["shop"]).await?;
    let manager = json!({ "route_config": table(&json!([route("/", "shop")])) });
    let canary = canary::start(&mut site, manager, "").await?;
    let config = serde_saphyr::from_str(&site.read("ombre-envoy.yaml")?)?;
    Ok((site, canary, config))
}

/// The lists of the hosts of both slots.
fn hosts(config: &mut Value) -> impl Iterator<Item = &mut Value> {
    let clusters = config["static_resources"]["clusters"]
        .as_array_mut()
        .into_iter()
        .flatten();
    clusters
        .filter(|it| {
            it["name"]
                .as_str()
                .is_some_and(|name| name.starts_with("shop"))
        })
        .map(|it| &mut it["load_assignment"]["endpoints"][0]["lb_endpoints"])
}

fn host(port: &Port) -> Value {
    json!({ "endpoint": { "address": address(port.address()) } })
}

#[tokio::test(flavor = "multi_thread")]
async fn hotfix_passes_an_envoy_that_reaches_no_slot() -> Result<()> {
    let (site, _canary, mut config) = start().await?;
    let (off, listeners, dir) = (Port::free()?, Listeners::free()?, tempfile::tempdir()?);
    let traffic = listeners.traffic.address();
    hosts(&mut config).for_each(|it| *it = json!([host(&off)]));
    config["admin"]["address"] = address(listeners.admin.address());
    config["static_resources"]["listeners"][0]["address"] = address(traffic);
    // The module's poller repeats the ID in its own settings.
    let node = config["node"]["id"].as_str().context("no node.id")?;
    let config = config
        .to_string()
        .replace(&format!(r#"\"{node}\""#), r#"\"edge-9\""#);
    let mut config: Value = serde_json::from_str(&config)?;
    config["node"]["id"] = json!("edge-9");
    let mut envoy = Envoy::with_config(serde_saphyr::to_string(&config)?, listeners, dir.path())?;
    envoy.ready().await?;
    eventually(LONG, "it is connected", async || {
        site.prints("envoys", 0, "edge-9")
    })
    .await?;
    // Only probes reach that Envoy. `incidents::cases::shared_faults` has the verdicts beside its failed requests.
    let _load = Load::start(site.traffic, 12, PACE * 8, users())?;

    let job = "release shop --build r2 --ready /up --ready-timeout 4s";
    site.prints(
        &format!("{job} -- true"),
        1,
        "within 4s at Envoy `edge-9` (last status: 503). If a machine",
    )?;
    let _operator = site.promoter("shop")?;
    site.prints(&format!("{job} --urgent -- true"), 0, "stable on home")
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn only_a_broken_build_is_blamed_beside_a_dead_host() -> Result<()> {
        let (mut site, canary, mut config) = start().await?;
        let off = Port::free()?;
        for hosts in hosts(&mut config) {
            hosts[0]["load_balancing_weight"] = json!(11);
            *hosts = json!([hosts[0], host(&off)]);
        }
        site.write("with-dead-host.yaml", &config)?;
        site.run_envoy("with-dead-host.yaml").await?;
        let _load = Load::start(site.traffic, 4, PACE, users())?;
        let _operator = site.promoter("shop")?;
        site.prints("release shop --build r2 -- true", 0, "stable on home")?;

        let job = "release shop --build r3 --ready /up --ready-timeout 4s";
        site.prints(&format!("{job} -- true"), 1, "at some of its hosts")?;
        site.prints(
            &format!("{job} --force -- true"),
            0,
            "and the hotfix continues",
        )?;
        canary.set_faults(canary::failing());
        site.prints("release shop --build r4 -- true", 2, "rolled back")
    }
}
