//! `deploy/compose` under a real Docker engine, which runs in the test's own namespaces and ends with them.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use ombre_tests::client::Ask;
use ombre_tests::load::{Load, Report, Shot};
use ombre_tests::poll::eventually;
use ombre_tests::process::{Group, Process};
use ombre_tests::{binaries, network};
use tempfile::TempDir;

/// A job may wait for several others.
const JOB: Duration = Duration::from_secs(400);

/// Starts a request of 10 s every second, and in the end prints the statuses that they got.
const REPORTS: &str = r#"echo [$(until [ -e ../evening ]; do
    curl -sd '' -o /dev/null -w '%{http_code}\n' -H "x-user-id: $(date +%s)" 127.0.0.1:8080/cgi-bin/report &
    sleep 1
done | sort -u)]"#;

struct Host {
    root: TempDir,
    started: usize,
}

impl Host {
    /// Returns the host and its engine.
    async fn new() -> Result<(Self, Process)> {
        let mut host = Self {
            root: tempfile::tempdir()?,
            started: 0,
        };
        fs::create_dir(host.dir())?;
        for name in ["compose.yaml", "envoy.yaml", "deploy", "stop"] {
            fs::copy(
                binaries::workspace().join("deploy/compose").join(name),
                host.dir().join(name),
            )?;
        }
        host.run("mount -t tmpfs tmpfs /run; mkdir ../cli-plugins; ln -s $DOCKER_PATH/docker-compose ../cli-plugins; echo '{\"deprecated-key-path\": \"/run/key.json\"}' > /run/daemon.json", "").await?;
        let engine = host.start(
            "exec dockerd --host $DOCKER_HOST --data-root /run/data --config-file /run/daemon.json",
        )?;
        host.prints("docker info", "Server Version")
            .await
            .with_context(|| engine.log_tail())?;
        let import = format!(
            "{}/tests/stand-in-images {} {} stable-alpine 1.29-alpine one broken cancelled slow unwanted fix",
            binaries::workspace().display(),
            binaries::envoy()?.display(),
            binaries::ombre()?.display()
        );
        host.run(&import, "").await?;
        Ok((host, engine))
    }

    fn dir(&self) -> PathBuf {
        self.root.path().join("compose")
    }

    fn start(&mut self, line: &str) -> Result<Process> {
        let docker = env::var("DOCKER_PATH").context("run tests/find-docker")?;
        let ombre = binaries::ombre()?.with_file_name("");
        let mut command = Command::new("sh");
        command
            .args(["-ec", line])
            .current_dir(self.dir())
            .env(
                "PATH",
                format!("{docker}:{}:{}", ombre.display(), env::var("PATH")?),
            )
            .env("DOCKER_HOST", "unix:///run/test-engine.sock")
            .env("DOCKER_CONFIG", self.root.path());
        self.started += 1;
        let log = self.root.path().join(format!("{}.log", self.started));
        Process::start("the shell", command, &log, Group::Shared)
    }

    async fn run(&mut self, line: &str, expected: &str) -> Result<()> {
        ends(self.start(line)?, 0, expected).await
    }

    async fn prints(&mut self, line: &str, expected: &str) -> Result<()> {
        self.run(
            &format!("until {line} | grep '{expected}'; do sleep 1; done"),
            expected,
        )
        .await
    }

    fn job(&mut self, options: &str) -> Result<Process> {
        self.start(&format!("exec ombre release checkout {options} --ready / --verify-build --stop ./stop -- ./deploy"))
    }

    /// Checks that home serves this build, and that the canary does not run.
    async fn rests_on(&mut self, build: &str) -> Result<()> {
        self.prints("curl -s 127.0.0.1:8080", build).await?;
        self.run(
            "ombre status checkout",
            &format!("build {build} on home is stable"),
        )
        .await?;
        self.run(
            "echo [$(docker compose ps --all --services | sort)]",
            "[envoy home ombre]",
        )
        .await
    }
}

