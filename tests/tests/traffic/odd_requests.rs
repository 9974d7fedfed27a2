//! Odd but legal requests through a real Envoy, under random policies. An interpreter that was written from the reference
//! says what the upstream has to see: it shares no code with the filter.
#[path = "../../../policy/language/tests/agreement/audience.rs"]
mod audience;
#[path = "../../../policy/language/tests/agreement/interpreter.rs"]
#[expect(dead_code, reason = "the test of the plan needs more of it")]
mod interpreter;
#[path = "../../../policy/language/tests/agreement/model.rs"]
#[expect(dead_code, reason = "the test of the plan needs more of it")]
mod model;
#[path = "../../../policy/language/tests/agreement/strategy.rs"]
mod strategy;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use ombre_tests::client::Answer;
use ombre_tests::feed::Feed;
use ombre_tests::poll::{SOON, eventually};
use ombre_tests::stack::{Setup, Stack};
use proptest::collection::vec;
use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::TestRunner;
use serde_json::Value;

use interpreter::{Outcome, decide_minting};
use model::{Decision, Model, Request};

use crate::traffic::raw_client::Wire;

const REQUESTS: usize = 250;
const ARRIVAL: Duration = Duration::from_millis(500);

/// A random policy. Its services have names of their own, so that no release of another policy goes on, and Envoy's
/// clusters.
fn policy(runner: &mut TestRunner, number: usize) -> (Model, String) {
    let tree = strategy::model().new_tree(runner).expect("a policy");
    let mut model = tree.current();
    model.switches = model::Switches {
        route_version: None,
        features: None,
        disabled: None,
    };
    for (at, service) in model.services.iter_mut().enumerate() {
        service.name = format!("p{number}-s{at}");
        service.decision = Decision::default();
        for (at, route) in service.routes.iter_mut().enumerate() {
            route.name = format!("{}-r{at}", service.name);
        }
    }
    let mut yaml = model.yaml();
    for service in &model.services {
        for (at, version) in service.versions.iter().enumerate() {
            let cluster = format!("cluster: '{}:{version}'", service.name);
            yaml = yaml.replace(&cluster, ["cluster: demo_v1", "cluster: demo_v2"][at % 2]);
        }
    }
    (model, yaml)
}

/// Replaces the policy, and waits until Envoy has it.
async fn publish(stack: &Stack, yaml: &str) -> Result<()> {
    let applied = async || {
        let envoys = stack.controller.json("/v1/envoys").await?;
        anyhow::Ok(envoys.pointer("/envoys/0/applied/policy").cloned())
    };
    let before = applied().await?;
    stack.write_policy(format!("{yaml}\n{}", stack.sections()).as_bytes())?;
    eventually(SOON, "Envoy has the policy", async || {
        let now = applied().await?;
        ensure!(now != before, "{now:?}\n{yaml}");
        Ok(())
    })
    .await
}

/// What the client and the upstream saw, in the interpreter's words.
fn seen(answer: &Answer, request: &Request) -> Result<Outcome> {
    let Some(decision) = answer.header("x-ombre-decision") else {
        if answer.status == 200 {
            return Ok(Outcome::Pass);
        }
        let error = answer.json()?;
        let error = error.get("error").and_then(Value::as_str);
        let known = [
            "unknown_version",
            "disabled_route",
            "disabled_path",
            "frozen_writes",
        ];
        let why = known.into_iter().find(|known| error == Some(known));
        let status = u32::from(answer.status);
        let why = why.with_context(|| answer.seen())?;
        return Ok(Outcome::Refuse { status, why });
    };
    let decision = decision.to_owned();
    let echo = answer.echo()?;
    let header = |name: &str| echo.header(name).unwrap_or_default().to_owned();
    let features = echo.header("x-ombre-features");
    ensure!(echo.method == request.method, "{}", answer.seen());
    Ok(Outcome::Route {
        decision,
        cluster: header("x-ombre-cluster"),
        color: header("x-envoy-traffic-color"),
        groups: header("x-ombre-group"),
        features: features.map_or(Ok(BTreeMap::new()), serde_json::from_str)?,
        minted: None,
    })
}

/// The unit that Envoy made for a new visitor.
fn minted(answer: &Answer) -> Option<&str> {
    let cookie = answer.header("set-cookie")?;
    cookie.strip_prefix("ombre_uid=")?.split(';').next()
}

