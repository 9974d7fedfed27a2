//! An API version with builds of its own, as `ombre init --canary shop:v2=...` writes it.

use json_patch::merge;
use ombre_tests::load::{Load, Shot};
use ombre_tests::poll::eventually;
use ombre_tests::release::{IGNORING_LATENCY, LONG, PACE};
use ombre_tests::upstream::{Faults, Upstream};

use super::canary::failing;
use super::*;

const V2_PATH: &str = "/api/v2/cart";

/// v1 and v2, each with two slots. v2 fails over.
struct Api {
    site: Site,
    v1_canary: Upstream,
    v2_home: Upstream,
    v2_canary: Upstream,
}

impl Api {
    async fn start(filter: &str) -> Result<Self> {
        let upstream = |name| Upstream::start(name, ([127, 0, 0, 1], 0).into());
        let (v1_canary, v2_home, v2_canary) = (
            upstream("v1-canary").await?,
            upstream("v2-home").await?,
            upstream("v2-canary").await?,
        );
        let mut site = Site::new(&["shop"]).await?;
        site.route(&json!([route("/", "shop")]))?;
        let flags = format!(
            "--filter {filter} --canary shop={} --api-version shop:v2={} --canary shop:v2={}",
            v1_canary.address(),
            v2_home.address(),
            v2_canary.address()
        );
        site.init("envoy.yaml", &Vec::from_iter(flags.split(' ')))?;
        site.edit("policy.yaml", "# degrade_to: stable", "degrade_to: stable")?;
        let mut policy: Value = serde_saphyr::from_str(&site.read("policy.yaml")?)?;
        for service in policy["services"].as_array_mut().context("no services")? {
            for (key, value) in [("weight", json!(50)), ("watch", json!("1s"))] {
                service["rollout"][key] = value;
            }
            let ignoring_latency = serde_saphyr::from_str(&format!("{{ {IGNORING_LATENCY} }}"))?;
            merge(&mut service["degrade"], &ignoring_latency);
        }
        site.write("policy.yaml", &policy)?;
        site.serve().await?;
        site.run_envoy("ombre-envoy.yaml").await?;
        site.is_served_by(&Ask::get(V2_PATH), &["v2-home"]).await?;
        site.doctor(0, "is configured correctly").await?;
        Ok(Self {
            site,
            v1_canary,
            v2_home,
            v2_canary,
        })
    }

    /// Users of both versions, with a fifth of writes.
    fn load(&self) -> Result<Load> {
        let shots = (0..400).map(|user| {
            let (method, version) = (if user % 5 == 0 { "POST" } else { "GET" }, 1 + user % 2);
            let ask = Ask::new(method, &format!("/api/v{version}/cart"))
                .header("x-user-id", user.to_string());
            Shot::new(&format!("{method} v{version}"), ask, None)
        });
        Load::start(self.site.traffic, 2, PACE, shots.collect())
    }

