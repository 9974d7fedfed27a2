//! Checks that the compared cases decide and count the same before anything is timed. Sends 1,000 requests to ombre,
//! to the Lua scripts and to the external processor, and compares everything that the upstream receives.

use std::collections::BTreeSet;
use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::cases::{self, Build, Case, Frame, Kind, Policy};
use super::delivery::Successes;
use super::load::{connect, read};
use super::mix;
use super::setup::Setup;

const REQUESTS: usize = 1000;
const REPORTED: Duration = Duration::from_secs(20);
/// The request headers by which a script talks to its listener. ombre's filter needs none of them.
const FOR_LISTENER: [&str; 3] = [
    "x-ombre-cluster:",
    "x-ombre-vary:",
    "x-ombre-cache-control:",
];

/// Compares the cases and returns the result as text.
///
/// # Errors
/// When a case differs that must not.
pub(crate) fn check(setup: &Setup, cases: &[Case]) -> Result<String> {
    let place = |case: &Case| cases.iter().position(|other| other.name == case.name);
    let listener = |case: &Case| setup.listeners().nth(place(case)?);
    let named = |name| cases.iter().find(|case| case.name == name);
    let Some(reference) = named(cases::DEMO).or_else(|| named(cases::LUA_COUNTED)) else {
        return Ok(String::new());
    };
    let ombre = listener(reference).context("a case without a listener")?;
    let requests = mix::drawn(REQUESTS);
    let due = received(ombre, &requests)?;
    let decided = due.iter().filter(|lines| is_decided(lines)).count() as u64;
    let mut text = String::new();
    for (case, successes) in cases.iter().zip(&setup.successes) {
        let address = listener(case).context("a case without a listener")?;
        let same = |other: &&(BTreeSet<String>, &BTreeSet<String>)| other.0 == *other.1;
        match case.kind {
            _ if matches!(case.frame, Frame::NoService | Frame::Unmanaged) => {
                let got = received(address, &requests)?;
                ensure!(!got.iter().any(is_decided), "`{}` decides", case.name);
            }
            Kind::Ombre(policy @ (Policy::Idle | Policy::IdleMarked | Policy::Releasing), _)
            | Kind::Module {
                policy: policy @ (Policy::Idle | Policy::Releasing),
                ..
            } => {
                let own = received(address, &requests)?
                    .iter()
                    .filter(|lines| is_decided(lines))
                    .count();
                ensure!(
                    own >= decided as usize,
                    "`{}` decides only {own}",
                    case.name
                );
                if policy == Policy::Releasing {
                    wait_for(successes, own as u64 + 1)
                        .with_context(|| format!("case `{}`", case.name))?;
                }
            }
            Kind::Ombre(Policy::Counted | Policy::Bound | Policy::Protected, _)
            | Kind::Module {
                policy: Policy::Counted | Policy::Bound | Policy::Protected,
                ..
            } => {
                for (got, due) in received(address, &requests)?.iter().zip(&due) {
                    ensure!(
                        got == due,
                        "`{}` differs from {due:#?}\nby {got:#?}",
                        case.name
                    );
                }
                // The request that showed it to be ready counts too.
                wait_for(successes, decided + 1)
                    .with_context(|| format!("case `{}`", case.name))?;
                text.push_str(&format!(
                    "`{}`: decided as `{}`, and reported all {decided} requests of the service.\n\n",
                    case.name, reference.name
                ));
            }
            Kind::Module {
                policy: Policy::Routing,
                ..
            } => {
                let got = received(address, &requests)?;
                let is_same = got
                    .iter()
                    .zip(&due)
                    .all(|(got, due)| upstream(got).is_some() && upstream(got) == upstream(due));
                ensure!(is_same, "`{}` chooses other versions", case.name);
            }
            Kind::CountingLua if case.name == reference.name => {}
            // A build with its own controller is of another release, and may decide by other rules.
            Kind::Ombre(
                _,
                Some(Build {
                    controller: Some(_),
                    ..
                }),
            ) => {}
            Kind::Lua { own_hash: false }
            | Kind::CountingLua
            | Kind::ExtProc
            | Kind::Module {
                policy: Policy::Demo,
                ..
            }
            | Kind::Ombre(Policy::Demo, Some(_)) => {
                let got = received(address, &requests)?;
                for ((request, due), got) in requests.iter().zip(&due).zip(got) {
                    let request = String::from_utf8_lossy(request);
                    ensure!(
                        got == *due,
                        "`{}` differs for\n{request}\nfrom {due:#?}\nby {got:#?}",
                        case.name
                    );
                }
                text.push_str(&format!(
                    "`{}`: for all {REQUESTS} requests the upstream received the same as from `{}`.\n\n",
                    case.name,
                    reference.name
                ));
            }
            Kind::Lua { own_hash: true } => {
                let got = received(address, &requests)?;
                let pairs: Vec<_> = got.into_iter().zip(&due).collect();
                let equal = pairs.iter().filter(same).count();
                // A request for a major gets the version of the rollout, so more than its reason depends on the hash.
                let moved = pairs
                    .iter()
                    .filter(|(got, due)| upstream(got) != upstream(due));
                ensure!(
                    equal + moved.count() == REQUESTS,
                    "`{}` differs in more than the version of users",
                    case.name
                );
                text.push_str(&format!(
                    "`{}`: the same for {equal} of {REQUESTS} requests; the others get the other version.\n\n",
                    case.name
                ));
            }
            _ => {}
        }
        if case.kind == Kind::CountingLua {
            let (mut stream, mut answer) = (connect(address)?, Vec::new());
            stream.write_all(b"GET /health/ HTTP/1.1\r\nhost: a\r\n\r\n")?;
            read(&mut stream, &mut answer)?;
            let answer = String::from_utf8_lossy(&answer);
            let header = format!("x-bench-counted: {}\r\n", decided + 1);
            ensure!(
                answer.contains(&header),
                "`{}` lacks {header}{answer}",
                case.name
            );
        }
    }
    print!("{text}");
    Ok(text)
}

fn upstream(received: &BTreeSet<String>) -> Option<&String> {
    received.iter().find(|line| line.starts_with("demo_v"))
}

fn is_decided(received: &BTreeSet<String>) -> bool {
    received
        .iter()
        .any(|line| line.starts_with("x-ombre-decision:"))
}

fn wait_for(successes: &Successes, due: u64) -> Result<()> {
    let start = Instant::now();
    while successes.get() != due {
        ensure!(
            start.elapsed() < REPORTED,
            "{} successes were reported, not {due}",
            successes.get()
        );
        thread::sleep(Duration::from_millis(20));
    }
    Ok(())
}

/// What the upstream received for each request: its name, and the header lines in any order.
pub(super) fn received(address: SocketAddr, requests: &[Vec<u8>]) -> Result<Vec<BTreeSet<String>>> {
    let mut stream = connect(address)?;
    let each = requests.iter().map(|request| one(&mut stream, request));
    each.collect()
}

fn one(stream: &mut TcpStream, request: &[u8]) -> Result<BTreeSet<String>> {
    stream.write_all(request)?;
    let mut buffer = Vec::new();
    let answer = read(stream, &mut buffer)?;
    ensure!(answer.status == 200, "status {}", answer.status);
    let body = String::from_utf8_lossy(buffer.get(answer.body..).unwrap_or_default()).into_owned();
    let is_compared = |line: &&str| !FOR_LISTENER.iter().any(|name| line.starts_with(name));
    Ok(body
        .lines()
        .filter(is_compared)
        .map(str::to_owned)
        .collect())
}