/// What has to be seen. A unit that Envoy made is random, so the interpreter takes it from the answer.
fn expected(model: &Model, request: &Request, answer: &Answer) -> Option<Outcome> {
    // This listener verifies no token, and sees the test on loopback.
    let request = &mut request.clone();
    (request.visitor.address, request.visitor.roles) = Default::default();
    let mut outcome = decide_minting(model, request, minted(answer).unwrap_or("none"));
    // Without the cookie, the new unit is unknown.
    if let Outcome::Route { minted: unit, .. } = &mut outcome
        && unit.take().is_some()
    {
        minted(answer)?;
    }
    if let Outcome::Route { cluster, .. } = &mut outcome {
        let (service, version) = cluster.split_once(':')?;
        let service = model.services.iter().find(|it| it.name == service)?;
        let at = service.versions.iter().position(|it| *it == version)?;
        *cluster = ["demo_v1", "demo_v2"][at % 2].to_owned();
    }
    Some(outcome)
}

/// How many requests were compared and how many differed, with the first example.
#[derive(Default)]
struct Found {
    compared: usize,
    differed: usize,
    example: Option<String>,
}

/// Sends a request, and says how what was seen differs from the reference.
async fn difference(wire: &mut Wire, model: &Model, request: &Request) -> Result<Option<String>> {
    let (answer, sent) = wire.ask(&request.headers()).await?;
    let Some(expected) = expected(model, request, &answer) else {
        return Ok(None);
    };
    let seen = seen(&answer, request);
    let is_same = seen.as_ref().is_ok_and(|seen| *seen == expected);
    Ok((!is_same).then(|| {
        format!(
            "{sent}\nseen: {seen:#?}\nexpected: {expected:#?}\n{}",
            answer.seen()
        )
    }))
}

async fn run(policies: usize, change: impl Fn(&mut Model)) -> Result<Found> {
    let mut runner = TestRunner::deterministic();
    let mut found = Found::default();
    Setup::new("apiVersion: ombre/v1\nservices:")
        .feed(Feed::Sotw)
        .run(async |stack| {
            let mut wire = Wire::open(stack.envoy.address()).await?;
            for number in 0..policies {
                let (mut model, yaml) = policy(&mut runner, number);
                if model.services.is_empty() {
                    continue;
                }
                publish(stack, &yaml).await?;
                change(&mut model);
                let published = Instant::now();
                let requests = vec(strategy::request(), REQUESTS).new_tree(&mut runner);
                for (request, aim) in requests.expect("requests").current() {
                    let request = request.aimed(&model, aim);
                    // The upstream's view is in the body.
                    if request.method == "HEAD" {
                        continue;
                    }
                    loop {
                        let difference = difference(&mut wire, &model, &request).await?;
                        // The workers get the policy a moment after their Envoy has it.
                        if difference.is_some() && published.elapsed() < ARRIVAL {
                            continue;
                        }
                        found.compared += 1;
                        if let Some(difference) = difference {
                            found.differed += 1;
                            let example = || format!("{difference}\n{yaml}");
                            found.example.get_or_insert_with(example);
                        }
                        break;
                    }
                }
            }
            Ok(())
        })
        .await?;
    println!(
        "{} requests compared, {} differ",
        found.compared, found.differed
    );
    Ok(found)
}

async fn check(policies: usize) -> Result<()> {
    let found = run(policies, |_| ()).await?;
    ensure!(found.differed == 0, "{}", found.example.unwrap_or_default());
    ensure!(
        found.compared > policies * REQUESTS / 2,
        "{}",
        found.compared
    );
    Ok(())
}

#[tokio::test]
async fn upstream_sees_what_the_reference_says() -> Result<()> {
    check(6).await
}

mod long {
    use super::*;

    #[tokio::test]
    async fn upstream_sees_what_the_reference_says_100_000_times() -> Result<()> {
        check(500).await
    }

    /// Without this the comparison could be one that never fails.
    #[tokio::test]
    async fn small_difference_to_the_reference_is_found() -> Result<()> {
        let other_minor = |model: &mut Model| {
            for service in &mut model.services {
                for color in service.colors.values_mut() {
                    *color = (*color + 1) % service.versions.len();
                }
            }
        };
        let found = run(8, other_minor).await?;
        ensure!(found.differed > 0, "{} were compared", found.compared);
        Ok(())
    }
}
