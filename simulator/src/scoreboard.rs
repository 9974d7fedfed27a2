//! What clients lose in a release, beside a plain deployment and no deployment, for each kind of world.

mod score;
mod world;

use std::collections::BTreeMap;
use std::ops::Range;

use parking_lot::Mutex;

use crate::population::Who;
use crate::random::Random;
use crate::scenario::Scenario;
use crate::sweep::for_each;
use Kind::{Any, Flapping, Noisy, OneUser, Steady, With};
pub use score::{End, Score};
use world::Fault::{
    Crowded, Database, Dead, Endpoint, Form, GreedyPool, Healthy, Issues, Mutation, NoCors,
    Partial, Poisoned, Refusals, SlowQuery,
};
use world::Site::{Deserted, Forge, Graphql};
pub use world::{Bot, Build, Fault, HORIZON, Site, World};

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
    (
        "candidate passes only its health check",
        With(Deserted, Dead),
    ),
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
    ("any", Any(200.0)),
];

/// A kind of world.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// These faults of the candidate and the stable build, throughout.
    Steady([Fault; 2]),
    /// This fault of the candidate, at another site than the shop.
    With(Site, Fault),
    /// Equal builds, and one user of the candidate whose request fails on both.
    OneUser,
    /// Equal builds, with bots, bursts and a shared fault of up to a minute.
    Noisy,
    /// Equal builds, and a dependency that begins to flap in the first half minute.
    Flapping,
    /// Everything is drawn, with up to so many requests a second.
    Any(f64),
}

impl Kind {
    pub fn draw(self, seed: u64) -> World {
        let random = &mut Random::new(seed, "scoreboard");
        match self {
            Steady(faults) => World::steady(faults, random),
            With(site, fault) => World::steady([fault, Healthy], random).with_site(site),
            OneUser => World {
                bots: vec![Bot {
                    who: Who::user(0, 1.0),
                    rate: 1.0,
                    during: 0..HORIZON,
                    status: 500,
                }],
                ..World::steady([Healthy; 2], random)
            },
            Noisy => {
                let mut world = World::steady([Healthy, Fault::Shared], random);
                let start = random.within(0..450);
                world.builds[1].during = start..start + random.within(1..61);
                world.with_noise(random)
            }
            Flapping => {
                let mut world = World::steady([Healthy, Fault::Flapping], random);
                world.builds[1].during.start = random.within(1..31);
                world
            }
            Any(top_rate) => World::drawn(top_rate, random),
        }
    }

    /// Plays the world of a seed with the set-up of a scenario.
    pub fn play(self, seed: u64, setup: &Scenario) -> Score {
        self.draw(seed).play(
            Scenario {
                seed,
                ..setup.clone()
            },
            &[],
        )
    }
}

/// Prints the rows whose names contain this text. Returns whether there are any.
pub fn print(seeds: &Range<u64>, name_part: &str, setup: &Scenario) -> bool {
    let rows = Vec::from_iter(ROWS.iter().filter(|(name, _)| name.contains(name_part)));
    if rows.is_empty() {
        return false;
    }
    println!(
        "| World | Verdicts | Job, s | All users moved, s | Users harmed | Failures | Plain deployment | No deployment |"
    );
    println!("|{}", " --- |".repeat(8));
    for (name, kind) in rows {
        let scores = Mutex::new(Vec::new());
        for_each(seeds.clone(), |seed| {
            let score = kind.play(seed, setup);
            scores.lock().push(score);
        });
        println!("| {name} | {} |", cells(&scores.into_inner()).join(" | "));
    }
    true
}

/// Times and users are medians, and failures are means.
fn cells(scores: &[Score]) -> [String; 7] {
    let mut ends = BTreeMap::<_, usize>::new();
    for score in scores {
        *ends.entry(score.end).or_default() += 1;
    }
    let ends = ends.iter().map(|(end, count)| format!("{count} {end:?}"));
    let median = |value: fn(&Score) -> Option<u64>| {
        let mut values = Vec::from_iter(scores.iter().filter_map(value));
        values.sort_unstable();
        let median = values.get(scores.len() / 2);
        median.map_or("never".to_owned(), u64::to_string)
    };
    let mean = |value: fn(&Score) -> f64| {
        format!(
            "{:.0}",
            scores.iter().map(value).sum::<f64>() / scores.len() as f64
        )
    };
    [
        Vec::from_iter(ends).join(", "),
        median(|it| Some(it.seconds)),
        median(|it| it.had_all),
        median(|it| Some(it.harmed.len() as u64)),
        mean(|it| it.lost),
        mean(|it| it.lost_otherwise[0]),
        mean(|it| it.lost_otherwise[1]),
    ]
}
