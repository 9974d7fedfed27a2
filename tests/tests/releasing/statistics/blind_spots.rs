//! Options of a real Envoy and faults of a candidate that its statistics show badly: none of them looks like health.

use std::net::SocketAddr;

use anyhow::{Result, ensure};
use ombre_tests::client::Ask;
use ombre_tests::load::{Load, Shot};
use ombre_tests::poll::eventually;
use ombre_tests::release::{
    CONNECTIONS, LONG, PACE, SHOP, fails_back_for_errors, hold, release, text, users,
};
use ombre_tests::stack::{Setup, Stack};
use ombre_tests::upstream::{Faults, GRPC};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

const CUT: &str = "HTTP/1.1 200 OK\r\ncontent-length: 1000\r\n\r\nx";
const HINTED: &str = "HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 500 Error\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";

/// Half of the users get v2.
fn policy(steps: &str, latency: &str, interval: &str) -> String {
    format!(
        r#"{SHOP}    rollout: {{ candidate: v2, weight: 50, steps: [{steps}], hold: 5m }}
    degrade:
      sustained: {{ latency: {latency} }}
      evidence: {{ source: statistics, interval: {interval}, judge: {interval} }}
"#
    )
}

/// The controller has only what Envoy pushes.
fn setup(steps: &str, latency: &str) -> Setup {
    let setup = Setup::new(&policy(steps, latency, "500ms"))
        .statistics()
        .admin(String::new());
    setup.edit_output(
        r#"stats_flush_interval: "1s""#,
        "stats_flush_interval: 0.5s",
    )
}

fn ramp() -> Setup {
    setup("50, 100", "800ms")
}

/// An upstream that sends these bytes for every request, and closes the connection.
async fn sending(bytes: &'static str) -> Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    let answer = async move |stream: TcpStream| {
        let mut lines = BufReader::new(stream).lines();
        while lines.next_line().await?.is_some_and(|it| !it.is_empty()) {}
        lines.into_inner().write_all(bytes.as_bytes()).await
    };
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(answer(stream));
        }
    });
    Ok(address)
}

async fn with_candidate(setup: Setup, bytes: &'static str) -> Result<Setup> {
    let own = format!("port_value: {} ", sending(bytes).await?.port());
    Ok(setup.edit("port_value: 9002 ", &own))
}

/// The candidate fails back, because nearly all of these requests fail.
async fn fails_back(stack: &Stack, shots: Vec<Shot>) -> Result<()> {
    let load = Load::start(stack.envoy.address(), CONNECTIONS, PACE, shots)?;
    fails_back_for_errors(stack).await?;
    load.stop().await.map(drop)
}

/// Waits until both `ombre status` and `ombre doctor` have this text. Returns what the latter prints.
async fn named(stack: &Stack, cause: &str) -> Result<String> {
    let load = Load::start(stack.envoy.address(), CONNECTIONS, PACE, users())?;
    eventually(LONG, &format!("the status names {cause}"), async || {
        let status = stack.controller.json("/v1/status").await?;
        let needs = status.get("needs_person").map(ToString::to_string);
        let needs = needs.unwrap_or_default();
        ensure!(needs.contains(cause), "{needs}");
        Ok(())
    })
    .await?;
    let admin = format!("http://{}", stack.envoy.admin());
    let mut doctor = stack.controller.cli(&["doctor", "--envoy-admin", &admin])?;
    let found = String::from_utf8(doctor.output()?.stdout)?;
    // Findings fade without requests.
    load.stop().await?;
    ensure!(found.contains(cause), "{found}");
    Ok(found)
}

/// The status names the option, and `ombre doctor` finds fault with the Envoy.
async fn option_is_named(setup: Setup, option: &str) -> Result<()> {
    let check = async |stack: &mut Stack| {
        let found = named(stack, option).await?;
        ensure!(!found.contains("is configured correctly"), "{found}");
        let now = release(stack).await?;
        let errors = now.pointer("/judgement/stable/errors");
        ensure!(errors.is_none_or(|errors| errors == 0), "{now:#}");
        Ok(())
    };
    setup.run(check).await
}

#[tokio::test(flavor = "multi_thread")]
async fn candidate_that_cuts_answers_off_fails_back() -> Result<()> {
    let setup = with_candidate(ramp(), CUT).await?;
    setup.run(async |it| fails_back(it, users()).await).await
}

