//! Sixty seconds of junk, commands, event clients, made-up Envoys and TLS handshakes, as many as go, while one fail-back
//! after the other runs on a real Envoy. Each ends as it does without.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use ombre_tests::access;
use ombre_tests::client::Ask;
use ombre_tests::load::{Load, Shot};
use ombre_tests::poll::eventually;
use ombre_tests::ports::Port;
use ombre_tests::release::{CONNECTIONS, LONG, PACE, command, phase};
use ombre_tests::stack::{Setup, Stack};
use ombre_tests::test_ca::TestCa;
use ombre_tests::upstream::Upstream;
use serde_json::{Value, json};

use super::attackers::{Attackers, VIEWERS};
use crate::operating::promises::shop;
use crate::operating::promises::writer::{Writer, owners};

const LENGTH: Duration = Duration::from_secs(60);
/// Changes that each fail-back applies to the stable version.
const CHANGES: u64 = 200;

/// The service that fails back, and one for the commands and the junk.
fn policy(applier: &Upstream) -> String {
    let release = |name: &str| {
        let address = applier.address();
        format!(
            r#"    rollout: {{ candidate: v2, weight: 100 }}
    degrade:
      sync_log: {{ apply_url: "http://{address}/{name}" }}
      evidence: {{ interval: 250ms, judge: 500ms }}
"#
        )
    };
    let other = r#"  - name: other
    routes: [{ name: other, path: /other }]
    versions: [{ name: v1, cluster: demo_v1 }, { name: v2, cluster: demo_v2 }]
    default: v1
    unit: [{ header: x-user-id }]
"#;
    shop("v1", &release("shop")) + other + &release("other")
}

/// One fail-back: the writes before it go to v2, then for a while to none, then to v1. Returns how long they were
/// refused.
async fn fail_back(stack: &Stack, applier: &Upstream, round: u64) -> Result<Duration> {
    command(stack, json!({ "set_weight": 100 })).await?;
    let write = Ask::new("POST", "/shop/a").header("x-user-id", "ann");
    eventually(LONG, "v2 takes writes", async || {
        let answer = stack.ask(&write).await?;
        ensure!(answer.echo()?.version == "v2", "{}", answer.seen());
        Ok(())
    })
    .await?;
    let writer = Writer::start(stack.envoy.address()).await?;
    let change = |number: u64| {
        let key = format!("{round}-{number}");
        json!({ "src_ver": "v2", "dst_ver": "v1", "pk": key, "payload": {}, "ts": number })
    };
    let changes: Vec<Value> = (0..CHANGES).map(change).collect();
    let (status, text) = stack
        .controller
        .post("/v1/services/shop/sync-log", &json!(changes))
        .await?;
    ensure!(status == 200, "{status}: {text}");
    command(stack, json!({ "rollback": { "force": false } })).await?;
    phase(stack, "failed_back").await?;
    eventually(LONG, "v1 takes writes", async || {
        let answer = stack.ask(&write).await?;
        ensure!(answer.echo()?.version == "v1", "{}", answer.seen());
        Ok(())
    })
    .await?;
    // The writer's next write is after this one.
    tokio::time::sleep(Duration::from_millis(50)).await;
    let periods = writer.stop().await?;
    ensure!(owners(&periods) == ["v2", "none", "v1"], "{periods:?}");
    let applied = applier.counts().paths.get("/shop").copied();
    ensure!(applied == Some(CHANGES * round), "applied: {applied:?}");
    let refused = periods.get(1).map(|period| period.to - period.from);
    Ok(refused.unwrap_or_default())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bombarded_fail_backs_end_as_without() -> Result<()> {
    let applier = Upstream::start("applier", ([127, 0, 0, 1], 0).into()).await?;
    let dir = tempfile::tempdir()?;
    let path = |name: &str| dir.path().join(name).display().to_string();
    let ca = TestCa::new()?;
    std::fs::write(path("clients.pem"), ca.pem())?;
    ca.issue(dir.path(), "server", "ombre")?;
    let delivery = Port::free()?.address();
    std::fs::write(path("access.yaml"), access::file(&[VIEWERS]))?;
    let arguments = [
        ["--access", &path("access.yaml")],
        ["--delivery-listen", &delivery.to_string()],
        ["--delivery-tls-cert", &path("server.pem")],
        ["--delivery-tls-key", &path("server.key")],
        ["--delivery-tls-client-ca", &path("clients.pem")],
    ];
    let setup = Setup::new(&policy(&applier)).arguments(arguments.as_flattened());
    setup
        .run(async |stack| {
            phase(stack, "stable").await?;
            let alone = fail_back(stack, &applier, 1).await?;
            println!("alone: writes refused for {} ms", alone.as_millis());

            let shots = vec![Shot::new("read", Ask::get("/shop/a"), None)];
            let load = Load::start(stack.envoy.address(), CONNECTIONS, PACE, shots)?;
            let attackers = Attackers::start(&stack.controller, delivery, &ca).await?;
            let start = Instant::now();
            let mut round = 1;
            while start.elapsed() < LENGTH {
                round += 1;
                let refused = fail_back(stack, &applier, round).await?;
                println!("bombarded: refused for {} ms", refused.as_millis());
            }
            println!("{}", attackers.stop().await);
            let report = load.stop().await?;
            println!("{}", report.line());
            report.check()?;
            stack.controller.process().check()
        })
        .await
}
