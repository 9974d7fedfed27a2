//! Bodies in every encoding that browsers accept, and those that would exhaust a careless decoder.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::body::Bytes;
use axum::routing::get;
use futures_util::future::try_join_all;
use ombre_tests::compression::{ENCODINGS, brotli, gzip, zstd_spaces};

use super::*;

const ORDER: &[u8] = br#"{"success":true,"total":5,"items":[{"name":"green tea"}]}"#;
const MOST_MEMORY: u64 = 64_000_000;

/// A path, and the encoding and the body of its response.
type Endpoint = (String, &'static str, Bytes);

/// While `is_mislabeled`, it sends the plain order under the same headers.
fn application(endpoints: &[Endpoint], is_mislabeled: &Arc<AtomicBool>) -> Router {
    endpoints
        .iter()
        .cloned()
        .fold(Router::new(), |router, (path, encoding, body)| {
            let headers = [
                ("content-type", "application/json"),
                ("content-encoding", encoding),
            ];
            let is_mislabeled = Arc::clone(is_mislabeled);
            let respond = async move || match is_mislabeled.load(Ordering::Relaxed) {
                true => (headers, Bytes::from_static(ORDER)),
                false => (headers, body),
            };
            router.route(&path, get(respond))
        })
}

/// So many users ask at once, and each gets the bytes that the application has sent.
async fn passes_unchanged(
    site: &Site,
    (path, encoding, body): &Endpoint,
    users: u32,
) -> Result<()> {
    let calls = (0..users).map(async |user| {
        let answer = ask(
            site.traffic,
            &Ask::get(path).header("x-user-id", user.to_string()),
        )
        .await?;
        ensure!(
            answer.body == *body && answer.header("content-encoding") == Some(encoding),
            "{path}"
        );
        Ok(())
    });
    try_join_all(calls).await.map(drop)
}

async fn every_encoding_is_read_and_a_wrong_label_is_rolled_back(filter: FilterKind) -> Result<()> {
    let mut endpoints = Vec::new();
    for (letter, (name, encode)) in ('a'..).zip(ENCODINGS) {
        endpoints.push((format!("/{letter}"), name, encode(ORDER)?.into()));
    }
    let (shop, is_mislabeled) = (Shop::with_filter(filter, json!({})).await?, Arc::default());
    let stable = application(&endpoints, &Arc::default());
    shop.runs(stable, application(&endpoints, &is_mislabeled))
        .await?;
    let calls = Vec::from_iter(endpoints.iter().map(|(path, ..)| Ask::get(path)));
    let _load = users_of(&shop.site, &calls)?;

    is_mislabeled.store(true, Ordering::Relaxed);
    shop.releases(2, "the body does not match its Content-Encoding for")?;

    is_mislabeled.store(false, Ordering::Relaxed);
    shop.site.prints("release shop --build r3", 0, "")?;
    shop.site.settle().await?;
    for endpoint in &endpoints {
        passes_unchanged(&shop.site, endpoint, 20).await?;
    }
    let _operator = shop.site.promoter("shop")?;
    shop.site.prints(
        "release shop --build r3 --wait",
        0,
        "responses was compared",
    )
}

async fn hostile_bodies_pass_unchanged_in_bounded_memory(filter: FilterKind) -> Result<()> {
    let (whole, spaces) = (gzip(ORDER)?, vec![b' '; 16 << 20]);
    let (start, _) = whole.split_at(whole.len() / 2);
    let empty_blocks = [&whole[..10], &b"\0\0\0\xff\xff".repeat(40_000)].concat();
    let endpoints = [
        ("/truncated", "gzip", start.to_vec()),
        (
            "/corrupt",
            "gzip",
            [start, b"\xff\xff\xff\xff", &whole].concat(),
        ),
        ("/endless", "gzip", empty_blocks),
        ("/thousandfold", "gzip", gzip(&spaces)?),
        ("/largest-brotli", "br", brotli(&spaces)?),
        ("/large-brotli", "br", brotli(&spaces[..4_000_000])?),
        ("/largest-zstd", "zstd", zstd_spaces(8192)),
        ("/large-zstd", "zstd", zstd_spaces(60)),
    ]
    .map(|(path, encoding, body)| (path.to_owned(), encoding, Bytes::from(body)));
    let mut shop = Shop::with_filter(filter, json!({})).await?;
    let build = application(&endpoints, &Arc::default());
    shop.runs(build.clone(), build).await?;
    // Envoy's own buffers and connections are not the filter's.
    for endpoint in &endpoints {
        passes_unchanged(&shop.site, endpoint, 100).await?;
    }
    let before = shop.site.envoy_memory()?;

    shop.site.prints("release shop --build r2", 0, "")?;
    shop.site.settle().await?;
    let mut most = before;
    for endpoint in &endpoints {
        passes_unchanged(&shop.site, endpoint, 100).await?;
        // The backlog keeps a body for two seconds.
        for _ in 0..20 {
            tokio::time::sleep(Duration::from_millis(100)).await;
            most = most.max(shop.site.envoy_memory()?);
        }
    }
    println!("{filter:?}: {} kB more", (most - before) / 1000);
    ensure!(most - before <= MOST_MEMORY, "{before} bytes became {most}");
    let _load = shop.users(&Ask::get("/truncated"))?;
    let _operator = shop.site.promoter("shop")?;
    shop.releases(0, "sampled responses was unreadable")
}

with_both_filters!(
    every_encoding_is_read_and_a_wrong_label_is_rolled_back,
    hostile_bodies_pass_unchanged_in_bounded_memory
);

/// The neighbor's bodies decode to eight times the budget of the worker.
#[tokio::test(flavor = "multi_thread")]
async fn neighbor_with_large_bodies_hides_no_lost_field() -> Result<()> {
    let mut site = Site::new(&["shop", "reports"]).await?;
    site.route(&json!([route("/report", "reports"), route("/", "shop")]))?;
    let report = format!("[{}1]", r#"{"id":7,"name":"green tea"},"#.repeat(70_000));
    let renamed = br#"{"success":true,"sum":5,"items":[{"name":"green tea"}]}"#;
    let serving = |path: &str, body| {
        let endpoint = (path.to_owned(), "gzip", gzip(body)?.into());
        anyhow::Ok(application(&[endpoint], &Arc::default()))
    };
    let reports = serving("/report/graphql", report.as_bytes())?;
    let builds = [
        [serving("/order", ORDER)?, serving("/order", renamed)?],
        [reports.clone(), reports],
    ];
    let mut canaries = Vec::new();
    for (home, [stable, candidate]) in site.upstreams.iter().zip(builds) {
        let canary = Upstream::start("canary", ([127, 0, 0, 1], 0).into()).await?;
        site.init(
            "envoy.yaml",
            &[
                "--canary",
                &format!("{}={}", home.version(), canary.address()),
            ],
        )?;
        replace(home, stable).await?;
        replace(&canary, candidate).await?;
        canaries.push(canary);
    }
    site.serve().await?;
    site.run_envoy("ombre-envoy.yaml").await?;
    site.settle().await?;
    let _load = users_of(&site, &["/report/graphql", "/order"].map(Ask::get))?;
    site.prints("release reports --build r2", 0, "")?;
    site.prints("release shop --build r2 --wait", 2, "`total` is missing")
}
