//! Healthy releases with a steady background of errors, daily load swings, mixed sizes and faults of both versions.

use ombre_plan::share::Share;
use ombre_release::finding::Check;

use super::*;

const DAY: u64 = 86_400;
const BACKGROUNDS: [f64; 4] = [0.0, 0.01, 0.03, 0.03];

/// What happens to a release apart from its builds.
#[derive(Clone, Copy)]
struct Life {
    /// Requests per second, on average.
    rate: f64,
    /// The fraction of the requests that needs a retry at both versions.
    background: f64,
    /// The longest time between two faults of both versions, which last ten seconds to ten minutes.
    calm: u64,
    /// `None` ends it with the promotion.
    seconds: Option<u64>,
}

impl Life {
    /// A week with about four faults a day.
    const fn week(rate: f64) -> Self {
        Self {
            rate,
            background: 0.0,
            calm: DAY / 2,
            seconds: Some(7 * DAY),
        }
    }

    /// A fault about every half hour.
    const fn troubled(rate: f64, seconds: u64) -> Self {
        Self {
            calm: 3000,
            seconds: Some(seconds),
            ..Self::week(rate)
        }
    }
}

/// The traffic of a [`Life`], second by second.
struct Weather {
    life: Life,
    random: Random,
    noon: u64,
    /// The next or present fault of both versions.
    fault: (Range<u64>, Answers),
}

impl Weather {
    fn begin(seed: u64, life: Life) -> (Self, World) {
        let mut random = Random(seed ^ life.rate.to_bits());
        let world = World::new(random.next(), 1, &[CROWD]);
        let weather = Self {
            life,
            noon: random.next() % DAY,
            random,
            fault: (0..0, WELL),
        };
        (weather, world)
    }

    fn crowd(&mut self, second: u64) -> Clients {
        let mut pick = |of: u64| self.random.next() % of;
        if second >= self.fault.0.end {
            let begins = second + pick(self.life.calm);
            let kinds = [
                failing(0.2),
                failing(0.5),
                failing(1.0),
                taking(2000),
                ending(Ending::TooMany, 0.4),
            ];
            self.fault = (begins..begins + 10 + pick(590), kinds[pick(5) as usize]);
        }
        let swing = (std::f64::consts::TAU * (second + self.noon) as f64 / DAY as f64).cos();
        let usual = Answers {
            millis: Some((25.0 + 5.0 * swing) as u64),
            ..ending(Ending::Retried, self.life.background)
        };
        let answers = if self.fault.0.contains(&second) {
            self.fault.1
        } else {
            usual
        };
        Clients::crowd(self.life.rate * (1.0 + 0.6 * swing), [answers; 2])
    }
}

/// A ramp with the default steps and holds. Returns when it was promoted.
fn live(seed: u64, life: Life, disabled: &[Check]) -> Option<u64> {
    let Life { rate, seconds, .. } = life;
    let (mut weather, mut world) = Weather::begin(seed, life);
    world.spec.rules.steps = [1, 5, 10, 25, 50, 100].map(Share::whole_percent).into();
    world.spec.rules.hold = Millis::from_secs(300);
    world.spec.settings.disabled = disabled.to_vec();
    world.diverts = true;
    // A third of the weeks keep both versions at work.
    if seconds.is_some() && seed.is_multiple_of(3) {
        world.spec.rules.steps.pop();
    }
    let patience = if rate < 1000.0 { 14 * DAY } else { 2 * 3600 };
    let mut promoted = None;
    while world.second < seconds.unwrap_or(patience) && (seconds.is_some() || promoted.is_none()) {
        world.clients()[0] = weather.crowd(world.second);
        world.run(1);
        let release = &world.member().release;
        promoted = promoted.or(release.promoted.then_some(world.second));
        assert!(
            world.share() > 0.0 && release.trips.is_empty(),
            "{rate} requests/s, seed {seed}, second {}, fault {:?}: {release:?}",
            world.second,
            weather.fault
        );
    }
    if seconds.is_none() && promoted.is_none() {
        let judgement = world.member().judgement.as_ref();
        let found = judgement.map(|judgement| (&judgement.findings, judgement.trial));
        println!("seed {seed} waits at {} %: {found:?}", world.share());
    }
    promoted
}

