//! Healthy releases with bots, a steady background of errors, daily load swings and faults of both versions.

use std::f64::consts::TAU;
use std::ops::Range;

use super::*;
use crate::random::Random;

const HOUR: u64 = 3600;
const DAY: u64 = 24 * HOUR;
const BACKGROUNDS: [f64; 4] = [0.0, 0.01, 0.03, 0.03];
const SIX_STEPS: &str = "rollout: { steps: [1, 5, 10, 25, 50, 100], hold: 5m }";

/// What happens to a release apart from its builds.
struct Weather {
    /// Requests per second, on average.
    rate: f64,
    /// The fraction of the requests that needs a retry at both versions.
    background: f64,
    /// The longest time between two faults of both versions, which last ten seconds to ten minutes.
    calm: u64,
    random: Random,
    noon: u64,
    /// The next or present fault of both versions.
    fault: (Range<u64>, Answers),
}

impl Weather {
    /// With a fault about every half hour.
    fn troubled(seed: u64, rate: f64) -> Self {
        let mut random = Random::new(seed, "weather");
        Self {
            rate,
            background: BACKGROUNDS[seed as usize % 4],
            calm: 3000,
            noon: random.within(0..DAY),
            random,
            fault: (0..0, WELL),
        }
    }

    /// With about four faults a day.
    fn calm(seed: u64, rate: f64) -> Self {
        Self {
            calm: DAY / 2,
            ..Self::troubled(seed, rate)
        }
    }

    /// Plays one second.
    fn pass<'r>(&mut self, run: &'r mut Run) -> &'r Run {
        let (second, random) = (run.second(), &mut self.random);
        if second >= self.fault.0.end {
            let begins = second + random.within(0..self.calm);
            let kinds = [
                failing(0.2),
                failing(0.5),
                failing(1.0),
                taking(2000),
                answering(429, 0.4),
            ];
            self.fault = (begins..begins + random.within(10..600), random.pick(&kinds));
        }
        let swing = (TAU * (second + self.noon) as f64 / DAY as f64).cos();
        let usual = Answers {
            millis: (25.0 + 5.0 * swing) as u64,
            ..delivered(Delivery::Retried, self.background)
        };
        let answers = if self.fault.0.contains(&second) {
            self.fault.1
        } else {
            usual
        };
        let crowd = Population::new(Who::Crowd, self.rate * (1.0 + 0.6 * swing), [answers; 2]);
        run.clients = vec![crowd.on("POST /pages")];
        run.pass(1)
    }

    /// Ramps for this long, or else until the promotion. Returns when that was.
    fn ramp(mut self, seed: u64, fields: &[&str], lasts: Option<u64>) -> Option<u64> {
        let mut run = start(seed, 1, &[], &[&[SIX_STEPS], fields].concat());
        (0..lasts.unwrap_or(6 * HOUR)).find(|_| {
            let run = self.pass(&mut run);
            assert!(
                run.share() > 0.0 && run.release().trips.is_empty(),
                "seed {seed}, {:?}",
                self.fault
            );
            lasts.is_none() && run.release().promoted
        })
    }

    /// Whether a job's build is promoted. One that has stalled may still be, once the shared fault is over.
    fn promotes(mut self, seed: u64) -> bool {
        let mut run = Run::new(job(seed, &[], &[]), &[]);
        for _ in 0..HOUR {
            let run = self.pass(&mut run);
            if run.is_going_home()
                || run.job().exit.is_some() && run.stable_build().as_deref() == Some("r2")
            {
                return true;
            } else if run.job().exit.is_some_and(|(_, code)| code == REFUSED) {
                break;
            }
        }
        println!("seed {seed}, {:?}: {run}", self.fault);
        false
    }
}

/// Up to three bots, each of which comes for some time, at either version.
fn bots_move_nothing(seed: u64, rate: f64, seconds: u64) {
    let random = &mut Random::new(seed, "bots");
    let (share, idle) = ([25, 50, 100][seed as usize % 3], bot(0, 0.0, WELL));
    let mut run = start(
        seed,
        share,
        &[Population { rate, ..CROWD }, idle, idle, idle],
        &[MANUAL],
    );
    run.pass(300);
    for number in 0.. {
        let kinds = [500, 500, 404, 401].map(Answer::Status);
        let answer = random.pick(&[&kinds[..], &[Answer::Abandoned]].concat());
        let answers = WELL.with(answer, random.pick(&[0.3, 1.0, 1.0]));
        let (rate, from) = (
            random.pick(&[0.0, 0.05, 0.2, 1.0, 5.0, 50.0]),
            random.pick(&[1.0, 1.0, 100.0]),
        );
        run.clients[random.within(1..4) as usize] = user(number, from, rate, [answers; 2]);
        run.pass(random.within(300..1500).min(seconds - run.second()));
        assert_eq!(
            run.lowest,
            f64::from(share),
            "seed {seed}: {:?}",
            run.clients
        );
        if run.second() == seconds {
            return;
        }
    }
}

mod long {
    use super::*;

    #[test]
    fn bots_never_roll_a_healthy_candidate_back() {
        for (rate, seconds) in [(1.0, 2 * HOUR), (20.0, HOUR), (200.0, HOUR / 2)] {
            seeds_or(0..3).for_each(|seed| bots_move_nothing(seed, rate, seconds));
        }
    }

    /// The checks that only hold cost at most a tenth more time.
    #[test]
    fn healthy_ramps_finish_without_an_operator() {
        let without = "degrade: { disable: [tail, shape, volume, loop, baseline] }";
        let [with, without] = ["{}", without].map(|fields| {
            let ends =
                seeds_or(0..3).map(|seed| Weather::calm(seed, 200.0).ramp(seed, &[fields], None));
            ends.map(|it| it.expect("a promotion")).sum::<u64>()
        });
        assert!(with * 10 <= without * 11, "{with} s, and {without}");
    }

    #[test]
    fn shared_faults_never_trip_a_healthy_release() {
        for (seed, rate) in seeds_or(0..4).flat_map(|it| [(it, 1.0), (it, 20.0)]) {
            // A third of them keep both versions at work.
            let steps = if seed.is_multiple_of(3) {
                "rollout: { steps: [1, 5, 10, 25, 50] }"
            } else {
                "{}"
            };
            Weather::troubled(seed, rate).ramp(seed, &[steps], Some(HOUR));
        }
    }

    /// A deadline withdraws a build whose few errors it cannot tell from the background.
    #[test]
    fn deadlines_promote_most_builds_between_shared_faults() {
        for (rate, percent) in [(1.0, 92), (20.0, 97)] {
            let seeds = seeds_or(6_000..6_067);
            let stopped = seeds
                .clone()
                .filter(|seed| !Weather::troubled(*seed, rate).promotes(*seed));
            let stopped = Vec::from_iter(stopped);
            assert!(
                stopped.len() * 100 <= seeds.count() * (100 - percent),
                "{rate} requests/s: {stopped:?}"
            );
        }
    }

    #[test]
    fn healthy_builds_are_promoted_with_a_deadline() {
        for rate in [1.0, 20.0] {
            assert!(seeds_or(0..4).all(|seed| Weather::calm(seed, rate).promotes(seed)));
        }
    }
}