    /// Waits until 40 users of v2 all get a decision with this text.
    async fn all_get(&self, decision: &str) -> Result<()> {
        eventually(LONG, decision, async || {
            for user in 0..40 {
                let answer = ask(
                    self.site.traffic,
                    &Ask::get(V2_PATH).header("x-user-id", user.to_string()),
                )
                .await?;
                let found = answer.header("x-ombre-decision").unwrap_or_default();
                ensure!(
                    answer.status == 200 && found.contains(decision),
                    answer.seen()
                );
            }
            Ok(())
        })
        .await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn releases_of_v1_and_v2_get_their_own_verdicts() -> Result<()> {
    let api = Api::start("wasm").await?;
    api.v2_canary.set_faults(failing());
    let load = api.load()?;
    api.site
        .prints("release shop --build good", 0, "is the candidate")?;
    api.site
        .prints("release shop-v2 --build dead --wait", 2, "rolled back")?;
    let _operator = api.site.promoter("shop")?;
    api.site
        .prints("wait shop --for promoted --timeout 1m", 0, "")?;
    api.site.settle().await?;
    let report = load.stop().await?;
    ensure!(api.v1_canary.counts().total > 0);
    ensure!(report.failed.keys().all(|it| it == "POST v2"), "{report:?}");
    let status = api.site.controller()?.json("/v1/status").await?;
    ensure!(
        status["health"][0]["versions"][2]["takeovers"] == json!([]),
        "{}",
        status["health"]
    );
    api.all_get("version=v2;reason=path;slot=home").await
}

#[tokio::test(flavor = "multi_thread")]
async fn fix_for_a_failed_over_member_gets_its_users() -> Result<()> {
    let api = Api::start("module").await?;
    let load = api.load()?;
    api.all_get("slot=home").await?;
    api.v2_home.set_faults(failing());
    api.all_get("version=home;reason=path;degraded=v2").await?;
    let _operator = api.site.promoter("shop-v2")?;
    api.site
        .prints("release shop-v2 --build fix --wait", 0, "is promoted")?;
    api.all_get("version=v2;reason=path;slot=canary").await?;
    load.stop().await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn v3_fails_over_to_the_version_that_it_names() -> Result<()> {
    let mut site = Site::new(&["shop", "shop_v2", "shop_v3"]).await?;
    let (v2, v3) = (route("/v2/", "shop_v2"), route("/v3/", "shop_v3"));
    site.route(&json!([v2, v3, route("/", "shop")]))?;
    let flags = "--api-version shop:v2=shop_v2 --api-version shop:v3=shop_v3";
    site.init("envoy.yaml", &Vec::from_iter(flags.split(' ')))?;
    site.edit("policy.yaml", "# degrade_to: stable", "degrade_to: stable")?;
    site.edit("policy.yaml", "# degrade_to: stable", "degrade_to: v2")?;
    site.serve().await?;
    site.run_envoy("ombre-envoy.yaml").await?;
    let shots = (0..300).map(|user| {
        let request = Ask::get(&format!("/v{}/cart", 1 + user % 3));
        Shot::new("cart", request.header("x-user-id", user.to_string()), None)
    });
    let _load = Load::start(site.traffic, 2, PACE, shots.collect())?;
    let request = Ask::get("/v3/cart");
    site.is_served_by(&request, &["shop_v3"]).await?;
    site.upstreams[2].set_faults(failing());
    site.is_served_by(&request, &["shop_v2"]).await?;
    site.prints("status", 0, "v2 serves its requests")?;
    site.upstreams[2].set_faults(Faults::default());
    site.is_served_by(&request, &["shop_v3"]).await.map(drop)
}

#[tokio::test]
async fn existing_version_becomes_a_member_and_is_removed() -> Result<()> {
    let mut site = Site::new(&["shop"]).await?;
    site.route(&json!([route("/", "shop")]))?;
    site.refuses(
        &["--canary", "shop:v2=127.0.0.1:9005"],
        "also pass `--api-version shop:v2=HOST:PORT`",
    )?;
    site.init("envoy.yaml", &["--api-version", "shop:v2=127.0.0.1:9004"])?;
    site.refuses(
        &["--canary", "shop:v2=127.0.0.1:9004"],
        "give v2 its own host or port",
    )?;
    site.init("envoy.yaml", &["--canary", "shop:v2=127.0.0.1:9005"])?;
    ensure!(site.read("policy.yaml")?.contains("member: shop-v2"));
    site.edit(
        "policy.yaml",
        "    bind:",
        "    rewrite_version: true\n    bind:",
    )?;
    site.init("envoy.yaml", &[])?;
    let adopted = site.read("ombre-envoy.yaml")?;
    ensure!(adopted.contains("/shop_v2_canary") && adopted.contains("wasm.ombre_path"));
    ensure!(site.init("envoy.yaml", &[])?["written"] == json!([]));
    site.serve().await?;
    eventually(
        LONG,
        "the controller has written which slot is stable",
        async || site.init("envoy.yaml", &["--remove"]),
    )
    .await?;
    let read = |name| anyhow::Ok(serde_saphyr::from_str::<Value>(&site.read(name)?)?);
    ensure!(read("plain-envoy.yaml")? == read("envoy.yaml")?);

    site.route(&json!([route("/api/v1/admin", "shop"), route("/", "shop")]))?;
    let notes = site.init("envoy.yaml", &[])?["notes"].to_string();
    ensure!(notes.contains("matches `/api/v1/admin`"), notes);
    ensure!(!site.read("ombre-envoy.yaml")?.contains("wasm.ombre_path"));
    Ok(())
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn clients_reach_v1_when_both_slots_are_dead() -> Result<()> {
        for weight in [50, 100] {
            let api = Api::start("module").await?;
            let load = api.load()?;
            api.site
                .prints("release shop-v2 --build next", 0, "is the candidate")?;
            api.site
                .prints(&format!("set-weight shop-v2 {weight} --reason test"), 0, "")?;
            if weight == 100 {
                api.all_get("slot=canary").await?;
            }
            let began = std::time::Instant::now();
            for slot in [&api.v2_home, &api.v2_canary] {
                slot.set_faults(failing());
            }
            api.all_get("degraded=v2").await?;
            println!(
                "at {weight}%, all clients have moved after {:?}",
                began.elapsed()
            );
            for slot in [&api.v2_home, &api.v2_canary] {
                slot.set_faults(Faults::default());
            }
            api.all_get("version=v2").await?;
            load.stop().await?;
        }
        Ok(())
    }
}
