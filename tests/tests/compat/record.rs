//! Writes the archives of a release, for `tests/compat/record`.

use std::path::Path;
use std::process::Command;
use std::{env, fs};

use anyhow::Result;
use ombre_tests::binaries;

use super::facts::EMPTY;
use super::fixtures::{self, DUMP, TRANSCRIPT, Transcript, output};
use super::installation::{Installation, serve_takes};
use super::{adoption, failovers};

/// Facts that depend on which requests a tick saw, and on which check noticed them first. The OpenAPI document and the
/// stored history have these fields.
const JUDGED: [&str; 5] = [
    "judgement.latency.",
    "judgement.breakdown.routes[]",
    "judgement.findings[]",
    "ombre_release_latency_seconds{",
    "ombre_release_route_affected_ratio{",
];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "writes fixtures: run tests/compat/record"]
async fn record() -> Result<()> {
    let release = fixtures::root().join(env::var("OMBRE_RECORD")?);
    let fresh = || fixtures::with_policy("policy.yaml");
    let mut installation = Installation::start(fresh()?).await?;
    let mut scenario = transcript(&mut installation, "scenario.txt").await?;
    // Timing decides which phases a fail-back passes. The stored history has their fields.
    for (_, facts) in &mut scenario {
        facts.retain(|fact| !fact.contains(".detail.state.phase."));
    }
    pack(fresh()?.path(), &scenario, &release.join("scenario.tar.gz"))?;
    store(installation, &release.join("state.tar.gz")).await?;
    if serve_takes("--store")? {
        let dir = fresh()?;
        fs::write(dir.path().join(DUMP), "")?;
        let mut installation = Installation::start(dir).await?;
        transcript(&mut installation, "scenario.txt").await?;
        store(installation, &release.join("state-postgres.tar.gz")).await?;
    }
    adoption::record(&release).await?;
    failovers::record(&release).await?;
    for earlier in fixtures::releases()?.iter().filter(|it| **it != release) {
        let dir = fixtures::unpack(&earlier.join("state.tar.gz"))?;
        let archive = release.join(format!("state-from-{}.tar.gz", fixtures::name(earlier)));
        store(Installation::start(dir).await?, &archive).await?;
    }
    Ok(())
}

/// The steps of a file that the release supports, with their facts.
async fn transcript(installation: &mut Installation, file: &str) -> Result<Transcript> {
    let mut transcript = Transcript::new();
    for step in fixtures::lines(&fs::read_to_string(fixtures::root().join(file))?) {
        let mut outcome = installation.step(step).await?;
        // The state of an earlier release lacks the newer services, and Envoy's default route takes their users.
        if let Some(path) = step.strip_prefix("USERS ") {
            let answer = installation.ask(&format!("GET {path}")).await?;
            outcome.failed |= answer.get("version").is_none_or(|it| it.is_null());
        }
        if outcome.failed == step.starts_with('!') {
            outcome.facts.retain(|fact| !fact.ends_with(EMPTY));
            if step != "OPENAPI" && !step.starts_with("GET /v1/history |") {
                outcome
                    .facts
                    .retain(|fact| !JUDGED.iter().any(|part| fact.contains(part)));
            }
            transcript.push((step.to_owned(), outcome.facts));
        } else {
            let answer = outcome.text.lines().next().unwrap_or_default();
            println!("left out: {step}\n    {answer}");
        }
    }
    Ok(transcript)
}

/// Kills the controller, and archives what it leaves together with what it answered last.
async fn store(mut installation: Installation, archive: &Path) -> Result<()> {
    let transcript = transcript(&mut installation, "stored.txt").await?;
    installation.processes.clear();
    let dir = installation.dir.path();
    if let Some(postgres) = &installation.postgres {
        let mut pg_dump = Command::new(binaries::postgres()?.with_file_name("pg_dump"));
        let dump = output(pg_dump.args(["--no-owner", &postgres.url()]))?;
        let host = output(Command::new("uname").arg("-n"))?;
        let dump = ['\t', '\n'].iter().fold(dump, |dump, before| {
            let name = format!("{before}{}:", host.trim());
            dump.replace(&name, &format!("{before}controller:"))
        });
        // These lines depend on the version of PostgreSQL.
        let versioned = [
            "--",
            "\\restrict",
            "\\unrestrict",
            "SET transaction_timeout",
        ];
        let lines = dump.split_inclusive('\n');
        let lines = lines.filter(|line| !versioned.iter().any(|start| line.starts_with(start)));
        fs::write(dir.join(DUMP), lines.collect::<String>())?;
    }
    pack(dir, &transcript, archive)
}

fn pack(dir: &Path, transcript: &Transcript, archive: &Path) -> Result<()> {
    fs::write(dir.join(TRANSCRIPT), serde_json::to_vec_pretty(transcript)?)?;
    fixtures::pack(dir, archive)
}
