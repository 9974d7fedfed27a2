//! Adopting two versions moves no request of a random route table, whatever happens to the filter.

use std::ops::Range;

use ombre_tests::client::Connection;
use ombre_tests::previous;

use super::*;
use crate::installing::adoption::dice::Dice;
use crate::operating::promises::filter_crash::{DEADLY, write_mortal_filter};

const CLUSTERS: [&str; 3] = ["shop", "shop_v2", "images"];
const HOSTS: [&str; 2] = ["v2.example.com", "example.com"];
const PATHS: [&str; 6] = [
    "/",
    "/api/cart",
    "/api/v1/cart",
    "/api/v2/cart?version=v1",
    "/api/v3/cart",
    "/shop.v2.Cart/Get",
];
const HEADERS: [(&str, &str); 5] = [
    ("accept", "*/*"),
    ("accept", "application/vnd.api+v1"),
    ("accept", "application/vnd.api+v2"),
    ("x-api-version", "1"),
    ("x-api-version", "2"),
];

fn draw_table(dice: &mut Dice) -> Value {
    let header = json!({ "name": "x-api-version", "string_match": { "exact": "2" } });
    let matches = [
        json!({ "prefix": "/api/" }),
        json!({ "prefix": "/api/v1/" }),
        json!({ "prefix": "/api/v2/" }),
        json!({ "prefix": "/shop.v2." }),
        json!({ "safe_regex": { "regex": "/api/v[23]/.*" } }),
        json!({ "prefix": "/", "headers": [header] }),
    ];
    let hosts = [(HOSTS[0], "shop_v2"), ("*", "shop")].map(|(domain, last)| {
        let drawn = (0..dice.pick(&[0, 2, 4])).map(|_| {
            json!({ "match": dice.pick(&matches), "route": { "cluster": dice.pick(&CLUSTERS) } })
        });
        let routes = Value::from_iter(drawn.chain([route("/", last)]));
        json!({ "name": last, "domains": [domain], "routes": routes })
    });
    json!({ "virtual_hosts": hosts })
}

/// The cluster that each request reaches, and how many of them the filter has decided.
async fn round(site: &Site) -> Result<(Vec<String>, usize)> {
    let (mut connection, mut decided) = (Connection::open(site.traffic).await?, 0);
    let mut reached = Vec::new();
    for (host, path) in HOSTS.iter().flat_map(|host| PATHS.map(|it| (host, it))) {
        for (name, value) in HEADERS {
            let request = Ask::get(path).host(host).header(name, value);
            let answer = connection.ask(&request).await?;
            decided += usize::from(answer.decision("version").is_some());
            let cluster = answer.echo()?.version;
            reached.push(format!("{host}{path} with {name}: {value} -> {cluster}"));
        }
    }
    Ok((reached, decided))
}

/// Checks that every request reaches the same cluster as before, and returns how many the filter has decided.
async fn routes_as(site: &Site, before: &[String]) -> Result<usize> {
    let (now, decided) = round(site).await?;
    let moved = before.iter().zip(&now).find(|(was, is)| was != is);
    ensure!(moved.is_none(), "{moved:?}");
    Ok(decided)
}

async fn adopt(seed: u64) -> Result<()> {
    let mut site = Site::new(&CLUSTERS).await?;
    let routes = draw_table(&mut Dice::new(seed));
    site.configure(&[listener(site.traffic, json!({ "route_config": routes }))])?;
    site.run_envoy("envoy.yaml").await?;
    let (before, _) = round(&site).await?;

    let canaries = [
        "--canary",
        "shop=127.0.0.1:2",
        "--canary",
        "shop:v2=127.0.0.1:3",
    ];
    site.init("envoy.yaml", &[&ADOPT[..], &canaries].concat())?;
    site.serve().await?;
    restart(&mut site).await?;
    site.doctor(0, "is configured correctly").await?;
    ensure!(routes_as(&site, &before).await.context("adopted")? > 0);

    previous::write_filter(&site.path("ombre.wasm"))?;
    restart(&mut site).await?;
    ensure!(
        routes_as(&site, &before)
            .await
            .context("the last release's filter")?
            > 0
    );

    write_mortal_filter(&site.path("ombre.wasm"))?;
    restart(&mut site).await?;
    for _ in 0..DEADLY {
        let request = Ask::get("/").host(HOSTS[0]);
        ask(site.traffic, &request).await?;
    }
    ensure!(routes_as(&site, &before).await.context("crashed")? == 0);

    site.init("envoy.yaml", &["--remove"])?;
    let read = |name| anyhow::Ok(serde_saphyr::from_str::<Value>(&site.read(name)?)?);
    ensure!(read("plain-envoy.yaml")? == read("envoy.yaml")?);
    site.run_envoy("plain-envoy.yaml").await?;
    routes_as(&site, &before).await.context("removed").map(drop)
}

async fn restart(site: &mut Site) -> Result<()> {
    site.terminate_envoy().await?;
    site.run_envoy("ombre-envoy.yaml").await?;
    site.settle().await
}

async fn adopt_all(seeds: Range<u64>) -> Result<()> {
    for seed in seeds {
        adopt(seed).await.with_context(|| format!("seed {seed}"))?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn adoption_moves_no_request() -> Result<()> {
    adopt_all(0..1).await
}

mod long {
    #[tokio::test(flavor = "multi_thread")]
    async fn adoption_moves_no_request_of_many_tables() -> anyhow::Result<()> {
        super::adopt_all(1..12).await
    }
}
