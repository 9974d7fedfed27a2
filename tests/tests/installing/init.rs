//! `ombre init` on a user's files, and the real Envoy on what it writes.

/// Runs each of these functions as a test with the wasm filter, and as one with the module.
macro_rules! with_both_filters {
    ($($test:ident),*) => {$(
        mod $test {
            use super::*;

            #[tokio::test(flavor = "multi_thread")]
            async fn wasm() -> Result<()> {
                $test(FilterKind::Wasm).await
            }

            #[tokio::test(flavor = "multi_thread")]
            async fn module() -> Result<()> {
                $test(FilterKind::Module).await
            }
        }
    )*};
}

mod api_version;
mod canary;
mod cap;
mod chain;
mod clients;
mod container;
mod evidence;
mod expiry;
mod harm;
mod lanes;
mod leaks;
mod machine_off;
mod marks;
mod members;
mod messages;
mod pages;
mod position;
mod postgres;
mod regeneration;
mod remote;
mod rescue;
mod site;
mod streams;
mod unnoticed;

use std::fs;
use std::os::unix::fs::PermissionsExt;

use anyhow::{Context, Result, ensure};
use ombre_tests::client::{Ask, ask};
use ombre_tests::poll::eventually;
use ombre_tests::ports::Port;
use ombre_tests::release::LONG;
use serde_json::{Value, json};
use site::{Site, USERS, address, filter, listener, route, served, table};

const NO_ROLLOUT: &str = "# rollout: { candidate: v2, weight: 1 }";

fn rollout(weight: u8) -> String {
    format!("rollout: {{ candidate: v2, weight: {weight} }}")
}

fn mode(site: &Site, name: &str) -> Result<u32> {
    Ok(fs::metadata(site.path(name))?.permissions().mode() & 0o777)
}

