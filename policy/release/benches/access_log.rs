//! `bench/run log FILE [SALTS]`: replays an access log in the Common Log Format through simulated releases. The log is
//! spread evenly over the deadline, and a client's address is its user.
#![expect(
    clippy::expect_used,
    clippy::indexing_slicing,
    reason = "a benchmark that cannot go on must stop"
)]

#[expect(dead_code, reason = "the tests use the rest")]
#[path = "../tests/random.rs"]
mod random;
#[expect(dead_code, reason = "the tests use the rest")]
#[path = "../tests/user_worlds/site.rs"]
mod site;

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

use ombre_plan::outcomes::{Content, Ending, SampleLabel, Sampler};
use site::{Reply, Site, Verdict};

const SECONDS: usize = 300;
/// An endpoint is broken in turn if it has served more users than this.
const USERS: usize = 30;

struct Line {
    user: u64,
    request: String,
    /// Its endpoint and sections.
    scopes: Vec<String>,
    reply: Reply,
}

fn main() -> ExitCode {
    match measure() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}\nusage: bench/run log FILE [SALTS]");
            ExitCode::FAILURE
        }
    }
}

fn measure() -> Result<(), Box<dyn std::error::Error>> {
    let mut args = std::env::args().skip(1).filter(|arg| arg != "--bench");
    let bytes = std::fs::read(args.next().ok_or("no access log")?)?;
    let salts: u64 = args.next().map_or(Ok(1000), |salts| salts.parse())?;
    let text = String::from_utf8_lossy(&bytes);
    let mut clients = BTreeMap::new();
    let log = Vec::from_iter(text.lines().filter_map(|line| parse(line, &mut clients)));
    log.first().ok_or("no line has the Common Log Format")?;
    println!(
        "{} of {} lines, {} users",
        log.len(),
        text.lines().count(),
        clients.len()
    );
    report(
        "equal builds",
        (0..salts).map(|salt| release(&log, salt, "")),
    );

    let mut users = BTreeMap::<&str, BTreeSet<u64>>::new();
    for line in log.iter().filter(|line| line.reply.ending.is_success()) {
        for scope in &line.scopes {
            users.entry(scope).or_default().insert(line.user);
        }
    }
    users.retain(|_, users| users.len() > USERS);
    let broken = (0..salts).zip(users.keys().cycle());
    let title = format!("404 at one of {} endpoints and sections", users.len());
    report(
        &title,
        broken.map(|(salt, scope)| release(&log, salt, scope)),
    );
    Ok(())
}

fn parse<'t>(line: &'t str, clients: &mut BTreeMap<&'t str, u64>) -> Option<Line> {
    let mut parts = line.split('"').map(str::split_whitespace);
    let client = parts.next()?.next()?;
    let mut request = parts.next()?;
    let method = request.next()?;
    let path = request.next()?;
    let mut response = parts.next()?;
    let ending = match response.next()?.parse::<u16>().ok()? {
        304 => Ending::NotModified,
        300..400 => Ending::Redirect,
        401 => Ending::Unauthorized,
        403 => Ending::Forbidden,
        404 => Ending::NotFound,
        429 => Ending::TooMany,
        400..500 => Ending::ClientError,
        500.. => Ending::ServerError,
        _ => Ending::Ok,
    };
    let mut sampler = Sampler::default();
    sampler.locate(method.as_bytes(), path.as_bytes(), false);
    let endpoint = SampleLabel::parse(sampler.label("", ending))?.endpoint;
    let number = clients.len() as u64;
    Some(Line {
        user: *clients.entry(client).or_insert(number),
        request: format!("{method} {path}"),
        scopes: endpoint
            .sections()
            .chain([endpoint.name().to_owned()])
            .collect(),
        reply: Reply {
            remark: None,
            client_error: 400,
            content: Content::Html,
            ending,
            millis: 20,
            bytes: response.next()?.parse().unwrap_or(0),
        },
    })
}

/// A release whose candidate answers 404 in the scope `broken`.
fn release(log: &[Line], salt: u64, broken: &str) -> Site {
    let mut site = Site::new(salt, |_, _| {});
    for second in 0..3 * SECONDS {
        for index in log.len() * second / SECONDS..log.len() * (second + 1) / SECONDS {
            let line = &log[index % log.len()];
            let mut replies = [line.reply; 2];
            if line.scopes.iter().any(|scope| scope == broken) {
                replies[0].ending = Ending::NotFound;
            }
            site.send(Some(line.user), &line.request, replies);
        }
        site.tick();
        if site.verdict() != Verdict::Running {
            break;
        }
    }
    site
}

fn report(title: &str, sites: impl Iterator<Item = Site>) {
    let mut counts = BTreeMap::<&str, u32>::new();
    for site in sites {
        let outcome = match site.verdict() {
            Verdict::Promoted if site.was_suspect || !site.alerts.is_empty() => {
                "held, then promoted"
            }
            Verdict::Promoted => "promoted",
            Verdict::RolledBack => "rolled back",
            Verdict::Inconclusive => "inconclusive",
            Verdict::Running => "held",
        };
        *counts.entry(outcome).or_default() += 1;
    }
    let counts = Vec::from_iter(
        counts
            .iter()
            .map(|(outcome, count)| format!("{count} {outcome}")),
    );
    println!("{title}: {}", counts.join("; "));
}
