//! `bench/run scoreboard [FROM..TO] [ROW] [init|cap|no-deadline|statistics]`: what clients lose in simulated releases,
//! beside a plain deployment and no deployment. With a ROW, it runs only the rows whose names contain that. The ROW
//! `commits` prints the table of ordinary commits instead, `json [RATE]` that of changes in JSON, and `properties [RATE]` that
//! of access checks, encodings and few callers. `large [FILE]` prints that of a large API,
//! whose paths may come from a file with lines such as `GET /repos/{owner}/{repo}/issues/{id}`.
#![expect(
    clippy::expect_used,
    clippy::indexing_slicing,
    reason = "a benchmark that cannot go on must stop"
)]

#[path = "../tests/user_worlds/catalog.rs"]
mod catalog;
#[path = "../tests/user_worlds/commits.rs"]
mod commits;
#[path = "../tests/user_worlds/json_api.rs"]
mod json_api;
#[path = "../tests/user_worlds/large_api.rs"]
mod large_api;
#[path = "../tests/user_worlds/properties.rs"]
mod properties;
#[expect(dead_code, reason = "the tests use the rest")]
#[path = "../tests/random.rs"]
mod random;
#[path = "../tests/user_worlds/scenario.rs"]
mod scenario;
#[path = "../tests/user_worlds/scoreboard.rs"]
mod scoreboard;
#[path = "../tests/user_worlds/shipment.rs"]
mod shipment;
#[path = "../tests/user_worlds/site.rs"]
mod site;

use std::collections::BTreeMap;
use std::ops::Range;
use std::process::ExitCode;

use catalog::Catalog;
use json_api::{Api, Change};
use large_api::{Build, LargeApi};
use scenario::Clients::{Forge, Graphql, Nobody};
use scenario::Fault::{
    Crowded, Database, Dead, Endpoint, Form, GreedyPool, Healthy, Issues, Mutation, NoCors,
    Partial, Poisoned, Refusals, SlowQuery,
};
use scoreboard::Kind::{self, Any, Flapping, Noisy, OneUser, Steady, With};
use scoreboard::Score;
use site::{Site, Verdict};

const ROWS: [(&str, Kind); 23] = [
    ("stable is dead", Steady([Healthy, Dead])),
    ("stable fails some requests", Steady([Healthy, Partial])),
    ("stable fails one endpoint", Steady([Healthy, Endpoint])),
    ("candidate fails one endpoint", Steady([Endpoint, Healthy])),
    (
        "candidate refuses one endpoint",
        Steady([Refusals, Healthy]),
    ),
    ("candidate breaks a form", Steady([Form, Healthy])),
    (
        "candidate fixes one and breaks another",
        Steady([Endpoint, Endpoint]),
    ),
    ("candidate overloads stable", Steady([Healthy, Crowded])),
    (
        "candidate locks a shared database",
        Steady([SlowQuery, Healthy]),
    ),
    (
        "candidate takes a shared database's connections",
        Steady([GreedyPool, Healthy]),
    ),
    (
        "candidate corrupts stable's data",
        Steady([Healthy, Poisoned]),
    ),
    (
        "candidate fails every GraphQL call",
        With(Graphql(0.2), Database),
    ),
    (
        "candidate fails a rare GraphQL mutation",
        With(Graphql(0.0), Mutation),
    ),
    (
        "candidate loses a page with names in its path",
        With(Forge, Issues),
    ),
    ("candidate drops a CORS header", Steady([NoCors, Healthy])),
    ("candidate passes only its health check", With(Nobody, Dead)),
    (
        "equal, with 20% invalid GraphQL queries",
        With(Graphql(0.2), Healthy),
    ),
    (
        "equal, with rare GraphQL errors",
        With(Graphql(0.001), Healthy),
    ),
    ("equal, with names in paths", With(Forge, Healthy)),
    ("equal, one user fails on both", OneUser),
    ("equal, with noise", Noisy),
    ("equal, with a shared database that flaps", Flapping),
    ("any", Any(1000.0)),
];

