//! `bench/run responses FROM..TO TABLE`: the verdicts on changed responses, for many more seeds than the simulator can play.
//! The TABLE `commits` has ordinary commits, `json [RATE]` changes in JSON, and `properties [RATE]` access checks, encodings
//! and few callers. `large [FILE]` has a large API, whose paths may come from a file with lines such as
//! `GET /repos/{owner}/{repo}/issues/{id}`.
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
#[path = "../tests/user_worlds/shipment.rs"]
mod shipment;
#[expect(dead_code, reason = "the tests use the rest")]
#[path = "../tests/user_worlds/site.rs"]
mod site;

use std::collections::BTreeMap;
use std::ops::Range;
use std::process::ExitCode;

use catalog::Catalog;
use json_api::{Api, Change};
use large_api::{Build, LargeApi};
use site::Verdict;

fn main() -> ExitCode {
    if measure().is_none() {
        eprintln!(
            "usage: bench/run responses FROM..TO commits|json [RATE]|properties [RATE]|large [FILE]"
        );
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

/// `None` for wrong arguments.
fn measure() -> Option<()> {
    let arguments = Vec::from_iter(std::env::args().skip(1).filter(|it| it != "--bench"));
    let argument =
        |position: usize, default| arguments.get(position).map_or(default, String::as_str);
    let (from, to) = argument(0, "").split_once("..")?;
    let seeds = from.parse().ok()?..to.parse().ok()?;
    let seeds = Some(seeds).filter(|it: &Range<u64>| !it.is_empty())?;
    match argument(1, "") {
        "commits" => print_commits(seeds),
        "json" => print_json(seeds, argument(2, "20").parse().ok()?),
        "properties" => print_properties(seeds, argument(2, "20").parse().ok()?),
        "large" => print_large(seeds, &templates(arguments.get(2))?),
        _ => return None,
    }
    Some(())
}

fn templates(file: Option<&String>) -> Option<Vec<String>> {
    let Some(file) = file else {
        return Some(catalog::templates());
    };
    let text = std::fs::read_to_string(file).ok()?;
    Some(Vec::from_iter(text.lines().map(str::to_owned))).filter(|it| !it.is_empty())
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
