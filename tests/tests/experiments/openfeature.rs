//! A stock OpenFeature provider gets the features that Envoy sends to upstreams.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use ombre_tests::stack::Stack;
use serde_json::{Value, json};

use super::{ask_all, page, policy, results_with};

const LAYERS: &str = r#"    experiments:
      - experiment: button
        groups:
          - { name: control, weight: 50, features: { new_cart: false } }
          - { name: green, weight: 50, features: { new_cart: true } }
        goals: [{ name: purchase, event: order }]
      - experiment: look
        share: 80
        audience: { header: x-ring, is: beta }
        groups:
          - { name: plain, weight: 20, features: { theme: "grün \"1\"" } }
          - { name: dark, weight: 30, features: { theme: "true" } }
          - { name: none, weight: 25, features: { theme: ~ } }
          - { name: absent, weight: 25 }
"#;

/// The policy up to its experiments.
fn service() -> Result<String> {
    Ok(policy("")
        .split_once("    experiment:")
        .context("no experiment")?
        .0
        .to_owned())
}

/// What a script of `tests/openfeature` prints.
async fn node(stack: &Stack, script: &str, more: Option<String>) -> Result<Vec<u8>> {
    let path = std::env::var("OPENFEATURE_PATH")
        .context("set OPENFEATURE_PATH=$(tests/find-openfeature)")?;
    let mut node = Command::new("node");
    node.arg(Path::new(&path).with_file_name(script));
    node.args([
        format!("http://{}", stack.controller.address()),
        stack.controller.token(),
    ])
    .args(more);
    let output = tokio::task::spawn_blocking(move || node.output()).await??;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(output.stdout)
}

#[tokio::test]
async fn browser_starts_anonymous_and_reports_exposures() -> Result<()> {
    Stack::with(
        &(service()? + &LAYERS.replace("new_cart: true", "new_cart: ~")),
        async |stack| {
            let page: Value = serde_json::from_slice(&node(stack, "browser.mjs", None).await?)?;
            let green = page
                .get("green")
                .and_then(Value::as_u64)
                .context("no count")?;
            // Null gives the default too, but with an error code.
            let defaults = [
                "absent SPLIT",
                "undefined DEFAULT",
                "undefined TYPE_MISMATCH",
            ];
            ensure!(
                page == json!({ "anonymous": false, "green": green, "defaults": defaults }),
                "{page}"
            );
            results_with(
                stack,
                &[
                    ("/experiment/groups/0/units", json!(20 - green)),
                    ("/experiment/groups/1/units", json!(green)),
                ],
            )
            .await
            .map(drop)
        },
    )
    .await
}

async fn agree_on(count: usize) -> Result<()> {
    let service = service()?;
    Stack::with(&format!("{service}{LAYERS}"), async |stack| {
        // Now the groups depend on the slots that the controller has stored.
        let moved =
            LAYERS
                .replacen("weight: 50", "weight: 65", 1)
                .replacen("weight: 50", "weight: 35", 1);
        stack.change_policy(&format!("{service}{moved}")).await?;
        let printed = node(stack, "evaluate.mjs", Some(count.to_string())).await?;
        let evaluated = serde_json::Deserializer::from_slice(&printed).into_iter::<Value>();
        let evaluated = evaluated.collect::<Result<Vec<_>, _>>()?;
        let green = evaluated.iter().filter(|it| it["new_cart"] == true).count();
        let units = [
            ("/experiment/groups/0/units", json!(count - green)),
            ("/experiment/groups/1/units", json!(green)),
        ];
        results_with(stack, &units).await?;

        let requests = (0..count)
            .map(|user| page(user).header("x-ring", if user % 2 == 1 { "beta" } else { "stable" }));
        let answers = ask_all(stack.envoy.address(), requests.collect()).await?;
        ensure!(answers.len() == evaluated.len());
        for (user, (answer, evaluated)) in answers.iter().zip(evaluated).enumerate() {
            let sent: Value = serde_json::from_str(
                answer
                    .echo()?
                    .header("x-ombre-features")
                    .context("no features")?,
            )?;
            let theme = sent.get("theme").and_then(Value::as_str).unwrap_or("unset");
            ensure!(
                evaluated == json!({ "new_cart": sent.get("new_cart"), "theme": theme }),
                "user-{user}: {sent}, {evaluated}"
            );
        }
        results_with(stack, &units).await.map(drop)
    })
    .await
}

#[tokio::test]
async fn provider_agrees_with_envoy() -> Result<()> {
    agree_on(500).await
}

mod long {
    #[tokio::test]
    async fn provider_agrees_with_envoy_on_10_000_units() -> anyhow::Result<()> {
        super::agree_on(10_000).await
    }
}
