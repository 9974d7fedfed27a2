//! Checks this build against the fixtures of every release.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use ombre_tests::binaries;
use ombre_tests::poll::SOON;
use tokio::time::sleep;

use super::facts::{self, Facts};
use super::fixtures::{self, TRANSCRIPT, Transcript, list, name, output, releases};
use super::installation::Installation;
use super::removed::translated;
use super::{adoption, failovers};

/// The most missing facts that a report lists for one step.
const SHOWN: usize = 20;

/// Each release has tests of its own, so that they run in parallel. `make test` runs the module `latest`.
macro_rules! replays {
    ($($module:ident: $release:literal $(+ $part:ident)*,)*) => {
        const RELEASES: &[&str] = &[$($release),*];
        /// What each release's folder holds.
        pub(super) const CONTENTS: &[&str] = &[$(concat!($release $(, " + ", stringify!($part))*)),*];

        $(mod $module {
            use super::*;

            #[tokio::test(flavor = "multi_thread")]
            async fn stored_state_opens_whole_and_moves_no_user() -> Result<()> {
                check_archives($release, "state.").await
            }

            $(replays!(@$part $release);)*
        })*

        #[tokio::test(flavor = "multi_thread")]
        async fn envoy_starts_from_a_released_last_known() -> Result<()> {
            check_last_known(RELEASES).await
        }
    };
    (@scenario $release:literal) => {
        #[tokio::test(flavor = "multi_thread")]
        async fn routes_commands_and_metrics_answer_as_released() -> Result<()> {
            check_archives($release, "scenario").await
        }
    };
    (@init $release:literal) => {
        #[tokio::test(flavor = "multi_thread")]
        async fn adopted_configuration_moves_no_user() -> Result<()> {
            adoption::check($release).await
        }

        #[tokio::test(flavor = "multi_thread")]
        async fn init_in_a_released_directory_moves_no_user() -> Result<()> {
            adoption::check_rerun($release).await
        }
    };
    (@migrated $release:literal) => {
        mod long {
            use super::*;

            #[tokio::test(flavor = "multi_thread")]
            async fn migrated_state_opens_whole_and_moves_no_user() -> Result<()> {
                check_archives($release, "state-from-").await
            }
        }
    };
    (@postgres $release:literal) => {
        #[tokio::test(flavor = "multi_thread")]
        async fn postgres_state_opens_whole_and_moves_no_user() -> Result<()> {
            check_archives($release, "state-postgres").await
        }
    };
    (@failovers $release:literal) => {
        #[tokio::test(flavor = "multi_thread")]
        async fn failovers_continue_from_each_stage() -> Result<()> {
            failovers::check($release).await
        }
    };
}

// The oldest release and the newest.
replays! {
    of_2df4c3a: "2df4c3a",
    latest: "1063fe3" + scenario + init + migrated + postgres + failovers,
}

mod long {
    use super::*;

    replays! {
        of_2144a06: "2144a06" + migrated + postgres,
        of_43b4065: "43b4065" + init + migrated + postgres,
        of_5e5d1f5: "5e5d1f5" + init + migrated + postgres,
        of_acedba2: "acedba2" + init + migrated + postgres,
        of_05c0a47: "05c0a47" + init + migrated + postgres,
        of_e95df50: "e95df50" + init + migrated + postgres + failovers,
        of_97e012e: "97e012e" + init + migrated + postgres + failovers,
        of_5aaa92b: "5aaa92b" + init + migrated + postgres + failovers,
    }
}

