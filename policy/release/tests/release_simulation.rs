//! Judge and state machine under simulated traffic: no false fail-backs, faults are detected in time, and a fault
//! that comes and goes locks automatic moves. Prints its results. For the table of detection times:
//! `cargo test -p ombre-release --test simulations detected -- --nocapture`

use ombre_plan::share::Share;
use ombre_release::duration::{Millis, Moment};
use ombre_release::judge::{Assessment, Judge, Judgement};
use ombre_release::machine::{
    Action, Alert, Circuits, Context, Event, Evidence, Jitter, MovePolicy, Outside, Permit, Phase,
    PhaseName, Release, step,
};
use ombre_release::samples::{Bin, Counts, Histogram, Sample};
use ombre_release::settings::Settings;
use ombre_release::triggers::Trigger;

use crate::random::Random;

/// The fractions of errors and of slow requests.
#[derive(Clone, Copy)]
struct Faults {
    errors: f64,
    slow: f64,
}

/// A judge, a release and the traffic of two versions, one second at a time.
struct Service {
    judge: Judge,
    release: Release,
    rules: MovePolicy,
    random: Random,
    now: u64,
}

const HEALTHY: Faults = Faults {
    errors: 0.001,
    slow: 0.005,
};

impl Random {
    /// One second of a version's traffic.
    fn second(&mut self, rate: f64, faults: Faults) -> Sample {
        let requests = self.arrivals(rate);
        let errors = self.binomial(requests, faults.errors);
        let slow = self.binomial(requests, faults.slow);
        let client_errors = self.binomial(requests - errors, 0.05);
        let middling = self.binomial(requests - slow, 0.1);
        let bin = |lower, width| Bin { lower, width };
        let latency: Histogram = [
            (bin(20_000, 80_000), requests - slow - middling),
            (bin(100_000, 300_000), middling),
            (bin(1_000_000, 100_000), slow),
        ]
        .into_iter()
        .collect();
        Sample::fresh(Counts {
            requests,
            errors,
            client_errors,
            timed: requests,
            slow,
            latency,
            ..Counts::default()
        })
    }
}

impl Service {
    fn new(seed: u64, share: Share) -> Self {
        let settings = Settings::all_triggers();
        let steps = [1, 5, 10, 25, 50, 100].map(Share::whole_percent).into();
        let rules = MovePolicy {
            weight: share,
            ..MovePolicy::new(&settings, steps, Millis::from_secs(300))
        };
        Self {
            release: Release::begin(&rules, Moment::from_unix_millis(0)),
            rules,
            judge: Judge::new(settings),
            random: Random(seed),
            now: 0,
        }
    }

    fn at(&self) -> Moment {
        Moment::from_unix_millis(self.now * 1000)
    }

    /// Judges one second, without a step of the release.
    fn judge(&mut self, rates: (f64, f64), candidate: Faults) -> Option<Judgement> {
        self.judge_both(rates, candidate, HEALTHY)
    }

    fn judge_both(
        &mut self,
        rates: (f64, f64),
        candidate: Faults,
        stable: Faults,
    ) -> Option<Judgement> {
        self.now += 1;
        let at = self.at();
        let bad = self.random.second(rates.0, candidate);
        let good = self.random.second(rates.1, stable);
        let trial = self.release.trial(at, &self.rules);
        self.judge.observe(at, bad, good, trial)
    }

    /// One second with a step of the release. The candidate gets traffic by its share, and one request through
    /// the verification channel.
    fn run(&mut self, rate: f64, candidate: Faults) -> Vec<Action> {
        let share = self.release.decision().share.fraction();
        let rates = (rate * share + 1.0, rate * (1.0 - share));
        let event = self
            .judge(rates, candidate)
            .map_or(Event::Clock, |judgement| Event::Judged {
                assessment: judgement.assessment,
                permit: Permit::Granted,
            });
        let context = Context {
            policy: &self.rules,
            now: self.at(),
            jitter: Jitter::new(self.random.fraction()),
            confirmed: None,
            circuits: Circuits::default(),
            recent: self.judge.recent(self.at(), self.release.watched_since()),
            unseen: 0,
            outside: Outside::default(),
        };
        let (release, actions) = step(&self.release, &event, &context, Evidence::default());
        self.release = release;
        if actions.contains(&Action::ForgetEvidence) {
            self.judge.forget();
        }
        actions
    }
}

