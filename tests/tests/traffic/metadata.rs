//! What the upstream and the client learn about the version that serves, the limit of 512 bytes, and
//! what never leaves Envoy.

use anyhow::{Result, ensure};
use ombre_tests::client::Ask;
use ombre_tests::stack::Stack;

fn policy(stage: &str, build: &str, more: &str) -> String {
    format!(
        r#"apiVersion: ombre/v1
services:
  - name: shop
    routes: [{{ name: pages, path: "/shop/{{*rest}}" }}]
    versions:
      - {{ name: v1, cluster: demo_v1 }}
      - {{ name: v2.3, cluster: demo_v2, stage: "{stage}", build_id: "{build}" }}
    default: v1
{more}"#
    )
}

fn asking(version: &str) -> Ask {
    Ask::get("/shop/a").header("x-api-version", version)
}

const FACTS: [&str; 3] = ["x-ombre-version", "x-ombre-stage", "x-ombre-build-id"];

/// The three headers that the upstream gets. Also checks that the response contains only the version.
async fn upstream_headers(stack: &Stack, ask: &Ask, version: &str) -> Result<[Option<String>; 3]> {
    let answer = stack.ask(ask).await?;
    ensure!(answer.status == 200, "{}", answer.seen());
    let decision = format!("route=pages;version={version};reason=header");
    let decisions: Vec<&str> = answer.all("x-ombre-decision").collect();
    ensure!(decisions == [decision.as_str()], "{}", answer.seen());
    for fact in FACTS.into_iter().chain(["x-ombre-cluster"]) {
        ensure!(answer.header(fact).is_none(), "{}", answer.seen());
    }
    let echo = answer.echo()?;
    Ok(FACTS.map(|fact| echo.header(fact).map(str::to_owned)))
}

fn due(headers: [Option<&str>; 3]) -> [Option<String>; 3] {
    headers.map(|fact| fact.map(str::to_owned))
}

#[tokio::test]
async fn metadata_is_cut_at_512_bytes_and_counted() -> Result<()> {
    let counter = "ombre_metadata_truncated_total";
    // `v2.3` and the stage take 10 bytes.
    let fits = "f".repeat(502);
    Stack::with(&policy("canary", &fits, ""), async |stack| {
        let headers = upstream_headers(stack, &asking("2"), "v2.3").await?;
        ensure!(
            headers == due([Some("v2.3"), Some("canary"), Some(&fits)]),
            "{headers:?}"
        );
        ensure!(
            stack.envoy.sum(counter).await? == 0,
            "what fits was counted"
        );

        let long = "x".repeat(600);
        stack.change_policy(&policy("canary", &long, "")).await?;
        for count in 1..=3 {
            let [version, stage, build] = upstream_headers(stack, &asking("2"), "v2.3").await?;
            let sizes =
                [version, stage, build.clone()].map(|fact| fact.map_or(0, |fact| fact.len()));
            ensure!(sizes.iter().sum::<usize>() == 512, "{sizes:?}");
            ensure!(
                build.is_some_and(|build| long.starts_with(&build)),
                "the build is cut elsewhere"
            );
            let counted = stack.envoy.sum(counter).await?;
            ensure!(counted == count, "counted {counted}, not {count}");
        }
        // Requests to the other version are not cut and not counted, and forged metadata is removed.
        let forged = asking("1")
            .header("x-ombre-stage", "claimed")
            .header("x-ombre-build-id", "claimed");
        let headers = upstream_headers(stack, &forged, "v1").await?;
        ensure!(headers == due([Some("v1.0"), None, None]), "{headers:?}");
        ensure!(stack.envoy.sum(counter).await? == 3);
        let warned = stack.controller.json("/v1/status").await?;
        let warnings = warned.pointer("/policy/warnings").map(ToString::to_string);
        ensure!(
            warnings.as_ref().is_some_and(|text| text.contains("512")),
            "{warnings:?}"
        );

        // A value that is cut to nothing is not sent.
        let stage = "s".repeat(508);
        stack.change_policy(&policy(&stage, "b1", "")).await?;
        let headers = upstream_headers(stack, &asking("2"), "v2.3").await?;
        ensure!(
            headers == due([Some("v2.3"), Some(&stage), None]),
            "{headers:?}"
        );
        Ok(())
    })
    .await
}

#[tokio::test]
async fn secrets_never_leave_envoy() -> Result<()> {
    let secret = policy("canary", "bld-secret", "    secret: [stage, build_id]\n");
    Stack::with(&secret, async |stack| {
        let claimed = asking("2").header("x-ombre-build-id", "claimed");
        for ask in [asking("2"), claimed] {
            let answer = stack.ask(&ask).await?;
            let echo = answer.echo()?;
            ensure!(echo.version == "v2", "{}", answer.seen());
            ensure!(
                !answer.seen().contains("bld-secret") && !answer.seen().contains("canary"),
                "{}",
                answer.seen()
            );
            let headers = FACTS.map(|fact| echo.header(fact));
            ensure!(headers == [Some("v2.3"), None, None], "{headers:?}");
        }
        Ok(())
    })
    .await
}
