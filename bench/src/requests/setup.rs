//! The test setup in which requests are measured: one Envoy with a listener per case, the upstreams behind
//! it, and the servers from which the pollers fetch policies. For timing, Envoy has one worker.

mod config;

use std::fs;
use std::net::SocketAddr;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use ombre_tests::ports::Port;
use ombre_tests::process::{Group, Process};
use ombre_tests::{binaries, module};
use tempfile::TempDir;

use super::cases::{Case, Kind, Policy};
use super::delivery::Successes;
use super::{load, processor};

const SOON: Duration = Duration::from_secs(60);
const PROBE: &[u8] = b"GET /shop/probe HTTP/1.1\r\nhost: x\r\nx-user-id: probe\r\n\r\n";

/// The server that answers the requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Answers {
    /// A local upstream: the full cost of a request in use.
    Upstream,
    /// Envoy itself: the clusters have no hosts, so Envoy answers 503 after the cluster is chosen. Without
    /// the cost of an upstream, the difference between filters is clearer.
    Envoy,
}

/// The running programs. Dropping it ends them.
pub(crate) struct Setup {
    process: Process,
    /// The external processor, if a case has one.
    processor: Option<(Process, Port)>,
    listeners: Vec<Port>,
    /// In the order of the cases.
    pub(super) successes: Vec<Successes>,
    answers: Answers,
    _dir: TempDir,
}

impl Answers {
    /// The status of every answer.
    pub(crate) const fn status(self) -> u16 {
        match self {
            Self::Upstream => 200,
            Self::Envoy => 503,
        }
    }

    /// The title in tables and plots.
    pub(crate) const fn title(self) -> &'static str {
        match self {
            Self::Upstream => "with a local upstream",
            Self::Envoy => "without an upstream",
        }
    }

    /// The name in files and JSON.
    pub(crate) const fn key(self) -> &'static str {
        match self {
            Self::Upstream => "upstream",
            Self::Envoy => "alone",
        }
    }
}

impl Setup {
    /// Starts everything, and waits until every case is ready.
    pub(crate) fn start(cases: &[Case], answers: Answers, workers: usize) -> Result<Self> {
        let dir = tempfile::Builder::new().prefix("ombre-bench-").tempdir()?;
        let listeners: Result<Vec<Port>> = cases.iter().map(|_| Port::free()).collect();
        let listeners = listeners?;
        let processed = cases.iter().any(|case| case.kind == Kind::ExtProc);
        let processor = processed.then(|| processor::start(dir.path()));
        let processor = processor.transpose()?;
        let host = processor.as_ref().map(|(_, port)| port.address());
        let successes: Vec<_> = cases.iter().map(|_| Successes::default()).collect();
        let config = config::of(cases, &listeners, &successes, answers, host, dir.path())?;
        let path = dir.path().join("envoy.json");
        fs::write(&path, serde_json::to_string_pretty(&config)?)?;
        let mut command = Command::new(binaries::envoy()?);
        command.args([
            "--concurrency",
            &workers.to_string(),
            "--log-level",
            "warning",
            "--use-dynamic-base-id",
            "-c",
        ]);
        command.arg(&path).env(module::SEARCH_PATH, dir.path());
        let log = dir.path().join("envoy.log");
        let process = Process::start("envoy", command, &log, Group::Shared)?;
        let mut setup = Self {
            process,
            processor,
            listeners,
            successes,
            answers,
            _dir: dir,
        };
        setup.wait(cases)?;
        Ok(setup)
    }

    /// The addresses of the cases, in their order.
    pub(crate) fn listeners(&self) -> impl Iterator<Item = SocketAddr> {
        self.listeners.iter().map(Port::address)
    }

    pub(crate) const fn answers(&self) -> Answers {
        self.answers
    }

    /// The process id of Envoy.
    pub(crate) fn envoy(&self) -> u32 {
        self.process.id()
    }

    /// The process id of the external processor, if this case has one.
    pub(crate) fn processor_id(&self, case: &Case) -> Option<u32> {
        let processor = self.processor.as_ref();
        let processor = processor.filter(|_| case.kind == Kind::ExtProc);
        processor.map(|(process, _)| process.id())
    }

    fn wait(&mut self, cases: &[Case]) -> Result<()> {
        let start = Instant::now();
        for (case, address) in cases.iter().zip(self.listeners().collect::<Vec<_>>()) {
            while let Err(error) = ready(case, address, self.answers) {
                self.process.check()?;
                if let Some((processor, _)) = &mut self.processor {
                    processor.check()?;
                }
                let late = format!(
                    "case `{}`: {error:#}\n{}",
                    case.name,
                    self.process.log_tail()
                );
                ensure!(start.elapsed() < SOON, late);
                thread::sleep(Duration::from_millis(20));
            }
        }
        Ok(())
    }
}

/// Whether the listener answers, and the filter of the case decides.
fn ready(case: &Case, address: SocketAddr, answers: Answers) -> Result<()> {
    let mut stream = load::connect(address)?;
    let mut buffer = Vec::new();
    if matches!(
        case.kind,
        Kind::Module {
            policy: Policy::Routing,
            ..
        }
    ) {
        std::io::Write::write_all(&mut stream, b"GET /ready/v9 HTTP/1.1\r\nhost: a\r\n\r\n")?;
        let status = load::read(&mut stream, &mut buffer)?.status;
        ensure!(
            (400..500).contains(&status),
            "no policy yet: status {status}"
        );
        return Ok(());
    }
    std::io::Write::write_all(&mut stream, PROBE)?;
    let answer = load::read(&mut stream, &mut buffer)?;
    ensure!(
        answer.status == answers.status(),
        "status {}",
        answer.status
    );
    let head = String::from_utf8_lossy(&buffer).to_ascii_lowercase();
    let decides = matches!(
        case.kind,
        Kind::Ombre(..)
            | Kind::Module { .. }
            | Kind::Lua { .. }
            | Kind::CountingLua
            | Kind::ExtProc
    );
    ensure!(
        !decides || head.contains("x-ombre-decision: route=shop"),
        "no decision:\n{head}"
    );
    Ok(())
}
