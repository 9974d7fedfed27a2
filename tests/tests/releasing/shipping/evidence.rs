//! A verdict claims only what was seen.

use axum::Router;
use axum::http::HeaderMap;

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

async fn change(stack: &mut Stack, rollout: &str, disabled: &str) -> Result<()> {
    let policy = quick_policy(rollout)
        .replace("degrade: {", &format!("degrade: {{ disable: [{disabled}],"))
        .replace("{ header: x-user-id }]", "{ header: x-user-id }, mint]");
    stack.change_policy(&policy).await
}

/// Waits until the controller has read another second of reports. A retry has the same build, so it would count the last
/// requests of the attempt before it.
async fn reports_are_read(stack: &Stack) -> Result<()> {
    let read_until = async || {
        let status = stack.controller.json("/v1/status").await?;
        let at = status.pointer("/health/0/versions/0/traffic/at");
        at.and_then(|at| at.as_u64()).context("no health")
    };
    let begun = read_until().await?;
    eventually(LONG, "the reports are read", async || {
        ensure!(read_until().await? >= begun + 1000);
        Ok(())
    })
    .await
}

/// A server that uses the encoding that it is offered.
fn graphql(body: &'static str) -> Router {
    Router::new().fallback(async move |sent: HeaderMap| {
        let is_plain = sent
            .get("accept-encoding")
            .is_none_or(|it| it == "identity");
        let (encoding, body) = if is_plain {
            ("identity", body)
        } else {
            ("gzip", "compressed")
        };
        (
            [
                ("content-type", "application/json"),
                ("content-encoding", encoding),
            ],
            body,
        )
    })
}

#[tokio::test]
async fn graphql_errors_roll_back_unless_disabled() -> Result<()> {
    let test = async |stack: &mut Stack| {
        replace(&stack.v1, graphql(r#"{"data":{"cart":[]}}"#)).await?;
        replace(
            &stack.v2,
            graphql(r#"{"errors":[{"message":"no database"}]}"#),
        )
        .await?;
        let _load = clients(stack, |_| {
            vec![Ask::new("POST", "/shop/graphql").header("accept-encoding", "gzip")]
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
        change(stack, "within: 4s", "graphql").await?;
        reports_are_read(stack).await?;
        run(
            stack,
            &format!("{RELEASE} --retry"),
            0,
            "but no error pages with status 200",
        )
        .await
    };
    setup("2m").run(test).await
}

#[tokio::test]
async fn missing_cors_header_is_rolled_back() -> Result<()> {
    let test = async |stack: &mut Stack| {
        replace(
            &stack.v1,
            Router::new().fallback(([("access-control-allow-origin", "*")], "cart")),
        )
        .await?;
        replace(&stack.v2, Router::new().fallback("cart")).await?;
        let _load = clients(stack, |_| {
            vec![Ask::get("/shop/cart").header("origin", "https://app.test")]
        })?;
        run(
            stack,
            RELEASE,
            2,
            "GET /shop/cart lacked a valid Access-Control-Allow-Origin for",
        )
        .await?;
        run(stack, RELEASE, 2, "--expect 'GET /shop/cart 200'").await
    };
    setup("2m").run(test).await
}

#[tokio::test]
async fn compressed_statuses_earn_no_step_and_no_bound() -> Result<()> {
    let test = async |stack: &mut Stack| {
        let kind = "application/grpc-web+proto";
        for upstream in [&stack.v1, &stack.v2] {
            let trailers: &[u8] = b"\x81\0\0\0\x02\x1f\x8b";
            replace(
                upstream,
                Router::new().fallback(([("content-type", kind)], trailers)),
            )
            .await?;
        }
        let _load = clients(stack, |_| {
            vec![Ask::new("POST", "/shop/Place").header("content-type", kind)]
        })?;
        run(
            stack,
            RELEASE,
            2,
            "were compressed or over 4 MiB, so its error ratio is unknown",
        )
        .await?;
        run(stack, RELEASE, 2, "withdrawn from 50%").await
    };
    setup("4s").run(test).await
}

#[tokio::test]
async fn requests_without_an_identity_are_not_users() -> Result<()> {
    let test = async |stack: &mut Stack| {
        change(stack, "ramp: manual", "").await?;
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
        let table = stack.controller.json("/v1/services/shop/endpoints").await?;
        let row = &table["rows"][0];
        ensure!(
            row["endpoint"] == "GET /shop/orders" && row["users"]["stable"] == 0,
            "{table}"
        );
        set_weight(stack, 100.0).await?;
        ends(job, 0, "requests, most of them without an identity").await
    };
    setup("2m").run(test).await
}

mod long {
    use super::*;

    #[tokio::test]
    async fn health_checks_are_no_traffic() -> Result<()> {
        let test = async |stack: &mut Stack| {
            let monitor = Ask::get("/shop/a").header("user-agent", "ELB-HealthChecker/2.0");
            let _load = strangers(stack, &[Ask::get("/shop/healthz"), monitor])?;
            for (build, rollout, disabled, code, expected) in [
                (
                    "a --slot v2",
                    "on_no_traffic: withdraw",
                    "",
                    2,
                    "it needs traffic, or `rollout.on_no_traffic: promote`",
                ),
                (
                    "b --slot v2",
                    "",
                    "",
                    0,
                    "probes reached it. Warning: nothing shows that it works",
                ),
                (
                    "c --slot v1",
                    "on_no_traffic: withdraw",
                    "probes",
                    0,
                    "It failed 0 of",
                ),
            ] {
                change(stack, &format!("within: 4s, {rollout}"), disabled).await?;
                run(
                    stack,
                    &format!("release shop --wait --build {build}"),
                    code,
                    expected,
                )
                .await?;
            }
            Ok(())
        };
        setup("2m").run(test).await
    }
}
