//! A release's failovers, one in each stage, continue under this build.
//!
//! The stages advance with time, so their answers cannot be replayed like a transcript. The archive has each failover's
//! start and its users instead.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use ombre_api::health::{ServiceHealth, VersionHealth};
use ombre_tests::client::{Ask, Connection};
use ombre_tests::poll::eventually;
use ombre_tests::upstream::Faults;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use super::fixtures;
use super::installation::Installation;

const RECORDED: &str = "failovers.json";
/// Enough users that each stage's share leaves some on both versions.
const USERS: usize = 40;
/// The longest wait before a try is a minute, and the return takes another 10 s.
const DEADLINE: Duration = Duration::from_secs(120);

/// The services of `failovers.yaml`, and the words by which the status describes their stage.
const STAGES: [(&str, &str); 5] = [
    ("degraded", "the next try is in"),
    ("trying", "a few that try"),
    ("reverted", "none of its clients is moved"),
    ("returning", "of its clients back"),
    ("moving", "'s clients first"),
];

/// This failover has an archive of its own, because it stays in its stage only while requests arrive.
const LIMITED: (&str, &str) = ("limited", "v1 is full, and serves");
/// The users of v2 that its stable version has room for.
const ROOM: usize = USERS * 3 / 5;

/// By service.
type Failovers = BTreeMap<String, Recorded>;

/// A failover at the moment when the controller was killed.
#[derive(Serialize, Deserialize)]
struct Recorded {
    began: u64,
    users_on_v2: BTreeSet<usize>,
}

pub(super) async fn check(release: &str) -> Result<()> {
    let release = fixtures::root().join(release);
    let archives = fixtures::list(&release, "failovers")?;
    try_join_all(archives.iter().map(|it| check_archive(it))).await?;
    Ok(())
}

async fn check_archive(archive: &Path) -> Result<()> {
    let dir = fixtures::unpack(archive)?;
    let recorded: Failovers = serde_json::from_slice(&fs::read(dir.path().join(RECORDED))?)?;
    ensure!(
        recorded.len() == STAGES.len() || recorded.keys().eq([LIMITED.0]),
        "a stage is missing"
    );
    users_keep_their_versions(dir, &recorded).await?;
    failovers_finish(fixtures::unpack(archive)?, &recorded).await
}