#[tokio::test(flavor = "multi_thread")]
async fn every_route_to_the_cluster_follows_the_release() -> Result<()> {
    let mut site = Site::new(&["baggage", "baggage_canary", "images"]).await?;
    let matching = |matched: Value, cluster: &str| json!({ "match": matched, "route": { "cluster": cluster } });
    let present = |name: &str| json!([{ "name": name, "present_match": true }]);
    let always = json!({ "default_value": { "numerator": 100 } });
    let limit = json!({ "stat_prefix": "limit", "filter_enabled": always, "filter_enforced": always,
        "token_bucket": { "max_tokens": 5, "tokens_per_fill": 5, "fill_interval": "3600s" } });
    let mut limited = route("/limited", "baggage");
    limited["typed_per_filter_config"]["local_ratelimit"] =
        filter("local_ratelimit", "LocalRateLimit", limit)["typed_config"].take();
    let mut routes = table(&json!([
        matching(
            json!({ "prefix": "/", "headers": present("x-canary") }),
            "baggage_canary"
        ),
        matching(json!({ "safe_regex": { "regex": ".*[.]png" } }), "images"),
        matching(
            json!({ "safe_regex": { "regex": "/items/[0-9]+" } }),
            "baggage"
        ),
        matching(
            json!({ "prefix": "/app", "headers": present("x-app") }),
            "baggage"
        ),
        matching(
            json!({ "prefix": "/search", "query_parameters": present("q") }),
            "baggage"
        ),
        limited,
        route("/checkout", "baggage"),
    ]));
    let mut action = route("/", "baggage");
    action["@type"] = json!("type.googleapis.com/envoy.config.route.v3.Route");
    let matcher =
        json!({ "on_no_match": { "action": { "name": "route", "typed_config": action } } });
    routes["virtual_hosts"]
        .as_array_mut()
        .context("hosts")?
        .push(json!({ "name": "tree", "domains": ["tree.test"], "matcher": matcher }));
    let filters = [filter(
        "local_ratelimit",
        "LocalRateLimit",
        json!({ "stat_prefix": "limit" }),
    )];
    site.configure(&[listener(
        site.traffic,
        json!({ "http_filters": filters, "route_config": routes }),
    )])?;
    fs::set_permissions(site.path("envoy.yaml"), fs::Permissions::from_mode(0o600))?;

    let written = site.init("envoy.yaml", &[])?;
    let policy = site.read("policy.yaml")?;
    ensure!(mode(&site, "ombre-envoy.yaml")? == 0o600);
    ensure!(
        !policy.contains("routes:") && !policy.contains("send:"),
        "{policy}"
    );
    ensure!(
        written["left_to_envoy"]
            .as_array()
            .is_some_and(|left| left.len() == 1),
        "{written:#}"
    );
    let images = policy
        .split("  - name: ")
        .find(|service| service.starts_with("images"));
    site.edit(
        "policy.yaml",
        &format!("  - name: {}", images.context("no images")?),
        "",
    )?;
    site.edit("policy.yaml", NO_ROLLOUT, &rollout(50))?;
    let mut copy: Value = serde_saphyr::from_str(&site.read("ombre-envoy.yaml")?)?;
    let manager = &mut copy["static_resources"]["listeners"][0]["filter_chains"][0]["filters"][0];
    let checkout = &mut manager["typed_config"]["route_config"]["virtual_hosts"][0]["routes"][6];
    checkout["request_headers_to_remove"] = json!(["authorization"]);
    site.write("ombre-envoy.yaml", &copy)?;
    site.serve().await?;
    site.run_envoy("ombre-envoy.yaml").await?;

    let (both, checkout) = (
        ["baggage", "baggage_canary"],
        Ask::get("/checkouts").header("authorization", "Basic a"),
    );
    let requests = [
        Ask::get("/items/7"),
        Ask::get("/app").header("x-app", "1"),
        Ask::get("/search?q=a"),
        Ask::get("/").host("tree.test"),
        checkout.clone(),
    ];
    for request in &requests {
        site.is_served_by(request, &both).await?;
    }
    for user in 0..USERS {
        let echo = ask(
            site.traffic,
            &checkout.clone().header("x-user-id", user.to_string()),
        )
        .await?
        .echo()?;
        ensure!(echo.header("x-ombre-version").is_some(), "{echo:?}");
        ensure!(
            echo.header("authorization")
                .or(echo.header("x-ombre-route"))
                .is_none(),
            "{echo:?}"
        );
    }
    let image = ask(site.traffic, &Ask::get("/checkout/a.png"))
        .await?
        .echo()?;
    ensure!(
        image.version == "images" && image.header("x-ombre-version").is_none(),
        "{image:?}"
    );
    let limited = served(site.traffic, &Ask::get("/limited")).await?;
    ensure!(
        limited.iter().filter(|served| *served != "429").count() == 5,
        "{limited:?}"
    );

    site.ombre(&["rollback", "baggage", "--reason", "test"])?;
    for request in &requests {
        site.is_served_by(request, &["baggage"]).await?;
    }
    site.is_served_by(&Ask::get("/").header("x-canary", "1"), &["baggage_canary"])
        .await
        .map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn each_listener_gets_a_service_of_its_own() -> Result<()> {
    let names = ["a", "b", "c", "d", "e", "f", "search_blue", "search_green"];
    let mut site = Site::new(&names).await?;
    let ports: Vec<Port> = (0..6).map(|_| Port::free()).collect::<Result<_>>()?;
    let addresses = Vec::from_iter(ports.iter().map(Port::address).chain([site.traffic]));
    let listeners = addresses.iter().zip(names).map(|(address, name)| {
        listener(
            *address,
            json!({ "route_config": table(&json!([route("/", name)])) }),
        )
    });
    site.configure(&Vec::from_iter(listeners))?;
    ensure!(site.init("envoy.yaml", &[])?["left_to_envoy"] == json!([]));
    site.edit(
        "policy.yaml",
        &format!("v2, uncomment this line:\n    {NO_ROLLOUT}"),
        &format!("\n    {}", rollout(100)),
    )?;
    site.serve().await?;
    site.run_envoy("ombre-envoy.yaml").await?;
    site.is_served_by(&Ask::get("/"), &["search_green"]).await?;
    for (port, name) in ports.iter().zip(names).take(6) {
        let answer = ask(port.address(), &Ask::get("/")).await?;
        ensure!(
            answer.echo()?.version == name && answer.decision("route") == Some(name),
            "{}",
            answer.seen()
        );
    }
    Ok(())
}

/// A bootstrap that names `lds.yaml` and `cds.json`, and a listener that names `routes/rds.yaml`.
fn configure_files(site: &Site) -> Result<()> {
    let resources = |kind: &str, mut items: Vec<Value>| {
        items.iter_mut().for_each(|item| {
            item["@type"] = json!(format!("type.googleapis.com/envoy.config.{kind}"))
        });
        json!({ "resources": items })
    };
    let source = |name| json!({ "path_config_source": { "path": site.path(name) } });
    let manager = json!({ "rds": { "route_config_name": "all", "config_source": source("routes/rds.yaml") } });
    fs::create_dir(site.path("routes"))?;
    site.write(
        "routes/rds.yaml",
        &resources(
            "route.v3.RouteConfiguration",
            vec![table(&json!([route("/", "shop_v1")]))],
        ),
    )?;
    site.write(
        "lds.yaml",
        &resources(
            "listener.v3.Listener",
            vec![listener(site.traffic, manager)],
        ),
    )?;
    fs::write(
        site.path("cds.json"),
        resources("cluster.v3.Cluster", site.clusters()).to_string(),
    )?;
    site.write("envoy.yaml", &json!({
        "node": { "id": "edge", "cluster": "edge" },
        "admin": { "address": address(site.admin) },
        "dynamic_resources": { "lds_config": source("lds.yaml"), "cds_config": { "path": site.path("cds.json") } },
    }))
}

#[tokio::test(flavor = "multi_thread")]
async fn files_are_followed_through_releases_and_removal() -> Result<()> {
    let (mut site, page) = (
        Site::new(&["shop_v1", "shop_v2", "rewritten"]).await?,
        Ask::get("/"),
    );
    configure_files(&site)?;
    fs::set_permissions(site.path("lds.yaml"), fs::Permissions::from_mode(0o640))?;
    let written = site.init("envoy.yaml", &[])?;
    ensure!(
        written["notes"]
            .to_string()
            .contains("`--versions STABLE,rewritten`"),
        "{written:#}"
    );
    ensure!(mode(&site, "ombre-lds.yaml")? == 0o640);
    site.edit("policy.yaml", NO_ROLLOUT, &rollout(100))?;
    site.serve().await?;
    site.run_envoy("ombre-envoy.yaml").await?;
    site.is_served_by(&page, &["shop_v2"]).await?;

    // Envoy reloads the routes by itself.
    site.edit(
        "policy.yaml",
        "    default: v1",
        "      - { name: v3, cluster: rewritten }\n    default: v2",
    )?;
    site.edit(
        "policy.yaml",
        &rollout(100),
        "rollout: { candidate: v3, weight: 0 }",
    )?;
    let policy = site.read("policy.yaml")?;
    site.init("envoy.yaml", &[])?;
    ensure!(site.read("policy.yaml")? == policy);
    for file in ["ombre-envoy.yaml", "envoy.yaml"] {
        ensure!(site.init(file, &[])?["written"] == json!([]), "{file}");
    }
    eventually(LONG, "v3 is promoted", async || {
        site.ombre(&["promote", "shop", "--reason", "test"])?;
        ensure!(
            served(site.traffic, &page)
                .await?
                .iter()
                .all(|cluster| cluster == "rewritten")
        );
        Ok(())
    })
    .await?;

    let removed = eventually(LONG, "the decision is in the file", async || {
        let directory = tempfile::tempdir_in(site.path(""))?.keep();
        let removed = site.init(
            "ombre-envoy.yaml",
            &[
                "--remove",
                "--policy",
                "policy.yaml",
                &directory.to_string_lossy(),
            ],
        )?;
        ensure!(
            !removed["notes"].to_string().contains("in progress"),
            "{removed:#}"
        );
        Ok(removed)
    })
    .await?;
    site.stop_controller()?;
    site.run_envoy(removed["envoy"].as_str().context("no file")?)
        .await?;
    let answer = ask(site.traffic, &page).await?;
    ensure!(
        answer.echo()?.version == "rewritten" && answer.header("x-ombre-decision").is_none(),
        "{}",
        answer.seen()
    );
    Ok(())
}

#[tokio::test]
async fn files_come_back_and_mistakes_are_explained() -> Result<()> {
    let site = Site::new(&["shop_v1"]).await?;
    configure_files(&site)?;
    let refuses = |file: &str, options: &[&str], expected: &str| {
        let error = site
            .init(file, options)
            .err()
            .context("accepted")?
            .to_string();
        ensure!(error.contains(expected), "{error}");
        Ok(())
    };
    refuses("lds.yaml", &[], "name the file that Envoy gets with `-c`")?;
    refuses("envoy.yaml", &["--remove"], "does not have ombre")?;
    fs::rename(site.path("cds.json"), site.path("away"))?;
    refuses("envoy.yaml", &[], "cds.json`, which `envoy.yaml` refers to")?;
    fs::File::create(site.path("cds.json"))?.set_len(17 << 20)?;
    refuses("envoy.yaml", &[], "larger than 16 MiB")?;
    fs::rename(site.path("away"), site.path("cds.json"))?;
    site.edit(
        "lds.yaml",
        &site.path("routes/rds.yaml").to_string_lossy(),
        "routes/rds.yaml",
    )?;

    site.init("envoy.yaml", &[])?;
    ensure!(
        site.read("ombre-lds.yaml")?
            .contains("path: routes/ombre-rds.yaml")
    );
    refuses(
        "ombre-envoy.yaml",
        &["--versions", "shop_v1,other"],
        "only applies to a new policy",
    )?;
    let removed = site.init("ombre-envoy.yaml", &["--remove"])?;
    ensure!(
        removed["written"] == json!(["plain-envoy.yaml"]),
        "{removed:#}"
    );
    ensure!(site.read("plain-envoy.yaml")? == site.read("envoy.yaml")?);

    // An edit of the original reaches the copy, which keeps its secret.
    let before = site.read("routes/ombre-rds.yaml")?;
    site.edit("routes/rds.yaml", "prefix: /", "prefix: /shop")?;
    site.init("envoy.yaml", &[])?;
    ensure!(site.read("routes/ombre-rds.yaml")? == before.replace("prefix: /", "prefix: /shop"));

    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_fails_while_a_copy_lacks_an_edit() -> Result<()> {
    let mut site = Site::new(&["shop_v1"]).await?;
    configure_files(&site)?;
    let notes = site.init("envoy.yaml", &[])?["notes"].to_string();
    ensure!(notes.contains("rds.yaml`, and ignores changes"), "{notes}");
    site.serve().await?;
    site.run_envoy("ombre-envoy.yaml").await?;
    site.doctor(0, "configured correctly").await?;
    site.edit("routes/rds.yaml", "prefix: /", "prefix: /shop")?;
    site.doctor(2, "routes/rds.yaml` has changed").await?;
    site.init("envoy.yaml", &[])?;
    site.is_served_by(&Ask::get("/"), &["404"]).await?;
    site.doctor(0, "configured correctly").await
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_fails_while_a_canary_lacks_an_edit_of_its_cluster() -> Result<()> {
    let mut site = Site::new(&["shop_v1"]).await?;
    configure_files(&site)?;
    let canary = ombre_tests::ports::Port::free()?;
    site.init(
        "envoy.yaml",
        &["--canary", &format!("shop_v1={}", canary.address())],
    )?;
    site.serve().await?;
    site.run_envoy("ombre-envoy.yaml").await?;
    site.doctor(0, "configured correctly").await?;
    site.edit(
        "cds.json",
        r#""name":"#,
        r#""max_requests_per_connection":1,"name":"#,
    )?;
    site.doctor(2, "cds.json` has changed").await
}

#[tokio::test]
async fn files_are_found_under_the_path_that_envoy_sees() -> Result<()> {
    let site = Site::new(&["shop_v1"]).await?;
    configure_files(&site)?;
    let own = site.path("").display().to_string();
    for name in ["envoy.yaml", "lds.yaml"] {
        fs::write(
            site.path(name),
            site.read(name)?.replace(&own, "/etc/edge/"),
        )?;
    }
    site.refuses(&[], "--envoy-dir")?;
    site.refuses(
        &["--envoy-dir", "/etc/edge", "out"],
        "omit the output directory",
    )?;
    site.init("envoy.yaml", &["--envoy-dir", "/etc/edge"])?;
    let texts = site.read("ombre-envoy.yaml")? + &site.read("ombre-lds.yaml")?;
    for name in ["ombre-lds.yaml", "routes/ombre-rds.yaml", "ombre.wasm"] {
        ensure!(
            texts.contains(&format!("/etc/edge/{name}")) && !texts.contains(&own),
            "{texts}"
        );
    }
    ensure!(site.init("envoy.yaml", &[])?["written"] == json!([]));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn rollback_holds_after_a_restart_without_controller() -> Result<()> {
    let (mut site, page) = (Site::new(&["shop_v1", "shop_v2"]).await?, Ask::get("/"));
    let weights = json!({ "clusters": [{ "name": "shop_v1", "weight": 70 }, { "name": "shop_v2", "weight": 30 }] });
    let routes =
        table(&json!([{ "match": { "prefix": "/" }, "route": { "weighted_clusters": weights } }]));
    site.configure(&[listener(site.traffic, json!({ "route_config": routes }))])?;
    site.init("envoy.yaml", &[])?;
    site.serve().await?;
    site.run_envoy("ombre-envoy.yaml").await?;
    site.is_served_by(&page, &["shop_v1", "shop_v2"]).await?;
    site.ombre(&["rollback", "shop", "--reason", "test"])?;
    site.is_served_by(&page, &["shop_v1"]).await?;
    site.terminate_envoy().await?;
    site.stop_controller()?;
    for has_file in [true, false] {
        if !has_file {
            fs::remove_file(site.socket().with_file_name("last-known"))?;
        }
        site.run_envoy("ombre-envoy.yaml").await?;
        let after = served(site.traffic, &page).await?;
        ensure!(
            after.iter().all(|cluster| cluster == "shop_v1"),
            "{after:?}"
        );
        let answer = ask(site.traffic, &page).await?;
        ensure!(
            answer.header("x-ombre-decision").is_some() == has_file,
            "{}",
            answer.seen()
        );
    }
    Ok(())
}