fn fired(judgement: Option<&Judgement>) -> bool {
    judgement.is_some_and(|judgement| matches!(judgement.assessment, Assessment::Fired(_)))
}

/// The seconds from the fault to the trigger, at most `patience`, and the trigger.
fn detect(seed: u64, rate: f64, fault: Faults, patience: u64) -> Option<(u64, Trigger)> {
    let mut service = Service::new(seed, Share::FULL);
    // The fault starts at any time between two judgements.
    for _ in 0..400 + seed % 5 {
        service.judge((rate, rate), HEALTHY);
    }
    (1..=patience).find_map(|second| {
        let judgement = service.judge((rate, rate), fault)?;
        match judgement.assessment {
            Assessment::Fired(trigger) => Some((second, trigger)),
            _ => None,
        }
    })
}

fn median(mut found: Vec<Option<(u64, Trigger)>>) -> Option<(u64, Trigger)> {
    found.sort_by_key(|found| found.map_or(u64::MAX, |(seconds, _)| seconds));
    found.get(found.len() / 2).copied().flatten()
}

/// Simulates days of a healthy service (0.1 % errors, 0.5 % slow) at so many requests per second: with equal traffic for
/// both versions, and as after a ramp, when the stable version has none.
fn healthy_for(days: u64, seeds: std::ops::Range<u64>, rate: f64) {
    let mut tripped = Vec::new();
    let mut suspicions = 0u64;
    for seed in seeds.clone() {
        let mut service = Service::new(rate.to_bits() ^ (seed * 7919), Share::FULL);
        let stable = if seed % 2 == 0 { rate } else { 0.0 };
        for second in 0..days * 86_400 {
            let Some(judgement) = service.judge((rate, stable), HEALTHY) else {
                continue;
            };
            suspicions += u64::from(judgement.assessment == Assessment::Breached);
            if fired(Some(&judgement)) {
                tripped.push((seed, second, judgement.fired, judgement.candidate));
            }
        }
    }
    println!(
        "{rate} requests/s, {days} days, seeds {seeds:?}: {} trips, {suspicions} suspicions",
        tripped.len()
    );
    assert!(tripped.is_empty(), "{tripped:#?}");
}

/// Both versions fail alike, for example by a database that they share: no candidate is worse by chance.
#[test]
fn versions_that_fail_alike_stay() {
    for (errors, rate) in [
        (0.01, 50.0),
        (0.02, 50.0),
        (0.05, 50.0),
        (0.02, 5.0),
        (0.05, 5.0),
    ] {
        let fault = Faults { errors, ..HEALTHY };
        let mut trips = 0;
        for seed in 0..5 {
            let mut service = Service::new(seed * 71 + 9, Share::FULL);
            for _ in 0..4 * 3600 {
                trips += u32::from(fired(
                    service.judge_both((rate, rate), fault, fault).as_ref(),
                ));
            }
        }
        assert_eq!(trips, 0, "{errors} at {rate} requests/s");
    }
}

/// A fault, and the median seconds to the trigger at 5, 20, 100 and 1000 requests per second: those of the rules before
/// chance was ruled out over years, as the same simulation found them. No change may be slower.
struct Row {
    name: &'static str,
    fault: Faults,
    limits: [u64; 4],
}