async fn ends(mut process: Process, code: i32, expected: &str) -> Result<()> {
    let status = eventually(JOB, expected, async || process.ended()?.context("it runs")).await;
    let log = process.log();
    eprint!("{log}");
    ensure!(
        status?.code() == Some(code) && log.contains(expected),
        "not {code} and `{expected}`"
    );
    Ok(())
}

fn load(method: &'static str, path: &str, connections: usize) -> Result<Load> {
    let shots = (0..500).map(|user| {
        Shot::new(
            path,
            Ask::new(method, path).header("x-user-id", user.to_string()),
            None,
        )
    });
    Load::start(
        ([127, 0, 0, 1], 8080).into(),
        connections,
        Duration::from_millis(100),
        shots.collect(),
    )
}

/// Runs the manual's commands, with a shorter deadline.
async fn follow_the_manual(host: &mut Host) -> Result<()> {
    let page = fs::read_to_string(binaries::workspace().join("docs/start/install.md"))?;
    let block = page
        .split("```")
        .find(|block| block.contains("docker compose up"));
    let script = block
        .and_then(|it| it.strip_prefix("sh"))
        .context("no commands")?;
    let script = script.replace(
        "\necho",
        "\nsed -i 's/within: 5m/within: 40s/' policy.yaml\necho",
    );
    host.run(
        &format!("{script}kill $!"),
        "is promoted, and stable on home",
    )
    .await?;
    host.run("docker compose up --detach ombre envoy home", "")
        .await?;
    host.rests_on("1.29-alpine").await?;
    host.run(
        "docker compose down; echo [$(docker ps --all --quiet)]",
        "[]",
    )
    .await?;
    host.run("docker compose up --detach", "").await?;
    host.prints("ombre doctor", "all Envoys are up to date")
        .await?;
    host.rests_on("1.29-alpine").await
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn team_loses_only_what_its_broken_build_fails() -> Result<()> {
        if !network::is_own_with(&["--mount", "--pid", "--fork", "--kill-child", "--mount-proc"])? {
            return Ok(());
        }
        let (mut host, _engine) = Host::new().await?;
        follow_the_manual(&mut host).await?;
        let reads = load("GET", "/", 2)?;
        let writes = load("POST", "/cgi-bin/save", 1)?;
        let reports = host.start(REPORTS)?;

        let mut commit = async |build| {
            let job = host.job(&format!("--build {build}"))?;
            host.prints("ombre status checkout", &format!(" {build}"))
                .await?;
            anyhow::Ok(job)
        };
        let one = commit("one").await?;
        let broken = commit("broken").await?;
        let cancelled = commit("cancelled").await?;
        let slow = commit("slow").await?;
        ends(one, 0, "build one is promoted, and stable on home").await?;
        ends(broken, 2, "POST /cgi-bin/save -> 500").await?;
        host.prints(
            "ombre status checkout",
            "build cancelled on canary is the candidate",
        )
        .await?;
        host.run(&format!("kill {}", cancelled.id()), "").await?;
        ends(cancelled, 2, "interrupted").await?;
        ends(slow, 0, "build slow is promoted, and stable on home").await?;
        host.rests_on("slow").await?;

        let unwanted = host.job("--build unwanted")?;
        host.prints("ombre history checkout", "build unwanted weight")
            .await?;
        ends(
            host.job("--build fix --urgent")?,
            0,
            "build fix is promoted",
        )
        .await?;
        ends(unwanted, 2, "was replaced by build fix").await?;
        host.rests_on("fix").await?;
        ends(host.job("--undo --build one")?, 0, "build one is promoted").await?;
        host.rests_on("one").await?;

        host.run("touch ../evening", "").await?;
        ends(reports, 0, "[200]").await?;
        // Only the broken build answers 500. Envoy's own errors are 503 and 504.
        for (load, expected) in [(reads, &[200][..]), (writes, &[200, 500])] {
            let Report { sent, statuses, .. } = load.stop().await?;
            eprintln!("{sent} requests: {statuses:?}");
            ensure!(statuses.keys().eq(expected) && statuses.values().sum::<u64>() == sent);
        }
        host.run("docker compose down", "").await
    }
}
