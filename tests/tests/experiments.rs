//! Experiments from the first exposure to their end, on a real Envoy.

mod course;
mod health;
mod openfeature;
mod people;
mod results;
mod warehouse;

use std::net::SocketAddr;
use std::ops::Range;

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use ombre_tests::client::{Answer, Ask, Connection};
use ombre_tests::poll::eventually;
use ombre_tests::release::LONG;
use ombre_tests::stack::Stack;
use serde_json::Value;

const RESULTS: &str = "/v1/services/shop/experiments/button";

/// A service whose experiment has these further lines.
fn policy(more: &str) -> String {
    format!(
        r#"apiVersion: ombre/v1
services:
  - name: shop
    routes:
      - {{ name: pages, path: "/shop/{{*rest}}" }}
      - {{ name: checkout, path: /checkout }}
    versions: [{{ name: v1, cluster: demo_v1 }}, {{ name: v2, cluster: demo_v2 }}]
    default: v1
    unit: [{{ header: x-user-id }}]
    verification: open
    experiment:
      experiment: button
      groups:
        - {{ name: control, weight: 50, features: {{ color: gray }} }}
        - {{ name: green, weight: 50, features: {{ color: green }} }}
{more}"#
    )
}

fn as_user(request: Ask, user: usize) -> Ask {
    request.header("x-user-id", format!("user-{user}"))
}

fn page(user: usize) -> Ask {
    as_user(Ask::get("/shop/cart"), user)
}

/// Sends the requests over several connections, and so to every worker. The answers are in their order.
async fn ask_all(envoy: SocketAddr, requests: Vec<Ask>) -> Result<Vec<Answer>> {
    let parts = requests
        .chunks(requests.len().div_ceil(8).max(1))
        .map(async |part| {
            let (mut connection, mut answers) = (Connection::open(envoy).await?, Vec::new());
            for request in part {
                answers.push(connection.ask(request).await?);
            }
            anyhow::Ok(answers)
        });
    Ok(try_join_all(parts).await?.concat())
}

/// Exposes these users, and returns whether each of them gets the green button.
async fn visit(stack: &Stack, users: Range<usize>) -> Result<Vec<bool>> {
    let answers = ask_all(stack.envoy.address(), users.map(page).collect()).await?;
    answers.iter().map(is_green).collect()
}

fn is_green(answer: &Answer) -> Result<bool> {
    let echo = answer.echo()?;
    Ok(echo
        .header("x-ombre-features")
        .context("no features")?
        .contains("green"))
}

/// The results, once they have these values at these JSON pointers.
async fn results_with(stack: &Stack, expected: &[(&str, Value)]) -> Result<Value> {
    eventually(LONG, "the results are complete", async || {
        let results = stack.controller.json(RESULTS).await?;
        for (pointer, value) in expected {
            let found = results.pointer(pointer);
            ensure!(found == Some(value), "{pointer} is {found:?}, not {value}");
        }
        Ok(results)
    })
    .await
}

/// What a command prints, if it succeeds.
async fn ombre(stack: &Stack, arguments: &[&str]) -> Result<String> {
    let mut command = stack.controller.cli(arguments)?;
    let output = tokio::task::spawn_blocking(move || command.output()).await??;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(String::from_utf8(output.stdout)?)
}
