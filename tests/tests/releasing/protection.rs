//! Rescue and the local breaker, as clients and operators see them.

mod settings;

use std::process::Command;

use anyhow::{Context, Result, ensure};
use ombre_tests::client::{Answer, Ask};
use ombre_tests::envoy::Example;
use ombre_tests::feed::Feed;
use ombre_tests::load::{Load, Shot};
use ombre_tests::misbehaving::{Conduct, Misbehaving};
use ombre_tests::poll::eventually;
use ombre_tests::release::{CONNECTIONS, LONG, PACE, SHOP, loaded, phase, prints, text, users};
use ombre_tests::stack::{Setup, Stack};
use ombre_tests::upstream::{Faults, Upstream};
use ombre_tests::{binaries, rescue, with_every_feed};

/// Everybody has the candidate, and keeps it.
const RESCUE: &str = "    colors: { canary: v2 }
    rollout: { candidate: v2, weight: 100 }
    degrade: { rescue: { not_found: true }, outage: { enabled: false }, guards: { min_requests: 10000 } }
";
const BREAKER: &str = "    local_breaker: true
    rollout: { candidate: v2, weight: 50, hold: 1h }
    degrade: {}
";

with_every_feed!(
    stable_version_answers_failed_reads,
    open_breaker_is_shown_and_the_release_fails_back
);

#[tokio::test]
async fn reads_are_rescued_over_xds() -> Result<()> {
    stable_version_answers_failed_reads(Feed::Sotw).await
}

fn by_user(method: &str, path: &str) -> Ask {
    Ask::new(method, path).header("x-user-id", "7")
}

fn fail(upstream: &Upstream, fail: f64) {
    upstream.set_faults(Faults {
        fail,
        ..Faults::default()
    });
}

fn is_rescued(answer: &Answer) -> Result<()> {
    let echo = answer.echo()?;
    let decision = ["version", "reason"].map(|part| answer.decision(part));
    ensure!(
        answer.status == 200 && echo.version == "v1" && decision == [Some("v1"), Some("rescued")],
        "{answer:?}"
    );
    ensure!(
        Vec::from_iter(answer.all("cache-control")) == ["no-store"],
        "{answer:?}"
    );
    ensure!(echo.header("x-envoy-retry-on").is_none(), "{echo:?}");
    Ok(())
}

fn doctor(stack: &Stack) -> Result<String> {
    let admin = format!("http://{}", stack.envoy.admin());
    let mut doctor = stack.controller.cli(&["doctor", "--envoy-admin", &admin])?;
    Ok(String::from_utf8(doctor.output()?.stdout)?)
}

/// Returns what `ombre init` printed.
async fn init_and_restart(stack: &mut Stack) -> Result<String> {
    let config = stack.dir().join("before.yaml");
    std::fs::write(&config, stack.envoy.config()?)?;
    let output = Command::new(binaries::ombre()?)
        .args(["init", "--envoy-config"])
        .arg(&config)
        .arg("--policy")
        .arg(stack.policy_path())
        .output()?;
    ensure!(output.status.success(), "{output:?}");
    let written = std::fs::read_to_string(config.with_file_name("ombre-envoy.yaml"))?;
    stack.envoy.restart_with(&written)?;
    stack.envoy.ready().await?;
    Ok(String::from_utf8([output.stdout, output.stderr].concat())?)
}

async fn has_metric(stack: &Stack, line: &str) -> Result<()> {
    eventually(LONG, line, async || {
        let (_, metrics) = stack.controller.text("/metrics").await?;
        let releases = Vec::from_iter(
            metrics
                .lines()
                .filter(|line| line.starts_with("ombre_release_")),
        );
        ensure!(releases.contains(&line), "{releases:#?}");
        Ok(())
    })
    .await
}