/// Checks that the README's policy promotes this percentage of the builds, once the shared faults are over. It withdraws
/// a build whose few errors it cannot tell from the background by the deadline.
fn deadlines_promote(percent: usize, life: Life, seeds: Range<u64>) {
    let stopped = Vec::from_iter(seeds.clone().filter_map(|seed| {
        let background = BACKGROUNDS[seed as usize % 4];
        let (mut weather, world) = Weather::begin(seed, Life { background, ..life });
        let mut world = world.with_deadline();
        while world.second < 3600 && world.lowest > 0.0 {
            world.clients()[0] = weather.crowd(world.second);
            if world.run(1).is_finished() {
                return None;
            }
        }
        let findings = world.member().judgement.as_ref().map(|it| &it.findings);
        Some(format!(
            "seed {seed}, second {}, fault {:?}: {findings:?}",
            world.second, weather.fault.0
        ))
    }));
    println!(
        "{} requests/s: {} of {seeds:?} not promoted",
        life.rate,
        stopped.len()
    );
    assert!(
        stopped.len() * 100 <= seeds.count() * (100 - percent),
        "{} requests/s: {stopped:#?}",
        life.rate
    );
}

fn never_trips(life: Life, seeds: Range<u64>) {
    let tripped = seeds.filter(|&seed| {
        let background = BACKGROUNDS[seed as usize % 4];
        std::panic::catch_unwind(|| live(seed, Life { background, ..life }, &[])).is_err()
    });
    assert_eq!(tripped.collect::<Vec<_>>(), [0; 0]);
}

/// Compares the median with that of the same ramps without the checks that only hold.
fn ramps_finish(rate: f64, background: f64, seeds: Range<u64>) {
    let holding = [
        Check::Tail,
        Check::Shape,
        Check::Volume,
        Check::Loop,
        Check::Baseline,
    ];
    let life = Life {
        background,
        seconds: None,
        ..Life::week(rate)
    };
    let [with, without] = [&[][..], &holding].map(|disabled| {
        let ends = seeds.clone().filter_map(|seed| live(seed, life, disabled));
        let mut minutes: Vec<_> = ends.map(|second| second / 60).collect();
        minutes.sort_unstable();
        minutes
    });
    println!(
        "{rate} requests/s, background {background}: {with:?} min, and {without:?} without the checks"
    );
    assert!(with.len() * 20 >= seeds.count() * 19);
    assert!(with[with.len() / 2] * 10 <= without[without.len() / 2] * 11);
}

#[test]
fn healthy_ramps_finish_without_an_operator() {
    ramps_finish(1000.0, 0.0, seeds(0..4));
    ramps_finish(1000.0, 0.03, seeds(0..4));
}

#[test]
fn healthy_builds_are_promoted_with_a_deadline() {
    for rate in [1.0, 20.0, 1000.0] {
        deadlines_promote(100, Life::week(rate), seeds(0..4));
    }
}

/// docs/reference/performance.md has the command for more seeds.
mod long {
    use super::*;

    #[test]
    fn twenty_ramps_finish() {
        for (rate, background) in [(20.0, 0.0), (1000.0, 0.0), (20.0, 0.03), (1000.0, 0.03)] {
            ramps_finish(rate, background, seeds(4_000..4_020));
        }
    }

    #[test]
    fn ramps_finish_at_1_request_a_second() {
        ramps_finish(1.0, 0.0, seeds(4_000..4_004));
    }

    #[test]
    fn weeks_at_1_request_a_second() {
        never_trips(Life::week(1.0), seeds(5_000..5_004));
    }

    #[test]
    fn weeks_at_20_requests_a_second() {
        never_trips(Life::week(20.0), seeds(5_000..5_004));
    }

    #[test]
    fn weeks_at_1000_requests_a_second() {
        never_trips(Life::week(1000.0), seeds(5_001..5_003));
    }

    #[test]
    fn deadlines_at_1_request_a_second() {
        deadlines_promote(92, Life::troubled(1.0, DAY), seeds(6_000..6_400));
    }

    #[test]
    fn deadlines_at_20_requests_a_second() {
        deadlines_promote(97, Life::troubled(20.0, DAY), seeds(6_000..6_400));
    }

    #[test]
    fn deadlines_at_1000_requests_a_second() {
        deadlines_promote(97, Life::troubled(1000.0, DAY), seeds(6_000..6_100));
    }

    #[test]
    fn shared_faults_never_trip_a_healthy_release() {
        never_trips(Life::troubled(1.0, DAY / 4), seeds(0..4));
        never_trips(Life::troubled(20.0, DAY / 4), seeds(0..4));
    }
}