fn main() -> ExitCode {
    if measure().is_none() {
        eprintln!("usage: bench/run scoreboard [FROM..TO] [ROW] [init|cap|no-deadline|statistics]");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

/// `None` for wrong arguments.
fn measure() -> Option<()> {
    let arguments = Vec::from_iter(std::env::args().skip(1).filter(|it| it != "--bench"));
    let argument =
        |position: usize, default| arguments.get(position).map_or(default, String::as_str);
    let (from, to) = argument(0, "0..1000").split_once("..")?;
    let seeds = from.parse().ok()?..to.parse().ok()?;
    if argument(1, "") == "commits" {
        print_commits(seeds);
        return Some(());
    }
    if argument(1, "") == "json" {
        print_json(seeds, argument(2, "20").parse().ok()?);
        return Some(());
    }
    if argument(1, "") == "properties" {
        print_properties(seeds, argument(2, "20").parse().ok()?);
        return Some(());
    }
    if argument(1, "") == "large" {
        let templates = match arguments.get(2) {
            Some(file) => Vec::from_iter(
                std::fs::read_to_string(file)
                    .ok()?
                    .lines()
                    .map(str::to_owned),
            ),
            None => catalog::templates(),
        };
        return (!templates.is_empty()).then(|| print_large(seeds, &templates));
    }
    let rows = Vec::from_iter(
        ROWS.iter()
            .filter(|(name, _)| name.contains(argument(1, ""))),
    );
    let site: fn(u64) -> Site = match argument(2, "init") {
        _ if seeds.is_empty() || rows.is_empty() => return None,
        "init" => |seed| Site::new(seed, |_, _| {}),
        "cap" => Site::capped,
        "no-deadline" => |seed| Site::new(seed, |_, terms| terms.within = None),
        "statistics" => |seed| {
            let mut site = Site::new(seed, |_, _| {});
            site.has_outcomes = false;
            site
        },
        _ => return None,
    };
    println!(
        "| World | Verdicts | Job, s | All users moved, s | Users harmed | Failures | Plain deployment | No deployment |"
    );
    println!("|{}", " --- |".repeat(8));
    for (name, kind) in rows {
        let mut groups = BTreeMap::<String, Vec<Score>>::new();
        for seed in seeds.clone() {
            let (scenario, score) = kind.play(seed, site(seed));
            if let Any(_) = kind {
                for (role, build) in ["candidate", "stable"].iter().zip(&scenario.builds) {
                    let group = format!("{name}, {role} {:?}", build.fault);
                    groups.entry(group).or_default().push(score.clone());
                }
            }
            groups.entry((*name).to_owned()).or_default().push(score);
        }
        groups.iter().for_each(|(name, scores)| print(name, scores));
    }
    Some(())
}

/// Times and users are medians, and failures are means.
fn print(name: &str, scores: &[Score]) {
    let mut ends = BTreeMap::<_, usize>::new();
    for score in scores {
        *ends.entry(score.end).or_default() += 1;
    }
    let ends = Vec::from_iter(ends.iter().map(|(end, count)| format!("{count} {end:?}")));
    let median = |value: fn(&Score) -> Option<u64>| {
        let mut values = Vec::from_iter(scores.iter().filter_map(value));
        values.sort_unstable();
        values
            .get(scores.len() / 2)
            .map_or("never".to_owned(), u64::to_string)
    };
    let [ombre, plain, none] = [0, 1, 2]
        .map(|way| scores.iter().map(|it| it.lost[way]).sum::<u64>() / scores.len() as u64);
    println!(
        "| {name} | {} | {} | {} | {} | {ombre} | {plain} | {none} |",
        ends.join(", "),
        median(|it| Some(it.seconds)),
        median(|it| it.had_all),
        median(|it| Some(it.harmed.len() as u64)),
    );
}

/// `rate` is the number of requests in a second.
fn print_json(seeds: Range<u64>, rate: f64) {
    println!("| Change | `json` | Promoted | Refused | Users of its endpoint, median | 95% |");
    println!("|{}", " --- |".repeat(6));
    let all = [&Change::HARMLESS[..], &Change::BUGS, &Change::BLANKS].concat();
    let lenient = all.into_iter().map(|it| (it, "true"));
    for (change, mode) in lenient.chain(Change::BLANKS.map(|it| (it, "strict"))) {
        let mut reached = Vec::new();
        let api = if mode == "strict" {
            Api::strict
        } else {
            Api::new
        };
        for seed in seeds.clone() {
            let mut api = api(seed << 4 | change as u64, change);
            api.rate = rate;
            if api.release() != Verdict::Promoted {
                reached.push(api.reached.len());
            }
        }
        reached.sort_unstable();
        let [median, most] = [50, 95].map(|percent| {
            let users = reached.get(reached.len() * percent / 100);
            users.map(usize::to_string).unwrap_or_default()
        });
        let promoted = seeds.clone().count() - reached.len();
        let refused = reached.len();
        println!("| {change:?} | {mode} | {promoted} | {refused} | {median} | {most} |");
    }
}

fn print_properties(seeds: Range<u64>, rate: f64) {
    println!("| World | Promoted | Refused | Verdict, median s |");
    println!("|{}", " --- |".repeat(4));
    let bugs = properties::BUGS.map(|(name, setup, _)| (name, setup));
    for (name, setup) in properties::HARMLESS.into_iter().chain(bugs) {
        let (mut promoted, mut seconds) = (0, Vec::new());
        for seed in seeds.clone() {
            let mut api = properties::world(seed, rate, setup);
            promoted += usize::from(api.release() == Verdict::Promoted);
            seconds.push(api.site.second);
        }
        seconds.sort_unstable();
        let (refused, median) = (seconds.len() - promoted, seconds[seconds.len() / 2]);
        println!("| {name} | {promoted} | {refused} | {median} |");
    }
}

/// Prints each wrong verdict too.
fn print_large(seeds: Range<u64>, templates: &[String]) {
    let mut groups = BTreeMap::<_, Vec<(bool, [u64; 2])>>::new();
    for build in [Build::Equal, Build::Fails, Build::LosesField, Build::Slower] {
        for seed in seeds.clone() {
            let mut api = LargeApi::new(seed, templates.to_vec(), build);
            let (is_right, form) = match build {
                Build::Equal => (api.reaches_home(), ""),
                Build::Slower => (api.release() != Verdict::Promoted, ""),
                _ => (api.release() != Verdict::Promoted, form(&api.catalog)),
            };
            if !is_right {
                let target = api.catalog.template(api.catalog.target);
                eprintln!(
                    "wrong: seed {seed}, {build:?}, {target}, {:.0} requests/s, {} s",
                    api.rate, api.site.second
                );
            }
            let figures = [api.site.second, api.harmed];
            groups
                .entry((build, form))
                .or_default()
                .push((is_right, figures));
        }
    }
    println!("| Build | Path | Right | Seconds, median | Most | Harmed requests, median |");
    println!("|{}", " --- |".repeat(6));
    for ((build, form), runs) in groups {
        let [seconds, harmed] = [0, 1].map(|figure| {
            let mut all = Vec::from_iter(runs.iter().map(|(_, it)| it[figure]));
            all.sort_unstable();
            all
        });
        let (right, all) = (runs.iter().filter(|(it, _)| *it).count(), runs.len());
        let (median, most, harmed) = (seconds[all / 2], seconds[all - 1], harmed[all / 2]);
        println!("| {build:?} | {form} | {right} of {all} | {median} | {most} | {harmed} |");
    }
}

/// Where the endpoint under test has words that differ from request to request.
fn form(catalog: &Catalog) -> &'static str {
    let template = catalog.template(catalog.target);
    let is_slug = |it: &str| it.starts_with('{') && !catalog::is_number(it);
    match template.split('/').filter(|it| is_slug(it)).count() {
        0 => "no slug",
        1 if template.rsplit('/').next().is_some_and(is_slug) => "a slug at the end",
        1 => "an inner slug",
        _ => "several slugs",
    }
}

fn print_commits(seeds: Range<u64>) {
    println!(
        "| Commit | Promoted unasked | By the rerun | Reruns that miss a 5xx | Its bug | Stopped |"
    );
    println!("|{}", " --- |".repeat(6));
    for commit in &commits::COMMITS {
        let shipments = Vec::from_iter(seeds.clone().map(|seed| commit.ship(seed)));
        let reruns = || shipments.iter().filter_map(|it| it.rerun.as_ref());
        println!(
            "| {}{} | {} | {} | {} | {} | {} |",
            commit.name,
            if commit.is_ambiguous {
                " (ambiguous)"
            } else {
                ""
            },
            shipments.len() - reruns().count(),
            reruns().filter(|it| it.is_promoted).count(),
            reruns().filter(|it| !it.stops_errors).count(),
            commit.bug.0,
            shipments.iter().filter(|it| it.is_bug_stopped).count(),
        );
    }
}