#[test]
fn intermittent_fault_locks_automatic_moves() {
    for rate in [20.0, 1000.0] {
        let mut service = Service::new(11, Share::FULL);
        let dead = Faults {
            errors: 1.0,
            ..HEALTHY
        };
        let (mut moves, mut locked_at) = (Vec::new(), None);
        for second in 0..3600 {
            let faults = if (second / 20) % 2 == 0 {
                HEALTHY
            } else {
                dead
            };
            let before = service.release.phase.name();
            let actions = service.run(rate, faults);
            let after = service.release.phase.clone();
            if let Phase::FailedBack { since, until, .. } = after
                && before != PhaseName::FailedBack
            {
                moves.push((since, until));
            }
            if actions.contains(&Action::Alert(Alert::Locked)) {
                locked_at = Some(moves.len());
            }
        }
        println!(
            "intermittent fault at {rate} rps: {} fail-backs, locked at {locked_at:?}",
            moves.len()
        );
        let apart = moves
            .iter()
            .zip(moves.iter().skip(1))
            .all(|(a, b)| b.0 >= a.1);
        assert!(apart, "one fail-back per cool-down: {moves:?}");
        assert_eq!((moves.len(), locked_at), (3, Some(3)));
        assert_eq!(service.release.phase.name(), PhaseName::FailedBack);
    }
}

/// Requests/s, and the minutes until the slowest ramp of a healthy candidate has all of them. These limits allow for other
/// seeds.
const RAMPS: [(f64, u64); 6] = [
    (0.2, 300),
    (1.0, 300),
    (5.0, 180),
    (20.0, 180),
    (100.0, 90),
    (1000.0, 60),
];

/// A step that takes longer than this asks a person: `guards.ask_after`, and a tick.
const LONGEST_SILENCE: u64 = 30 * 60 + 1;

/// When a ramp reached 100 %, when it first asked, and how long it kept a share without a word, in seconds.
#[derive(Debug, Default)]
struct RampTimes {
    end: Option<u64>,
    ask: Option<u64>,
    silence: u64,
}

/// Ramps a healthy candidate, and keeps it for the rest of this time.
fn ramp(rate: f64, seed: u64, seconds: u64) -> RampTimes {
    let mut service = Service::new(seed * 104_729 + 3, Share::whole_percent(1));
    let mut times = RampTimes::default();
    let (mut share, mut since, mut asked) = (Share::ZERO, 0, false);
    for second in 1..=seconds {
        let actions = service.run(rate, HEALTHY);
        let trips = &service.release.trips;
        assert!(
            trips.is_empty(),
            "false trip at {rate} requests/s, seed {seed}, second {second}"
        );
        let now = service.release.decision().share;
        if now != share {
            (share, since, asked) = (now, second, false);
        }
        if actions.contains(&Action::Alert(Alert::Undecided)) {
            asked = true;
            times.ask.get_or_insert(second);
        }
        if share == Share::FULL {
            times.end.get_or_insert(second);
        } else if !asked {
            times.silence = times.silence.max(second - since);
        }
    }
    times
}

/// Each ramp ends in the time of the table, and no step keeps a person waiting without a word.
fn ramps_end_or_ask(rates: &[(f64, u64)], seconds: u64, seeds: std::ops::Range<u64>) {
    println!(
        "a healthy candidate from 1 % on, six steps of 5 min or more, seeds {seeds:?}, in min:"
    );
    println!(
        "{:>6} {:>8} {:>8} {:>8}",
        "rps", "median", "slowest", "asks"
    );
    let mut late = Vec::new();
    for &(rate, limit) in rates {
        let ramps: Vec<_> = seeds
            .clone()
            .map(|seed| ramp(rate, seed, seconds))
            .collect();
        let minutes = |second: u64| second.div_ceil(60);
        let mut ends: Vec<_> = ramps
            .iter()
            .map(|ramp| ramp.end.map_or(u64::MAX, minutes))
            .collect();
        ends.sort_unstable();
        let slowest = ends.last().copied().unwrap_or(u64::MAX);
        let median = ends.get(ends.len() / 2).copied().unwrap_or(0);
        let asks = || ramps.iter().filter_map(|ramp| ramp.ask.map(minutes));
        let (first, last) = (asks().min().unwrap_or(0), asks().max().unwrap_or(0));
        println!("{rate:>6} {median:>8} {slowest:>8} {first:>4}-{last}");
        let silence = ramps.iter().map(|ramp| ramp.silence).max();
        if slowest > limit || silence > Some(LONGEST_SILENCE) {
            late.push((rate, slowest, silence));
        }
    }
    assert!(late.is_empty(), "slower than promised: {late:?}");
}