#[test]
fn every_archive_is_replayed() -> Result<()> {
    let replayed = CONTENTS.iter().chain(long::CONTENTS);
    assert_eq!(
        BTreeSet::from_iter(replayed.map(|it| (*it).to_owned())),
        BTreeSet::from_iter(releases()?.iter().map(|it| contents(it)))
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn state_that_the_last_release_migrated_opens() -> Result<()> {
    let (latest, earlier) = RELEASES.split_last().context("no release")?;
    for release in earlier {
        check_archives(latest, &format!("state-from-{release}")).await?;
    }
    Ok(())
}

/// No route shows a release's declarations before its verdict, so a transcript cannot have them.
#[tokio::test(flavor = "multi_thread")]
async fn stored_declaration_reaches_the_verdict() -> Result<()> {
    let release = fixtures::root().join("5aaa92b");
    let dir = fixtures::unpack(&release.join("state.tar.gz"))?;
    let mut installation = Installation::start(dir).await?;
    installation.step("PROMOTE declared").await?;
    let promotions = "GET /v1/history?service=declared&kind=promoted";
    let verdict = installation.step(promotions).await?.text;
    ensure!(
        verdict.contains("Declared as intended: `field total`"),
        verdict
    );
    Ok(())
}

/// What a release's folder holds, as `replays!` lists it.
fn contents(release: &Path) -> String {
    let mut contents = name(release);
    for (part, prefix) in [
        ("scenario", "scenario"),
        ("init", "init"),
        ("migrated", "state-from-"),
        ("postgres", "state-postgres"),
        ("failovers", "failovers"),
    ] {
        if list(release, prefix).is_ok() {
            contents += &format!(" + {part}");
        }
    }
    contents
}

async fn check_last_known(releases: &[&str]) -> Result<()> {
    let mut compared = 0;
    for release in releases.iter().map(|it| fixtures::root().join(it)) {
        let dir = fixtures::unpack(&release.join("state.tar.gz"))?;
        if !dir.path().join("ombre-run/last-known").exists() {
            continue;
        }
        let transcript: Transcript =
            serde_json::from_slice(&fs::read(dir.path().join(TRANSCRIPT))?)?;
        let mut installation = Installation::from_last_known(dir).await?;
        installation
            .step(r#"ASK GET /export ~ "status":404"#)
            .await?;
        for (step, facts) in transcript
            .iter()
            .filter(|(step, _)| step.starts_with("USERS"))
        {
            let found = installation.step(step).await?.facts;
            let missing = facts.difference(&found).next();
            ensure!(
                missing.is_none(),
                "{}: `{step}` lacks {missing:?}",
                name(&release)
            );
            compared += facts.len();
        }
    }
    ensure!(compared > 0, "no release has `last-known`");
    Ok(())
}

#[test]
fn released_policies_are_valid() -> Result<()> {
    for release in releases()? {
        for file in list(&release.join("policies"), "")? {
            // The other files are included by a policy.
            if fs::read_to_string(&file)?.contains("apiVersion:") {
                output(Command::new(binaries::ombre()?).arg("validate").arg(file))?;
            }
        }
    }
    Ok(())
}

async fn check_archives(release: &str, prefix: &str) -> Result<()> {
    let mut report = String::new();
    let release = fixtures::root().join(release);
    for archive in list(&release, prefix)? {
        let place = format!("{}/{}", name(&release), name(&archive));
        for broken in replay(&release, &archive).await.context(place.clone())? {
            report += &format!("\n{place}: {broken}");
        }
    }
    ensure!(report.is_empty(), "this build breaks a release:{report}");
    Ok(())
}

/// Runs the steps of an archive, and describes each one that lacks a fact of the release.
async fn replay(release: &Path, archive: &Path) -> Result<Vec<String>> {
    let dir = fixtures::unpack(archive)?;
    let transcript: Transcript = serde_json::from_slice(&fs::read(dir.path().join(TRANSCRIPT))?)?;
    let superseded = fs::read_to_string(release.join("superseded.txt")).unwrap_or_default();
    let mut installation = Installation::start(dir).await?;
    let mut broken = Vec::new();
    for (step, recorded) in transcript {
        let Some(step) = translated(&step) else {
            continue;
        };
        let mut recorded: Facts = recorded.iter().filter_map(|it| translated(it)).collect();
        // A judgement has this part once a request of the release is reported, which the scenario does not wait for.
        if step.starts_with("POST /v1/services/shop/") && recorded.contains("$.judgement.breakdown")
        {
            installation.step("ASK GET /shop/a").await?;
            installation
                .step(r#"GET /v1/services/shop ~ "breakdown":{"#)
                .await?;
        }
        // A command returns before Envoy has its decision.
        if step.starts_with("USERS") {
            let is_current = r#"GET /v1/envoys ~ "behind_since":null"#;
            installation.step(is_current).await?;
        }
        // Old state raises new alerts, which push recorded entries off the first page.
        let step = step.replace("GET /v1/history |", "GET /v1/history?limit=1000 |");
        recorded.retain(|fact| !fixtures::lines(&superseded).any(|part| fact.contains(part)));
        let missing = missing_facts(&mut installation, &step, &recorded).await?;
        if !missing.is_empty() {
            let shown = Vec::from_iter(missing.iter().take(SHOWN).cloned()).join("\n    ");
            broken.push(format!(
                "`{step}`: {} gone or changed\n    {shown}",
                missing.len()
            ));
        }
    }
    Ok(broken)
}

/// Runs a step, and returns the recorded facts that its answer lacks. Metrics and tables lag behind requests, so these are
/// polled until they have every fact or the deadline passes.
async fn missing_facts(
    installation: &mut Installation,
    step: &str,
    recorded: &Facts,
) -> Result<Facts> {
    let lags = step.starts_with("METRICS") || step.ends_with("/endpoints");
    let deadline = Instant::now() + SOON;
    loop {
        let found = installation.step(step).await?.facts;
        let mut missing = recorded.clone();
        missing.retain(|fact| !facts::holds(fact, &found));
        if missing.is_empty() || !lags || Instant::now() > deadline {
            return Ok(missing);
        }
        for request in missing.iter().filter_map(|it| request_for_series(it)) {
            installation.ask(&request).await?;
        }
        sleep(Duration::from_millis(200)).await;
    }
}

/// A release has its series once one of its requests is reported. The scenario does not wait for that, and sends no request
/// to the last release of some services.
fn request_for_series(series: &str) -> Option<String> {
    let service = series
        .strip_prefix(r#"ombre_release_requests_total{service=""#)?
        .strip_suffix(r#"",side="stable",ending="ok"}"#)?;
    Some(match service {
        "api-v2" => "GET /api/a x-api-version:v2".to_owned(),
        _ => format!("GET /{service}/a x-user-id:ann"),
    })
}
