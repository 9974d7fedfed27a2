//! A fake controller. It sends one policy to the poller, and then nothing newer. The real controller would
//! read Envoy's statistics every second, which would count as Envoy's time.

use std::fs;
use std::io::Write;
use std::net::SocketAddr;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use ombre_language::compile::compile;
use ombre_language::load::load_text;
use ombre_language::policy::SlotTables;
use ombre_plan::decisions::DecisionTable;
use ombre_plan::document::{Kind, Revision, seal};
use ombre_plan::experiments::UnitKey;
use ombre_plan::outcomes::{Ending, Report};
use ombre_tests::process::{Group, Process};

use super::load::read;
use super::upstream::{body, serve};

/// How long another release may take to serve its first document.
const SOON: Duration = Duration::from_secs(20);
const HOLD: Duration = Duration::from_secs(30);

/// The requests of the demo's service that a filter has reported as answered by the version that it chose.
#[derive(Clone, Default)]
pub(crate) struct Successes(Arc<AtomicU64>);

impl Successes {
    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    fn add(&self, report: &Report) {
        let outcomes = report
            .batch
            .service("shop")
            .flat_map(|(.., tally)| tally.outcomes());
        for (_, count) in outcomes.filter(|(outcome, _)| outcome.ending == Ending::Ok) {
            self.0.fetch_add(count, Ordering::Relaxed);
        }
    }
}

/// The sealed document of a policy.
pub(crate) fn sealed(text: String) -> Result<Vec<u8>> {
    let loaded = load_text(&text);
    let policy = loaded.map_err(|problems| anyhow!("{problems}"))?.policy;
    let mut slots = policy.slots(&SlotTables::default());
    slots.secret = Some(UnitKey::new([7; 16]));
    let plan = compile(&policy, &slots);
    let first = Revision::new(1);
    let body = plan.encode(&DecisionTable::default());
    Ok(seal(Kind::Policy, first, first, &body))
}

/// The sealed document of a policy as another release makes it: asked of its program `ombre`, as a filter asks.
pub(crate) fn sealed_by(ombre: &Path, text: &str) -> Result<Vec<u8>> {
    let dir = tempfile::Builder::new().prefix("ombre-bench-").tempdir()?;
    let [policy, socket, log] =
        ["policy.yaml", "run/socket", "log"].map(|name| dir.path().join(name));
    fs::write(&policy, text)?;
    let mut command = Command::new(ombre);
    command.args(["serve", "--listen", "127.0.0.1:0", "--policy"]);
    command.arg(&policy).arg("--local-socket").arg(&socket);
    command.arg("--state-dir").arg(dir.path().join("state"));
    let mut controller = Process::start("ombre", command, &log, Group::Shared)?;
    let deadline = Instant::now() + SOON;
    loop {
        controller.check()?;
        match first_document(&socket) {
            Ok(document) => return Ok(document),
            Err(error) if Instant::now() > deadline => {
                return Err(error.context("the other release serves no document"));
            }
            Err(_) => thread::sleep(Duration::from_millis(50)),
        }
    }
}

fn first_document(socket: &Path) -> Result<Vec<u8>> {
    const BODY: &str = r#"{"after":0}"#;
    let mut stream = UnixStream::connect(socket)?;
    stream.set_read_timeout(Some(SOON))?;
    let length = BODY.len();
    write!(
        stream,
        "POST /v1/delivery/policy HTTP/1.1\r\nhost: controller\r\ncontent-type: application/json\r\ncontent-length: {length}\r\n\r\n{BODY}"
    )?;
    let mut buffer = Vec::new();
    let answer = read(&mut stream, &mut buffer)?;
    ensure!(answer.status == 200, "status {}", answer.status);
    Ok(buffer.split_off(answer.body))
}

/// Serves the document.
pub(crate) fn start(sealed: Vec<u8>, successes: Successes) -> Result<SocketAddr> {
    serve(move |stream, request| {
        if let Some(Ok(report)) = body(request).map(Report::decode) {
            successes.add(&report);
        }
        if request.starts_with(b"POST /v1/delivery/outcomes ")
            || request.starts_with(b"POST /v1/delivery/observations ")
        {
            return stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n");
        }
        let is_first = request.ends_with(b"{\"after\":0}");
        if is_first && request.starts_with(b"POST /v1/delivery/policy ") {
            write!(
                stream,
                "HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n",
                sealed.len()
            )?;
            return stream.write_all(&sealed);
        }
        thread::sleep(HOLD);
        stream.write_all(b"HTTP/1.1 304 Not Modified\r\n\r\n")
    })
}