/// Seven days of each rate, with seeds that no rule was tuned with.
mod long {
    use super::*;

    macro_rules! weeks {
        ($($name:ident: $row:expr),+) => {
            $(
                mod $name {
                    use super::*;

                    #[test]
                    fn healthy_weeks() {
                        healthy_for(7, 1_000..1_020, $row.0);
                    }

                    #[test]
                    fn every_ramp_ends_or_asks() {
                        ramps_end_or_ask(&[$row], 7 * 86_400, 1_000..1_020);
                    }
                }
            )+
        };
    }

    weeks! {
        at_a_request_in_five_seconds: RAMPS[0],
        at_1_request_a_second: RAMPS[1],
        at_5_requests_a_second: RAMPS[2],
        at_20_requests_a_second: RAMPS[3],
        at_100_requests_a_second: RAMPS[4],
        at_1000_requests_a_second: RAMPS[5]
    }

    #[test]
    fn faults_are_detected_in_time() {
        let errors = |errors| Faults { errors, ..HEALTHY };
        let slow = |slow| Faults { slow, ..HEALTHY };
        let row = |name, fault, limits| Row {
            name,
            fault,
            limits,
        };
        let rows = [
            row("2% errors", errors(0.02), [88, 42, 34, 30]),
            row("5% errors", errors(0.05), [43, 29, 27, 26]),
            row("20% errors", errors(0.2), [27, 24, 24, 23]),
            row("60% errors", errors(0.6), [24, 23, 2, 2]),
            row("100% errors", errors(1.0), [22, 23, 2, 2]),
            row("5% slow", slow(0.05), [52, 32, 29, 27]),
            row("20% slow", slow(0.2), [29, 25, 24, 24]),
            row("100% slow", slow(1.0), [24, 23, 23, 23]),
        ];
        println!("median seconds to the trigger (limit), 201 runs per cell");
        println!(
            "{:>12} {:>20} {:>20} {:>20} {:>20}",
            "", "5 requests/s", "20", "100", "1000"
        );
        let mut late = Vec::new();
        for Row {
            name,
            fault,
            limits,
        } in rows
        {
            print!("{name:>12}");
            for (rate, limit) in [5.0, 20.0, 100.0, 1000.0].into_iter().zip(limits) {
                let runs = (0..201).map(|seed| detect(seed * 977 + 1, rate, fault, 600));
                let found = median(runs.collect());
                let shown = found.map_or_else(
                    || "never".to_owned(),
                    |(seconds, trigger)| format!("{trigger} {seconds}"),
                );
                print!(" {:>20}", format!("{shown} ({limit})"));
                if found.is_none_or(|(seconds, _)| seconds > limit) {
                    late.push(format!("{name} at {rate}: {shown}"));
                }
            }
            println!();
        }
        for (name, fault) in [("100% errors", errors(1.0)), ("5% errors", errors(0.05))] {
            let runs: Vec<_> = (0..60)
                .map(|seed| detect(seed * 31 + 5, 1.0, fault, 600))
                .collect();
            let found = runs.iter().flatten().count();
            println!(
                "1 request/s, {name}: {found} of 60 within 600 s, median {:?}",
                median(runs)
            );
        }
        assert!(late.is_empty(), "{late:?}");
    }
}

#[test]
fn repaired_candidate_is_verified_and_ramps_again() {
    let mut service = Service::new(5, Share::FULL);
    let dead = Faults {
        errors: 1.0,
        ..HEALTHY
    };
    let mut shares = Vec::new();
    for second in 0..3 * 3600 {
        let faults = if (60..120).contains(&second) {
            dead
        } else {
            HEALTHY
        };
        service.run(1000.0, faults);
        let share = service.release.decision().share.as_percent() as u8;
        if shares.last() != Some(&share) {
            println!(
                "{second:>6} s: {} at {share} %",
                service.release.phase.name()
            );
            shares.push(share);
        }
    }
    // 99 %: the stable version is probed first.
    assert_eq!(shares, [100, 99, 0, 1, 5, 10, 25, 50, 100]);
    assert_eq!(service.release.phase.name(), PhaseName::Stable);
}