/// Envoy starts from `last-known`, without a controller that would advance the stages.
async fn users_keep_their_versions(dir: TempDir, recorded: &Failovers) -> Result<()> {
    let installation = Installation::from_last_known(dir).await?;
    // A try lets any user through, so its users are not fixed.
    for (service, failover) in recorded.iter().filter(|(name, _)| *name != "trying") {
        eventually(DEADLINE, "the users have their versions", async || {
            let found = users_on_v2(&installation, service).await?;
            ensure!(found == failover.users_on_v2, "{service}: {found:?}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}

async fn failovers_finish(dir: TempDir, recorded: &Failovers) -> Result<()> {
    let installation = Installation::start(dir).await?;
    if let Some(failover) = recorded.get(LIMITED.0) {
        // The controller may have moved further users by now.
        let found = users_on_v2(&installation, LIMITED.0).await?;
        ensure!(
            found.is_subset(&failover.users_on_v2),
            "{found:?} are on v2"
        );
    }
    installation.failing().set_faults(Faults::default());
    for (service, failover) in recorded {
        let health = health_of_v2(&installation, service).await?;
        let starts = Vec::from_iter(health.takeovers.iter().map(|period| period.began));
        ensure!(starts == [failover.began], "{service}: {health:?}");
        // Time alone ends the other two.
        if !["returning", "reverted"].contains(&service.as_str()) {
            let is_open = health.takeovers.iter().all(|it| it.ended.is_none());
            ensure!(is_open, "{service}: {health:?}");
        }
    }
    eventually(DEADLINE, "v2 has all its users back", async || {
        tokio::time::sleep(Duration::from_millis(500)).await;
        let mut counts = Vec::new();
        for service in recorded.keys() {
            counts.push(users_on_v2(&installation, service).await?.len());
        }
        ensure!(counts.iter().all(|it| *it == USERS), "{counts:?}");
        Ok(())
    })
    .await
}

pub(super) async fn record(release: &Path) -> Result<()> {
    record_limited(release).await?;
    record_stages(release).await
}

/// The stable version fails its own users too whenever it gets more than it has room for.
async fn record_limited(release: &Path) -> Result<()> {
    let dir = fixtures::with_policy("failovers.yaml")?;
    let installation = Installation::start(dir).await?;
    let (service, words) = LIMITED;
    eventually(DEADLINE, words, async || {
        users_asking_for(&installation, service, "v1").await?;
        let moved = USERS - users_on_v2(&installation, service).await?.len();
        installation.v1().set_faults(Faults {
            fail: (moved > ROOM).into(),
            ..Faults::default()
        });
        let health = in_stage(&installation, service, words).await?;
        let is_limited = health.moved_share > Some(0.0) && (1..=ROOM).contains(&moved);
        ensure!(is_limited, "{moved} users are moved: {health:?}");
        Ok(())
    })
    .await?;
    let archive = release.join("failovers-limited.tar.gz");
    store(installation, &[LIMITED], &archive).await
}

/// Brings about the longest stages first, so that they still last when the shortest begins.
async fn record_stages(release: &Path) -> Result<()> {
    let dir = fixtures::with_policy("failovers.yaml")?;
    let installation = Installation::start(dir).await?;
    installation.v2().set_faults(Faults {
        fail: 1.0,
        ..Faults::default()
    });
    // Without further requests, a try never ends.
    send_until(&installation, "trying", "the next try is in").await?;
    send_until(&installation, "degraded", "the next try is in 39s").await?;
    send_until(&installation, "returning", "the next try is in").await?;
    send_until(&installation, "reverted", "none of its clients is moved").await?;
    installation.v2().set_faults(Faults::default());
    send_until(&installation, "returning", "25% of its clients back").await?;
    send_until(&installation, "moving", "'s clients first").await?;
    eventually(DEADLINE, "Envoy moves the first users", async || {
        ensure!(users_on_v2(&installation, "moving").await?.len() < USERS);
        Ok(())
    })
    .await?;
    store(installation, &STAGES, &release.join("failovers.tar.gz")).await
}

/// Kills the controller, and archives what it leaves together with these failovers.
async fn store(
    mut installation: Installation,
    stages: &[(&'static str, &str)],
    archive: &Path,
) -> Result<()> {
    let mut starts = Vec::new();
    for &(service, words) in stages {
        let health = in_stage(&installation, service, words).await?;
        starts.push((service, health.takeovers.last().context(service)?.began));
    }
    installation.processes.clear();
    let mut recorded = BTreeMap::new();
    for (service, began) in starts {
        let users_on_v2 = users_on_v2(&installation, service).await?;
        recorded.insert(service, Recorded { began, users_on_v2 });
    }
    let dir = installation.dir.path();
    fs::write(dir.join(RECORDED), serde_json::to_vec(&recorded)?)?;
    fixtures::pack(dir, archive)
}

/// Sends requests for v2 until the status describes its stage with these words.
async fn send_until(installation: &Installation, service: &str, words: &str) -> Result<()> {
    eventually(DEADLINE, words, async || {
        users_on_v2(installation, service).await?;
        in_stage(installation, service, words).await.map(drop)
    })
    .await
}

async fn in_stage(
    installation: &Installation,
    service: &str,
    words: &str,
) -> Result<VersionHealth> {
    let health = health_of_v2(installation, service).await?;
    let message = health.message.as_deref().unwrap_or_default();
    ensure!(message.contains(words), "{service}: {message}");
    Ok(health)
}

async fn health_of_v2(installation: &Installation, service: &str) -> Result<VersionHealth> {
    #[derive(Deserialize)]
    struct Status {
        health: Vec<ServiceHealth>,
    }
    let answer = installation.request("GET /v1/status")?.send().await?;
    let status: Status = answer.json().await?;
    let services = status.health.into_iter();
    services
        .filter(|health| health.service == service)
        .flat_map(|health| health.versions)
        .find(|health| health.version == "v2")
        .with_context(|| format!("the status lacks v2 of {service}"))
}

async fn users_on_v2(installation: &Installation, service: &str) -> Result<BTreeSet<usize>> {
    users_asking_for(installation, service, "v2").await
}

/// Lets each user ask for a version, and returns those who get it.
async fn users_asking_for(
    installation: &Installation,
    service: &str,
    version: &str,
) -> Result<BTreeSet<usize>> {
    let mut connection = Connection::open(installation.envoy.address()).await?;
    let mut users = BTreeSet::new();
    for user in 0..USERS {
        let request =
            Ask::get(&format!("/{service}/{version}/a")).header("x-user-id", user.to_string());
        let answer = connection.ask(&request).await?;
        if answer.decision("version").with_context(|| answer.seen())? == version {
            users.insert(user);
        }
    }
    Ok(users)
}
