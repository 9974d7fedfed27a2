//! Healthy days, on counts: nights, bots, releases of the stable version, and a v2 that is slower and noisier than v1.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on must stop")]

use std::collections::BTreeMap;
use std::f64::consts::TAU;

use ombre_language::load::load_text;
use ombre_plan::outcomes::{Ending, Fingerprint, FlowName, Latency, SampledRequest, Traffic};
use ombre_release::duration::Moment;
use ombre_release::health::{Notice, Oversight, ServiceHealth, VersionRecord};

use crate::moved_requests::POLICY;
use crate::random::Random;

const DAY: u64 = 86_400;
/// The requests that a worker samples in a second.
const SAMPLED: u64 = 50;

/// A version at the peak of the day. At night it has a thousandth of its requests, and half of its ratios.
struct Version {
    name: &'static str,
    per_second: f64,
    errors: f64,
    slow: f64,
    millis: u64,
}

const VERSIONS: [Version; 2] = [
    Version {
        name: "v1",
        per_second: 3.0,
        errors: 0.001,
        slow: 0.002,
        millis: 30,
    },
    Version {
        name: "v2",
        per_second: 20.0,
        errors: 0.008,
        slow: 0.02,
        millis: 250,
    },
];

/// One client whose requests to v2 all end badly.
#[derive(Clone, Copy)]
struct Bot {
    client: u64,
    until: u64,
    per_second: f64,
    ending: Ending,
    millis: u64,
}

struct Days {
    random: Random,
    bot: Option<Bot>,
    /// The stable version restarts until this second, for its release.
    restarting_until: u64,
}

impl Days {
    /// The requests of a second.
    fn traffic(&mut self, second: u64) -> Traffic {
        self.draw_events(second);
        let daylight = (1.0 - (TAU * second as f64 / DAY as f64).cos()) / 2.0;
        let mut traffic = Traffic::default();
        for version in &VERSIONS {
            let name = FlowName::new("shop", version.name, 0);
            let users = self
                .random
                .arrivals(version.per_second * (0.001 + daylight * daylight));
            let bot = self.bot.filter(|_| version.name == "v2");
            let of_bot = bot.map_or(0, |it| self.random.arrivals(it.per_second));
            let is_restarting = version.name == "v1" && second < self.restarting_until;
            traffic.count(name, users + of_bot);
            for _ in 0..SAMPLED.min(users + of_bot) {
                let load = (1.0 + daylight) / 2.0;
                let user = 1 + self.random.next() % 500;
                let (client, ending, millis) = match bot {
                    Some(bot) if self.random.next() % (users + of_bot) < of_bot => {
                        (bot.client, bot.ending, bot.millis)
                    }
                    _ if is_restarting || self.random.fraction() < version.errors * load => {
                        (user, Ending::ServerError, 5)
                    }
                    _ if self.random.fraction() < version.slow * load => (user, Ending::Ok, 1500),
                    _ => (user, Ending::Ok, version.millis),
                };
                let (client, latency) = (
                    Fingerprint::new(client << 40),
                    Latency::new(millis * 1000, 800_000),
                );
                traffic.sample(name, SampledRequest::new(client, ending, latency));
            }
        }
        traffic
    }

    /// About four bots and three releases a day.
    fn draw_events(&mut self, second: u64) {
        self.bot.take_if(|bot| second >= bot.until);
        if self.bot.is_none() && self.random.next().is_multiple_of(DAY / 4) {
            let (ending, millis) = match self.random.next() % 4 {
                0 => (Ending::NotFound, 5),
                1 => (Ending::Ok, 3000),
                2 => (Ending::Abandoned, 1000),
                _ => (Ending::ServerError, 5),
            };
            self.bot = Some(Bot {
                client: 1000 + second % 1000,
                until: second + 60 + self.random.next() % 1800,
                per_second: 100.0 * self.random.fraction().powi(3),
                ending,
                millis,
            });
        }
        if self.random.next().is_multiple_of(DAY / 3) {
            self.restarting_until = second + 3;
        }
    }
}

/// All notices of so many days, each with its second.
fn notices(seed: u64, days: u64) -> Vec<(u64, &'static str, Notice)> {
    let policy = load_text(POLICY).unwrap().policy;
    let (_, spec) = policy.health().next().unwrap();
    let mut health = ServiceHealth::new(spec, None, &BTreeMap::new());
    let mut world = Days {
        random: Random(seed),
        bot: None,
        restarting_until: 0,
    };
    let (mut records, mut notices) = (<[VersionRecord; 2]>::default(), Vec::new());
    // It begins in the morning.
    for second in DAY / 3..DAY / 3 + days * DAY {
        let now = Moment::from_unix_millis(1_767_225_600_000 + second * 1000);
        health.observe(world.traffic(second).of("shop"), now);
        for (version, record) in VERSIONS.iter().zip(&mut records) {
            if let Some((next, new)) = health.step(version.name, record, Oversight::Own, now) {
                *record = next;
                notices.extend(new.into_iter().map(|it| (second, version.name, it)));
            }
        }
    }
    notices
}

#[test]
fn healthy_day_moves_nothing_and_raises_no_alert() {
    assert_eq!(notices(1, 1), []);
}

mod long {
    use super::*;

    #[test]
    fn hundred_healthy_days_degrade_at_most_once() {
        let notices = notices(100, 100);
        println!("{notices:#?}");
        let count =
            |is_counted: fn(&Notice) -> bool| notices.iter().filter(|it| is_counted(&it.2)).count();
        assert!(count(|it| matches!(it, Notice::Moved(_))) <= 1);
        assert!(count(|it| matches!(it, Notice::Failing(_))) <= 1);
    }
}