async fn counts_rescued(stack: &Stack, count: u32) -> Result<()> {
    has_metric(stack, &format!(r#"ombre_release_requests_total{{service="shop",side="candidate",ending="rescued"}} {count}"#)).await
}

async fn short_circuited(stack: &Stack) -> Result<u64> {
    stack.envoy.sum("ombre_short_circuited_total").await
}

/// Waits until the upstream has had so many more requests.
async fn serves(upstream: &Upstream, more: u64) -> Result<()> {
    let due = upstream.counts().total + more;
    eventually(LONG, "the upstream gets requests", async || {
        (upstream.counts().total >= due)
            .then_some(())
            .context("too few")
    })
    .await
}

async fn stable_version_answers_failed_reads(feed: Feed) -> Result<()> {
    let routes = "routes: [{ name: logout, path: /shop/logout, writes: always }, { name: call, path: /shop/call, writes: never }, ";
    let policy = format!("{SHOP}{RESCUE}").replace("routes: [", routes);
    rescue::setup(feed, &policy)
        .run(async |stack| {
            let read = by_user("GET", "/shop/a");
            let healthy = stack.ask(&read).await?;
            ensure!(
                healthy.echo()?.version == "v2" && healthy.decision("reason") == Some("rollout")
            );
            stack.v1.set_caching("public, max-age=60");
            stack.v1.reset_counts();
            let candidate = Misbehaving::in_place_of(&stack.v2, |path, _| match path {
                "/shop/reset" => Conduct::Reset,
                "/shop/gone" => Conduct::Status(404),
                "/shop/denied" => Conduct::Status(403),
                "/shop/begun" => Conduct::CutOff,
                "/shop/call" => Conduct::FailedCall,
                _ => Conduct::Status(500),
            })
            .await?;
            for ask in [
                by_user("POST", "/shop/a"),
                by_user("DELETE", "/shop/reset"),
                by_user("GET", "/shop/logout"),
                by_user("GET", "/shop/denied"),
                by_user("GET", "/shop/begun"),
                read.clone().header("x-api-version", "2"),
                read.clone().header("cookie", "traffic_color=canary"),
            ] {
                let answer = stack.ask(&ask).await;
                ensure!(
                    !answer.is_ok_and(|answer| answer.status == 200)
                        && stack.v1.counts().total == 0,
                    "{ask:?}"
                );
            }
            let call = by_user("POST", "/shop/call").header("content-type", "application/grpc");
            for ask in [
                &read,
                &by_user("GET", "/shop/reset"),
                &by_user("GET", "/shop/gone"),
                &call,
            ] {
                is_rescued(&stack.ask(ask).await?)?;
            }
            drop(candidate);
            is_rescued(&stack.ask(&read).await?)?;
            counts_rescued(stack, 5).await
        })
        .await
}

#[tokio::test]
async fn candidate_without_hosts_does_not_look_healthy() -> Result<()> {
    let hosts = "cluster_name: demo_v2\n        endpoints: ";
    let setup = rescue::setup(Feed::File, &format!("{SHOP}{RESCUE}"));
    setup
        .edit(hosts, &format!("{hosts}[] # "))
        .admin(String::new())
        .run(async |stack| {
            let log = stack.controller.process().log();
            ensure!(log.contains("rescue is not checked without --envoy-admin"));
            is_rescued(&stack.ask(&by_user("GET", "/shop/a")).await?)?;
            counts_rescued(stack, 1).await
        })
        .await
}

#[tokio::test]
async fn init_adds_a_rescue_of_one_attempt() -> Result<()> {
    let retries = "timeout: 15s, retry_policy: { retry_on: 5xx, num_retries: 2 } }";
    let setup = Setup::new(&format!("{SHOP}{RESCUE}"))
        .feed(Feed::File)
        .example(Example::Specifier);
    setup
        .edit("timeout: 15s }", retries)
        .run(async |stack| {
            let read = by_user("GET", "/shop/a");
            stack
                .on_every_worker(&read, |answer| {
                    (answer.echo()?.version == "v2")
                        .then_some(())
                        .context("the fallback answers")
                })
                .await?;
            ensure!(doctor(stack)?.contains("failed reads are not rescued"));

            init_and_restart(stack).await?;
            let findings = doctor(stack)?;
            ensure!(!findings.contains("rescue"), "{findings}");

            fail(&stack.v2, 1.0);
            stack.on_every_worker(&read, is_rescued).await?;
            fail(&stack.v1, 1.0);
            for (method, attempts) in [("POST", [0, 3]), ("GET", [1, 1])] {
                let upstreams = [&stack.v1, &stack.v2];
                upstreams.into_iter().for_each(Upstream::reset_counts);
                ensure!(stack.ask(&by_user(method, "/shop/a")).await?.status == 500);
                ensure!(
                    upstreams.map(|upstream| upstream.counts().total) == attempts,
                    "{method}"
                );
            }
            Ok(())
        })
        .await
}

#[tokio::test]
async fn internal_redirect_hides_no_rescue() -> Result<()> {
    let setup = rescue::setup(Feed::File, &format!("{SHOP}{RESCUE}"));
    setup
        .edit("timeout: 15s }", "internal_redirect_policy: {} }")
        .run(async |stack| {
            let _stable = Misbehaving::in_place_of(&stack.v1, |_, _| Conduct::Redirect).await?;
            let _candidate = Misbehaving::in_place_of(&stack.v2, |path, _| {
                Conduct::Status(if path == "/shop/a" { 200 } else { 500 })
            })
            .await?;
            ensure!(stack.ask(&by_user("GET", "/shop/old")).await?.status == 200);
            counts_rescued(stack, 1).await
        })
        .await
}

async fn open_breaker_is_shown_and_the_release_fails_back(feed: Feed) -> Result<()> {
    Stack::fed(feed, &format!("{SHOP}{BREAKER}"), async |stack| {
        let _load = loaded(stack).await?;
        prints(stack, &["status", "shop"], "closed").await?;
        fail(&stack.v2, 1.0);
        has_metric(
            stack,
            r#"ombre_release_local_breaker_open{service="shop"} 1"#,
        )
        .await?;
        prints(
            stack,
            &["status", "shop"],
            "open: v1 serves the users of v2",
        )
        .await?;
        let now = phase(stack, "failed_back").await?;
        ensure!(
            text(&now, "/why").contains("its local breaker was open"),
            "{now:#}"
        );
        Ok(())
    })
    .await
}

#[tokio::test]
async fn breaker_opens_and_closes_without_the_controller() -> Result<()> {
    let policy = format!("{SHOP}{BREAKER}").replace("weight: 50", "weight: 100");
    Stack::with(&policy, async |stack| {
        stack.controller.kill()?;
        let start = |shots| Load::start(stack.envoy.address(), CONNECTIONS, PACE, shots);
        let bot = |ask| vec![Shot::new("bot", ask, None)];
        fail(&stack.v2, 1.0);
        for (name, shots, stable) in [
            ("one user", bot(by_user("GET", "/shop/a")), 0.0),
            ("no user", bot(Ask::get("/shop/a")), 0.0),
            ("a shared outage", users(), 1.0),
        ] {
            fail(&stack.v1, stable);
            let load = start(shots)?;
            serves(&stack.v2, 200).await?;
            load.stop().await?;
            ensure!(short_circuited(stack).await? == 0, "{name}");
        }
        fail(&stack.v1, 0.0);
        fail(&stack.v2, 0.0);
        let _load = start(users())?;
        serves(&stack.v2, 100).await?;

        fail(&stack.v2, 1.0);
        serves(&stack.v1, 100).await?;
        stack.v2.reset_counts();
        serves(&stack.v1, 600).await?;
        let probes = stack.v2.counts().total;
        ensure!(
            (1..30).contains(&probes) && short_circuited(stack).await? > 600,
            "{probes}"
        );
        stack
            .on_every_worker(&by_user("GET", "/shop/a"), |answer| {
                ensure!(
                    answer.decision("reason") == Some("breaker")
                        && answer.header("cache-control") == Some("private")
                );
                Ok(())
            })
            .await?;
        let wants_v2 = by_user("GET", "/shop/a").header("x-api-version", "2");
        let answer = stack.ask(&wants_v2).await?;
        ensure!(answer.status == 500 && answer.decision("version") == Some("v2"));

        fail(&stack.v2, 0.0);
        serves(&stack.v2, 200).await
    })
    .await
}
