//! A verdict claims only what was seen.

use axum::Router;

use ombre_tests::compression::brotli;

use super::verdicts::{replace, setup};
use super::*;

const RELEASE: &str = "release shop --build r2 --wait";

/// Sends each user's requests in turn.
pub(super) fn clients(stack: &Stack, asks: impl Fn(u32) -> Vec<Ask>) -> Result<Load> {
    let shots = (0..500).flat_map(|user| {
        asks(user)
            .into_iter()
            .map(move |ask| Shot::new("user", ask.header("x-user-id", user.to_string()), None))
    });
    Load::start(stack.envoy.address(), 2, PACE, shots.collect())
}

fn strangers(stack: &Stack, asks: &[Ask]) -> Result<Load> {
    let shots = asks
        .iter()
        .map(|ask| Shot::new("stranger", ask.clone(), None));
    Load::start(stack.envoy.address(), 1, PACE, shots.collect())
}

/// A server that answers with Brotli.
fn graphql(body: &str) -> Result<Router> {
    let headers = [
        ("content-type", "application/json"),
        ("content-encoding", "br"),
    ];
    Ok(Router::new().fallback((headers, brotli(body.as_bytes())?)))
}

#[tokio::test]
async fn graphql_errors_roll_back() -> Result<()> {
    let test = async |stack: &mut Stack| {
        replace(&stack.v1, graphql(r#"{"data":{"cart":[]}}"#)?).await?;
        replace(
            &stack.v2,
            graphql(r#"{"errors":[{"message":"no database"}]}"#)?,
        )
        .await?;
        let _load = clients(stack, |_| {
            vec![Ask::new("POST", "/shop/graphql").header("accept-encoding", "gzip, br")]
        })?;
        run(
            stack,
            RELEASE,
            2,
            "POST /shop/graphql -> 200 with GraphQL errors",
        )
        .await?;
        let release = stack.controller.json("/v1/services/shop").await?;
        ensure!(
            release["judgement"]["candidate"]["errors"] == 0,
            "{release}"
        );
        Ok(())
    };
    setup("5m").run(test).await
}

#[tokio::test]
async fn requests_without_an_identity_are_not_users() -> Result<()> {
    let test = async |stack: &mut Stack| {
        let policy = quick_policy("").replace("x-user-id }]", "x-user-id }, mint]");
        stack.change_policy(&policy).await?;
        let _load = strangers(
            stack,
            &[Ask::get("/shop/orders?do=secret").header("x-api-key", "secret")],
        )?;
        let job = start(stack, RELEASE)?;
        prints(
            stack,
            &["why", "shop"],
            "warning: most requests have no ID or cookie",
        )
        .await?;
        stack.settle().await?;
        let table = stack.controller.json("/v1/services/shop/endpoints").await?;
        let row = &table["rows"][0];
        ensure!(
            row["endpoint"] == "GET /shop/orders" && row["users"]["stable"] == 0,
            "{table}"
        );
        set_weight(stack, 100.0).await?;
        ends(job, 0, "requests, most of them without an identity").await
    };
    setup("5m").run(test).await
}
