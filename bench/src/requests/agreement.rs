//! Checks that the compared cases decide the same before anything is timed. Sends 1,000 requests to ombre,
//! to the Lua scripts and to the external processor, and compares everything that the upstream receives.

use std::collections::BTreeSet;
use std::io::Write;
use std::net::{SocketAddr, TcpStream};

use anyhow::{Context, Result, ensure};

use super::cases::{self, Build, Case, Frame, Kind, Policy};
use super::load::{connect, read};
use super::mix;
use super::setup::Setup;

const REQUESTS: usize = 1000;

/// Compares the cases and returns the result as text.
///
/// # Errors
/// When a case differs that must not.
pub(crate) fn check(setup: &Setup, cases: &[Case]) -> Result<String> {
    let place = |case: &Case| cases.iter().position(|other| other.name == case.name);
    let listener = |case: &Case| setup.listeners().nth(place(case)?);
    let Some(ombre) = cases
        .iter()
        .find(|case| case.name == cases::DEMO)
        .and_then(listener)
    else {
        return Ok(String::new());
    };
    let requests = mix::drawn(REQUESTS);
    let due = received(ombre, &requests)?;
    let mut text = String::new();
    for case in cases {
        let address = listener(case).context("a case without a listener")?;
        let same = |other: &&(BTreeSet<String>, &BTreeSet<String>)| other.0 == *other.1;
        match case.kind {
            _ if matches!(case.frame, Frame::Guard | Frame::Twins) => {
                let upstream = |lines: &BTreeSet<String>| {
                    lines.iter().find(|it| it.starts_with("demo_v")).cloned()
                };
                let got = received(address, &requests)?;
                let is_same = got
                    .iter()
                    .zip(&due)
                    .all(|(got, due)| upstream(got).is_some() && upstream(got) == upstream(due));
                ensure!(is_same, "`{}` chooses other versions", case.name);
            }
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
                    cases::DEMO
                ));
            }
            Kind::Lua { own_hash: true } => {
                let got = received(address, &requests)?;
                let pairs: Vec<_> = got.into_iter().zip(&due).collect();
                let equal = pairs.iter().filter(same).count();
                // A request for a major gets the version of the rollout, so more than its reason depends on the hash.
                let cluster = |lines: &BTreeSet<String>| {
                    let mut lines = lines.iter();
                    lines
                        .find(|line| line.starts_with("x-ombre-cluster:"))
                        .cloned()
                };
                let moved = pairs
                    .iter()
                    .filter(|(got, due)| cluster(got) != cluster(due));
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
    }
    print!("{text}");
    Ok(text)
}

/// What the upstream received for each request: its name, and the header lines in any order.
fn received(address: SocketAddr, requests: &[Vec<u8>]) -> Result<Vec<BTreeSet<String>>> {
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
    Ok(body.lines().map(str::to_owned).collect())
}
