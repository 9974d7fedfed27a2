//! Fail-backs with a sync log, in each of which the leader has a fault, and the check of what they did.

use std::cell::RefCell;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, ensure};
use ombre_tests::controller::Controller;
use ombre_tests::poll::eventually;
use ombre_tests::release::{LONG, synced_policy, text};
use ombre_tests::upstream::{Faults, Upstream};
use ombre_tests::writes::{Writer, count};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::operating::several::three::{FAULTS, Three, command, with_three};

/// A fail-back is stored so often: frozen, draining, prepared, switched. No factor of it is one of the number of faults,
/// and so 20 rounds have every pair.
const TRANSITIONS: usize = 4;

/// Runs `body` with a policy that has a sync log, and with the server that applies it.
pub(crate) async fn with_sync_log(
    body: impl AsyncFnOnce(&mut Three<'_>, &Upstream) -> Result<()>,
) -> Result<()> {
    let log = Upstream::start("log", ([127, 0, 0, 1], 0).into()).await?;
    // So that the drain lasts long enough to be hit.
    log.set_faults(Faults {
        delay_ms: 100,
        ..Faults::default()
    });
    let policy = synced_policy(log.address(), "timeout: 20s, settle: 100ms");
    // Envoys push once a second.
    let policy = policy.replace("interval: 250ms, judge: 500ms", "interval: 1s");
    with_three(&policy, async |three| body(three, &log).await).await
}

/// Everybody has v2. It fails back, and the leader has a fault meanwhile. Returns how long nobody led.
pub(crate) async fn round(three: &mut Three<'_>, log: &Upstream, round: usize) -> Result<Duration> {
    let writers = three.envoys.map(Writer::start);
    command(&three.controllers, round, &json!({ "set_weight": 100 })).await?;
    for writer in &writers {
        writer.reaches("v2").await?;
    }
    let applied = log.counts().total;
    log_write(&three.controllers, round).await?;
    let (versions, owners) = ([three.v2, three.v1], RefCell::default());
    let took = tokio::select! {
        took = fail_back(three, &writers, round) => took?,
        counted = count(versions, &owners) => counted.map(|()| Duration::ZERO)?,
    };
    ensure!(log.counts().total > applied, "the logged write is lost");
    let owners = owners.into_inner();
    ensure!(
        owners == ["v2", "v1"],
        "two owners: writes went to {owners:?}"
    );
    check_history(three.leader(None).await?.1).await?;
    Ok(took)
}

async fn fail_back(three: &mut Three<'_>, writers: &[Writer], round: usize) -> Result<Duration> {
    let fault = *FAULTS.iter().cycle().nth(round).context("no fault")?;
    let (number, leader) = three.leader(None).await?;
    // A freeze can arrive between two writes, so let the count see some before it.
    for writer in writers {
        writer.reaches("v2").await?;
    }
    let rollback = json!({ "rollback": { "force": false } });
    command(&three.controllers, round, &rollback).await?;
    let at = transition(leader, round % TRANSITIONS).await?;
    let begun = Instant::now();
    let next = three.hit(number, fault).await?;
    let took = begun.elapsed();
    // The old leader comes back at once, or when all is over.
    if round.is_multiple_of(3) {
        transition(next, TRANSITIONS - 1).await?;
    }
    three.mend(number, fault).await?;
    let end = transition(three.leader(None).await?.1, TRANSITIONS - 1).await?;
    println!(
        "round {round}: {fault:?} when {at}, a leader after {took:.1?}, {end} after {:.1?}",
        begun.elapsed()
    );
    if end == "aborted" {
        command(&three.controllers, round + 1000, &rollback).await?;
    }
    for writer in writers {
        writer.reaches("v1").await?;
    }
    Ok(took)
}

/// Waits until a fail-back has come at least to this transition, and returns where it is.
async fn transition(leader: &Controller, number: usize) -> Result<&'static str> {
    let begun = Instant::now();
    loop {
        let now = leader.json("/v1/services/shop").await.unwrap_or_default();
        let reached = match text(&now, "/phase") {
            "freezing" => Some((0, "frozen")),
            "draining" => Some((1, "draining")),
            "preparing" => Some((2, "prepared")),
            "failed_back" => Some((3, "switched")),
            "aborted" => Some((3, "aborted")),
            _ => None,
        };
        if let Some((_, name)) = reached.filter(|(reached, _)| *reached >= number) {
            return Ok(name);
        }
        ensure!(
            begun.elapsed() < LONG,
            "the fail-back stands still: {now:#}"
        );
        sleep(Duration::from_millis(2)).await;
    }
}

/// Adds a write of v2 to the sync log, at any of these controllers until one has stored it.
async fn log_write(controllers: &[&mut Controller], round: usize) -> Result<()> {
    let now = SystemTime::UNIX_EPOCH.elapsed()?.as_millis() as u64;
    let key = format!("key-{round}");
    let batch = json!([{ "src_ver": "v2", "dst_ver": "v1", "pk": key, "payload": 1, "ts": now }]);
    let mut all = controllers.iter().cycle().skip(round);
    eventually(LONG, "a write is logged", async || {
        let controller = all.next().context("there is none")?;
        let path = "/v1/services/shop/sync-log";
        let (status, text) = controller.post(path, &batch).await?;
        ensure!(status == 200, "{status}: {text}");
        Ok(())
    })
    .await
}

/// Each move begins where the one before ended, as it does with one leader, and both commands of the round are there.
async fn check_history(controller: &Controller) -> Result<()> {
    let history = controller.json("/v1/history?service=shop").await?;
    let entries = history
        .get("entries")
        .and_then(Value::as_array)
        .context("no history")?;
    let details = |path| entries.iter().filter_map(move |entry| entry.pointer(path));
    let moves = details("/detail/transition");
    for (later, earlier) in moves.clone().zip(moves.skip(1)) {
        ensure!(
            text(later, "/from") == text(earlier, "/to"),
            "{later} follows {earlier}"
        );
    }
    let rollbacks =
        details("/detail/command").position(|command| command.get("set_weight").is_some());
    ensure!(
        matches!(rollbacks, Some(1 | 2)),
        "{rollbacks:?} rollbacks in this round"
    );
    Ok(())
}
