//! No user meets a slot that is not ready.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use axum::Router;
use axum::http::{HeaderMap, StatusCode};
use ombre_tests::upstream::Upstream;

use super::home::{deployed, line, with_deploy, with_home};
use super::verdicts::replace;
use super::*;

const BOOT: Duration = Duration::from_secs(4);

/// Lets a slot's deploy command return a while before its server listens.
async fn boot_slowly(stack: &mut Stack, slot: &str) -> Result<()> {
    deployed(stack, &format!("{slot}=a")).await?;
    let block = stack.dir().join(format!("block-{slot}"));
    let server = if slot == "v1" {
        &mut stack.v1
    } else {
        &mut stack.v2
    };
    server.close();
    fs::remove_file(block)?;
    tokio::time::sleep(BOOT).await;
    *server = Upstream::start(slot, server.address()).await?;
    Ok(())
}

/// No rescue hides the loss of these.
fn writes(stack: &Stack) -> Result<Load> {
    let write = |user: u32| {
        let ask = Ask::new("POST", "/shop/a").header("x-user-id", user.to_string());
        Shot::new("user", ask, None)
    };
    let shots = (0..200).map(write).collect();
    Load::start(stack.envoy.address(), 4, PACE, shots)
}

async fn slow_boots_lose_nothing(setup: Setup) -> Result<()> {
    with_deploy(setup, async |stack| {
        let load = writes(stack)?;
        for block in ["block-v1", "block-v2"] {
            fs::write(stack.dir().join(block), "")?;
        }
        let _operator = promoter(stack)?;
        let job = start(stack, &line("--build a"))?;
        boot_slowly(stack, "v2").await?;
        boot_slowly(stack, "v1").await?;
        ends(job, 0, "stable on v1").await?;
        load.stop().await?.check()
    })
    .await
}

#[tokio::test]
async fn users_wait_for_a_slow_boot_of_either_slot() -> Result<()> {
    slow_boots_lose_nothing(quick("home: v1, watch: 1s")).await
}

/// A service whose slot `v2` has three more hosts, with these builds.
async fn with_four_hosts(builds: [&str; 3]) -> Result<(Setup, Vec<Upstream>)> {
    let mut hosts = Vec::new();
    for build in builds {
        hosts.push(Upstream::start(build, "127.0.0.1:0".parse()?).await?);
    }
    let endpoints = hosts.iter().map(|host| {
        let address = format!(
            "{{ address: 127.0.0.1, port_value: {} }}",
            host.address().port()
        );
        format!("{{ endpoint: {{ address: {{ socket_address: {address} }} }} }}, ")
    });
    let piece = "cluster_name: demo_v2\n        endpoints: [{ lb_endpoints: [";
    let four_hosts = format!("{piece}{}", String::from_iter(endpoints));
    Ok((quick("watch: 1s").edit(piece, &four_hosts), hosts))
}

/// The hosts start one after the other, and the job has no `--ready`.
async fn default_probe_waits_for_every_host(gap: Duration) -> Result<()> {
    let (setup, hosts) = with_four_hosts(["v2"; 3]).await?;
    hosts.iter().for_each(Upstream::close);
    with_deploy(setup, async |stack| {
        let load = writes(stack)?;
        let _operator = promoter(stack)?;
        let job = start(stack, &line("--build a"))?;
        deployed(stack, "v2=a").await?;
        let mut started = Vec::new();
        for host in &hosts {
            tokio::time::sleep(gap).await;
            started.push(Upstream::start("v2", host.address()).await?);
        }
        ends(job, 0, "stable on v2").await?;
        load.stop().await?.check()
    })
    .await
}

#[tokio::test]
async fn users_wait_for_hosts_that_start_one_by_one() -> Result<()> {
    default_probe_waits_for_every_host(BOOT).await
}

#[tokio::test]
async fn every_host_of_a_slot_must_have_the_build() -> Result<()> {
    let (setup, mut hosts) = with_four_hosts(["v2", "v2", "old"]).await?;
    let missed = hosts.pop().context("no host")?;
    with_deploy(setup, async |stack| {
        let load = traffic(stack)?;
        let _operator = promoter(stack)?;
        let job = "--build v2 --ready /up --verify-build";
        let once = line(&format!("{job} --ready-timeout 4s"));
        run(
            stack,
            &once,
            1,
            "the build's ID within 4s (last status: 200)",
        )
        .await?;

        missed.close();
        let booting = start(stack, &line(job))?;
        prints(stack, &["status", "shop"], "awaiting readiness of v2").await?;
        tokio::time::sleep(BOOT).await;
        let _booted = Upstream::start("v2", missed.address()).await?;
        ends(booting, 0, "use an ID of at least 6 characters").await?;
        ensure!(!missed.counts().paths.contains_key("/shop/a"));
        load.stop().await?.check()
    })
    .await
}

mod long {
    use super::*;