#[tokio::test(flavor = "multi_thread")]
async fn failing_grpc_method_fails_back() -> Result<()> {
    let option = "stats_for_all_methods";
    let setup = ramp().edit_output(&format!("{option}: false"), &format!("{option}: true"));
    let check = async |stack: &mut Stack| {
        stack.v2.set_faults(Faults {
            fail: 1.0,
            ..Faults::default()
        });
        let calls = (0..100).map(|user: u32| {
            let call = Ask::new("POST", "/shop/Add").header("content-type", GRPC);
            Shot::new("call", call.header("x-user-id", user.to_string()), None)
        });
        fails_back(stack, calls.collect()).await
    };
    setup.run(check).await
}

#[tokio::test(flavor = "multi_thread")]
async fn excluded_classes_are_named() -> Result<()> {
    let excluded =
        "stats_config:\n  stats_matcher: { exclusion_list: { patterns: [{ suffix: xx }] } }\n";
    option_is_named(
        ramp().edit_output("stats_config:\n", excluded),
        "upstream_rq_2xx",
    )
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn shadow_without_copies_is_named() -> Result<()> {
    let setup = setup("{ shadow: 50, for: 5m }, 50, 100", "800ms");
    option_is_named(setup, "request_mirror_policies").await
}

mod long {
    use ombre_tests::several::{add_to_envoy, another_controller, database};

    use super::*;

    const NAMES: &str = "use_tag_extracted_name: false";

    #[tokio::test(flavor = "multi_thread")]
    async fn unusable_sinks_are_named() -> Result<()> {
        for (option, value) in [("prefix", "envoy"), ("max_data_points_per_request", "8")] {
            let sink = format!("{NAMES}\n      {option}: {value}");
            option_is_named(ramp().edit_output(NAMES, &sink), &format!("`{option}`")).await?;
        }
        option_is_named(ramp().edit_output(NAMES, ""), NAMES).await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn router_without_statistics_is_named() -> Result<()> {
        let option = "dynamic_stats: false";
        let router = format!("v3.Router\n                      {option}");
        // Beside a bound service, the harness's own has a cluster that is counted without the router.
        option_is_named(ramp().unbound().edit("v3.Router", &router), option).await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn early_hints_do_not_halve_the_errors() -> Result<()> {
        let manager = "stat_prefix: traffic";
        let proxying = format!("{manager}\n                proxy_100_continue: true");
        let setup = with_candidate(ramp().edit(manager, &proxying), HINTED).await?;
        let check = async |stack: &mut Stack| {
            fails_back(stack, users()).await?;
            let now = release(stack).await?;
            ensure!(text(&now, "/why").contains("all "), "{now:#}");
            Ok(())
        };
        setup.run(check).await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn cut_answers_hold_behind_a_narrow_sink_filter() -> Result<()> {
        let narrow = ramp()
            .edit_output("[1-5]xx", "[345]xx")
            .edit_output("|upstream_(rq_timeout", "|none_(rq_timeout")
            .edit_output("(uptime|live)", "uptime");
        let check = async |stack: &mut Stack| {
            let found = named(stack, "end without a complete response").await?;
            ensure!(!found.contains("statistics that Envoys push"), "{found}");
            Ok(())
        };
        with_candidate(narrow, CUT).await?.run(check).await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn pushes_to_several_controllers_raise_no_alarm() -> Result<()> {
        let database = database()?;
        let store = ["--store", &database.url()];
        let check = async |stack: &mut Stack| {
            let second = another_controller(stack, "second", &store).await?;
            let third = another_controller(stack, "third", &store).await?;
            let others = [&second, &third].into_iter();
            add_to_envoy(&mut stack.envoy, &stack.controller, others).await?;
            let load = Load::start(stack.envoy.address(), CONNECTIONS, PACE, users())?;
            let mut problems = String::new();
            eventually(LONG, "many pushes are judged", async || {
                let now = stack.controller.json("/v1/services").await?;
                problems += text(&now, "/sources/0/error");
                let judged = release(stack).await?["judgement"]["stable"]["requests"].as_u64();
                ensure!(judged > Some(1500), "{judged:?}");
                Ok(())
            })
            .await?;
            ensure!(!problems.contains("stats_flush_interval"), "{problems}");
            load.stop().await.map(drop)
        };
        let setup = Setup::new(&policy("50, 100", "800ms", "1s"))
            .statistics()
            .admin(String::new());
        setup.arguments(&store).run(check).await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn missing_bucket_is_named() -> Result<()> {
        let check = async |stack: &mut Stack| {
            hold(stack).await?;
            stack.v2.set_faults(Faults {
                delay_ms: 130,
                ..Faults::default()
            });
            named(stack, "add the bucket 120").await?;
            let now = release(stack).await?.to_string();
            ensure!(now.contains("unknown slow"), "{now}");
            Ok(())
        };
        setup("50, 100", "120ms").run(check).await
    }
}
