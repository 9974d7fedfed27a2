//! JSON that the filter has to decode, or cannot read at all.

use std::collections::BTreeSet;

use ombre_plan::json::JsonRules;
use ombre_tests::binaries;
use ombre_tests::client::ask;
use ombre_tests::compression::gzip;
use ombre_tests::poll::eventually;
use ombre_tests::previous;
use ombre_tests::release::LONG;

use super::*;

const FAILURE: &str = r#"{"code":500,"message":"no ledger"}"#;
const SUCCESS: &str = r#"{"code":0,"message":"all good","total":5}"#;
const GZIP_JSON: [(&str, &str); 2] = [
    ("content-type", "application/json"),
    ("content-encoding", "gzip"),
];

/// A server that compresses whatever the request says.
fn compressing(body: &str) -> Result<Router> {
    Ok(Router::new().fallback((GZIP_JSON, gzip(body.as_bytes())?)))
}

fn call() -> Ask {
    Ask::get("/balance").header("accept-encoding", "gzip")
}

#[tokio::test(flavor = "multi_thread")]
async fn envelope_with_a_failure_is_rolled_back() -> Result<()> {
    let shop = Shop::start(compressing(SUCCESS)?, compressing(FAILURE)?).await?;
    let _load = shop.users(&call())?;
    shop.releases(2, "GET /balance: `code` reports a failure for")
}

/// A build that loses three keys of one object, which a verdict shows only as hashes.
async fn shop_with_lost_keys() -> Result<Shop> {
    let json = |body| Router::new().fallback(([("content-type", "application/json")], body));
    let stable = json(r#"{"id":7,"total":5,"tax":1,"tip":2}"#);
    Shop::start(stable, json(r#"{"id":7,"note":"no amounts"}"#)).await
}

/// Releases that build, and returns the declarations that its job suggests.
fn refused_keys(shop: &Shop) -> Result<BTreeSet<String>> {
    let mut job = shop
        .site
        .controller()?
        .cli(&["release", "shop", "--build", "r2", "--wait"])?;
    let output = job.output()?;
    let printed = String::from_utf8([output.stdout, output.stderr].concat())?;
    let fields = printed.split('\'').filter(|it| it.starts_with("field 0x"));
    let fields = BTreeSet::from_iter(fields.map(str::to_owned));
    ensure!(
        output.status.code() == Some(2) && fields.len() == 3,
        printed
    );
    Ok(fields)
}

/// The declarations that 0.6.0 prints for that build.
fn unkeyed() -> BTreeSet<String> {
    let keys = ["total", "tax", "tip"].map(|it| JsonRules::default().key(it.as_bytes()));
    keys.map(|it| format!("field {it:#010x}")).into()
}

/// Releases it again, and waits until many more users have got it than a difference needs.
async fn shows_no_difference(shop: &Shop, declared: &BTreeSet<String>) -> Result<()> {
    let controller = shop.site.controller()?;
    let mut job = controller.cli(&["release", "shop", "--build", "r3"])?;
    let declared = declared.iter().flat_map(|it| ["--expect", it]);
    ensure!(job.args(declared).output()?.status.success());
    let row = async || {
        let table = controller.json("/v1/services/shop/endpoints").await?;
        table.pointer("/rows/0").cloned().context("no row")
    };
    eventually(LONG, "the build has users", async || {
        let row = row().await?;
        ensure!(
            row.pointer("/users/candidate").and_then(Value::as_u64) >= Some(40),
            row
        );
        Ok(())
    })
    .await?;
    shop.site.settle().await?;
    let row = row().await?;
    ensure!(row.get("difference") == Some(&Value::Null), row);
    let _operator = shop.site.promoter("shop")?;
    shop.site.prints(
        "release shop --build r3 --wait",
        0,
        "responses was compared",
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn each_store_has_its_own_hashes_and_accepts_unkeyed_ones() -> Result<()> {
    let mut all = unkeyed();
    for is_declared_as_printed in [false, true] {
        let shop = shop_with_lost_keys().await?;
        let _load = shop.users(&call())?;
        let printed = refused_keys(&shop)?;
        ensure!(printed.is_disjoint(&all), "{printed:?} are in {all:?}");
        let declared = if is_declared_as_printed {
            &printed
        } else {
            &unkeyed()
        };
        shows_no_difference(&shop, declared).await?;
        all.extend(printed);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn filter_of_the_last_release_finds_lost_keys() -> Result<()> {
    let mut shop = shop_with_lost_keys().await?;
    previous::write_filter(&shop.site.path("ombre.wasm"))?;
    shop.site.run_envoy("ombre-envoy.yaml").await?;
    shop.site.settle().await?;
    let _load = shop.users(&call())?;
    ensure!(refused_keys(&shop)?.is_disjoint(&unkeyed()));
    Ok(())
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn controller_of_the_last_release_reads_inflated_bodies() -> Result<()> {
        for (body, verdict) in [
            (
                r#"{"code":0,"message":"all good","sum":5}"#,
                "`total` is missing",
            ),
            (
                r#"{"error":"the ledger has not answered"}"#,
                "the body reports a failure",
            ),
            (
                r#"{"code":0,"message":"all good","total":NaN}"#,
                "the body is",
            ),
        ] {
            let mut shop = Shop::start(compressing(SUCCESS)?, compressing(body)?).await?;
            shop.site.stop_controller()?;
            // The manual's step for a downgrade.
            for name in ["last-known", ".gitignore"] {
                std::fs::remove_file(shop.site.socket().with_file_name(name))?;
            }
            shop.site
                .serve_program(binaries::previous_release()?)
                .await?;
            let _load = shop.users(&call())?;
            shop.releases(2, verdict)?;
        }
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn malformed_json_passes_unchanged_and_is_counted() -> Result<()> {
        let bodies = [
            ("/invalid", r#"{"total": NaN}"#.to_owned()),
            ("/truncated", r#"{"items": [1, 2"#.to_owned()),
            ("/nested", "[".repeat(5000) + &"]".repeat(5000)),
            ("/endless", "[".to_owned() + &"1,".repeat(3 << 20)),
        ];
        let kind = [("content-type", "application/json")];
        let build = bodies.iter().fold(Router::new(), |router, (path, body)| {
            router.route(path, axum::routing::get((kind, body.clone())))
        });
        let shop = Shop::start(build.clone(), build).await?;
        // The load starts first, so that all steps have the same mix of endpoints.
        let _load = shop.users(&Ask::get("/truncated"))?;
        shop.site.prints("release shop --build r2", 0, "")?;
        for (path, body) in &bodies {
            for user in 0..10 {
                let request = Ask::get(path).header("x-user-id", user.to_string());
                let answer = ask(shop.site.traffic, &request).await?;
                ensure!(answer.body == body.as_bytes(), "{path}");
            }
        }
        shop.site.settle().await?;
        let _operator = shop.site.promoter("shop")?;
        shop.releases(0, "sampled responses was unreadable")
    }
}