    #[tokio::test]
    async fn users_wait_for_a_host_that_takes_over_a_minute() -> Result<()> {
        default_probe_waits_for_every_host(Duration::from_secs(24)).await
    }

    #[tokio::test]
    async fn probes_arrive_over_xds() -> Result<()> {
        slow_boots_lose_nothing(quick("home: v1, watch: 1s").feed(Feed::Delta)).await
    }

    #[tokio::test]
    async fn requests_decide_when_the_default_probe_fails() -> Result<()> {
        with_home(async |stack| {
            let _load = traffic(stack)?;
            stack.v2.close();
            run(
                stack,
                &line("--build a --ready-timeout 3s"),
                2,
                "so its first requests decide",
            )
            .await
        })
        .await
    }

    #[tokio::test]
    async fn probe_waits_for_every_envoy_that_has_the_cluster() -> Result<()> {
        let cluster = "    - name: demo_v2\n";
        for (edited, code, outcome) in [
            (
                "    - name: demo_v2\n    - name: unused\n",
                1,
                "with a 2xx within 5s",
            ),
            ("    - name: unused\n", 3, "is the candidate on v2"),
        ] {
            with_home(async |stack| {
                let routes = (
                    "route_config:\n",
                    "route_config:\n                  validate_clusters: false\n",
                );
                let _other = stack
                    .another_envoy("edge-9", &[(cluster, edited), routes])
                    .await?;
                prints(stack, &["envoys"], "edge-9").await?;
                run(
                    stack,
                    &line("--build a --ready /up --ready-timeout 5s --timeout 9s"),
                    code,
                    outcome,
                )
                .await
            })
            .await?;
        }
        Ok(())
    }

    #[tokio::test]
    async fn slot_that_is_never_ready_gets_no_users() -> Result<()> {
        with_home(async |stack| {
            let load = traffic(stack)?;
            let _operator = promoter(stack)?;
            let job = |options| {
                line(&format!(
                    "{options} --ready http://shop.test/up --ready-timeout 5s"
                ))
            };
            stack.v2.set_forbidden(Some("/up"));
            run(
                stack,
                &job("--build a"),
                1,
                "with a 2xx within 5s (last status: 403); v1 serves all users",
            )
            .await?;
            stack.v2.set_forbidden(None);
            // Each upstream answers with the name of its slot, so only v2 runs a build of that name.
            run(
                stack,
                &job("--build other --verify-build"),
                1,
                "v2 did not answer the `--ready` URL with a 2xx and the build's ID",
            )
            .await?;
            let counts = stack.v2.counts();
            ensure!(
                counts.hosts.contains_key("shop.test") && !counts.paths.contains_key("/shop/a"),
                "{counts:?}"
            );
            run(
                stack,
                &job("--build v2 --verify-build"),
                1,
                "`$OMBRE_SLOT`?); build v2 on v2 serves all users",
            )
            .await?;
            deployed(stack, "v2=a v2=other v2=v2 v1=v2").await?;
            load.stop().await?.check()
        })
        .await
    }

    #[tokio::test]
    async fn probes_suit_an_application_that_checks_its_host_and_scheme() -> Result<()> {
        with_home(async |stack| {
            let error_mails = Arc::new(AtomicU32::new(0));
            let mails = Arc::clone(&error_mails);
            let application = async move |headers: HeaderMap| {
                let has = |name, value: &str| headers.get(name).is_some_and(|it| it == value);
                if !has("host", "shop.test") {
                    mails.fetch_add(1, Ordering::Relaxed);
                    return StatusCode::BAD_REQUEST;
                }
                match has("x-forwarded-proto", "https") {
                    true => StatusCode::OK,
                    false => StatusCode::MOVED_PERMANENTLY,
                }
            };
            replace(&stack.v2, Router::new().fallback(application)).await?;
            let visit = Shot::new("visit", Ask::get("/shop/a").host("shop.test"), None);
            let _load = Load::start(stack.envoy.address(), 1, PACE, vec![visit])?;
            // The failing test ends each job that has found its slot ready.
            let job = |options| line(&format!("--build a --smoke false{options}"));
            let plain = job(" --ready http://shop.test/up?key=s3cret --ready-timeout 5s");
            let redirected = start(stack, &plain)?;
            prints(stack, &["audit"], "probed v2 at http://shop.test/up (").await?;
            let last_known = stack.controller.local_socket().with_file_name("last-known");
            while prints(stack, &["status", "shop"], "")
                .await?
                .contains("awaiting")
            {
                ensure!(!String::from_utf8_lossy(&fs::read(&last_known)?).contains("s3cret"));
                tokio::time::sleep(BOOT / 10).await;
            }
            ends(redirected, 1, "with a 2xx within 5s (last status: 301)").await?;
            for options in [" --ready https://shop.test/up", ""] {
                run(stack, &job(options), 1, "testing build a on v2 failed").await?;
            }
            ensure!(error_mails.load(Ordering::Relaxed) == 0, "{error_mails:?}");
            Ok(())
        })
        .await
    }
}
