//! CORS is judged by the rules of browsers.

use axum::response::AppendHeaders;

use super::*;

const APP: &str = "https://app.test";
const REFUSED: &str = "GET /cart lacked a valid Access-Control-Allow-Origin";

fn allowing(origins: &[&'static str]) -> Router {
    let headers = origins
        .iter()
        .map(|it| ("access-control-allow-origin", *it));
    Router::new().fallback((AppendHeaders(Vec::from_iter(headers)), "cart"))
}

fn call() -> Ask {
    Ask::get("/cart").header("origin", APP)
}

#[tokio::test(flavor = "multi_thread")]
async fn build_that_allows_another_origin_is_rolled_back() -> Result<()> {
    let shop = Shop::start(allowing(&[APP]), allowing(&["http://localhost:3000"])).await?;
    let _load = shop.users(&call())?;
    shop.rolls_back(REFUSED).await
}

mod long {
    use axum::http::StatusCode;
    use axum::routing::{MethodRouter, options};

    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn repeated_header_is_rolled_back() -> Result<()> {
        let shop = Shop::start(allowing(&[APP]), allowing(&[APP, APP])).await?;
        let _load = shop.users(&call())?;
        shop.rolls_back(REFUSED).await
    }

    fn preflight() -> Ask {
        Ask::new("OPTIONS", "/cart")
            .header("origin", APP)
            .header("access-control-request-method", "GET")
            .header("access-control-request-headers", "x-user-id")
    }

    fn allowing_header(name: &'static str) -> MethodRouter {
        options([
            ("access-control-allow-origin", APP),
            ("access-control-allow-headers", name),
        ])
    }

    /// Releases a build that differs only in its answer to preflights.
    async fn release(preflights: [MethodRouter; 2], code: i32, expected: &str) -> Result<()> {
        let [stable, candidate] = preflights
            .map(|it| Router::new().route("/cart", it.fallback_service(allowing(&[APP]))));
        let shop = Shop::start(stable, candidate).await?;
        shop.edit_policy("within: 8s, watch: 1s", "within: 30s, watch: 10s")
            .await?;
        let _loads = [shop.users(&call())?, shop.send([preflight()])?];
        shop.site
            .prints("release shop --build r2 -- true", code, expected)
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn refused_preflights_are_named() -> Result<()> {
        let builds = [allowing_header("*"), options(StatusCode::UNAUTHORIZED)];
        release(builds, 2, "401, a failed CORS preflight").await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn preflights_that_lose_a_header_are_named() -> Result<()> {
        release(
            ["X-User-Id", "Content-Type"].map(allowing_header),
            2,
            "200, a failed CORS preflight",
        )
        .await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn wildcard_is_refused_only_where_credentials_were_allowed() -> Result<()> {
        let with_credentials = |name| {
            options([
                ("access-control-allow-origin", APP),
                ("access-control-allow-credentials", "true"),
                ("access-control-allow-headers", name),
            ])
        };
        release(
            ["X-User-Id", "*"].map(with_credentials),
            2,
            "200, a failed CORS preflight",
        )
        .await?;
        release(["X-User-Id", "*"].map(allowing_header), 0, "is promoted").await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn preflights_that_no_build_allows_are_no_fault() -> Result<()> {
        for status in [StatusCode::NO_CONTENT, StatusCode::FORBIDDEN] {
            release([status; 2].map(options), 0, "is promoted").await?;
        }
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn build_that_leaves_cors_to_envoy_has_a_rerun() -> Result<()> {
        let cors = filter("cors", "Cors", json!({}));
        let name = cors["name"].as_str().context("no name")?;
        let origins = json!({ "allow_origin_string_match": [{ "exact": APP }] });
        let mut all = route("/", "shop");
        all["typed_per_filter_config"][name] =
            filter("cors", "CorsPolicy", origins)["typed_config"].take();
        let manager = json!({ "http_filters": [cors], "route_config": table(&json!([all])) });
        let shop = Shop::behind(manager, allowing(&[APP]), allowing(&[])).await?;
        let _load = shop.users(&call())?;
        shop.rolls_back("--retry --expect 'GET /cart 200'").await?;
        shop.edit_policy("within: 2m", "within: 8s").await?;
        shop.site.prints(
            "release shop --build r2 --wait --retry --expect /cart",
            0,
            "It failed 0 of",
        )
    }
}
