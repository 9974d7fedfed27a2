//! The calibration of the triggers on drawn counts: weeks without a false alarm, and the time to a true one. Prints its
//! results: `cargo test -p ombre-release --test simulations triggers:: -- --nocapture`

use std::ops::Range;

use ombre_release::duration::{Millis, Moment};
use ombre_release::judge::{Assessment, Judge, TrialSpan};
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

/// A judge, and the requests per second of the candidate and the stable version.
struct Judged {
    judge: Judge,
    rates: [f64; 2],
    random: Random,
    second: u64,
}

impl Judged {
    fn new(seed: u64, rates: [f64; 2]) -> Self {
        Self {
            judge: Judge::new(Settings::all_triggers()),
            rates,
            random: Random(seed),
            second: 0,
        }
    }

    /// Judges one second, and returns the trigger that fires.
    fn fired(&mut self, candidate: Faults, stable: Faults) -> Option<Trigger> {
        self.second += 1;
        let at = Moment::from_unix_millis(self.second * 1000);
        let [of_candidate, of_stable] = self.rates;
        let candidate = self.random.second(of_candidate, candidate);
        let stable = self.random.second(of_stable, stable);
        let hold = Millis::from_secs(300);
        let trial = TrialSpan {
            since: at.before(hold),
            base: hold,
            is_warmup: false,
        };
        match self.judge.observe(at, candidate, stable, trial)?.assessment {
            Assessment::Fired(trigger) => Some(trigger),
            _ => None,
        }
    }
}

/// The seconds from the fault to the trigger, at most `patience`, and the trigger.
fn detect(seed: u64, rate: f64, fault: Faults, patience: u64) -> Option<(u64, Trigger)> {
    let mut judged = Judged::new(seed, [rate; 2]);
    // The fault starts at any time between two judgements.
    for _ in 0..400 + seed % 5 {
        judged.fired(HEALTHY, HEALTHY);
    }
    (1..=patience).find_map(|second| Some((second, judged.fired(fault, HEALTHY)?)))
}

fn median(mut found: Vec<Option<(u64, Trigger)>>) -> Option<(u64, Trigger)> {
    found.sort_by_key(|found| found.map_or(u64::MAX, |(seconds, _)| seconds));
    found.get(found.len() / 2).copied().flatten()
}

/// With an even seed both versions have this rate. Otherwise the stable one has no traffic, as after a ramp.
fn healthy_for(days: u64, seeds: Range<u64>, rate: f64) {
    for seed in seeds {
        let stable = if seed % 2 == 0 { rate } else { 0.0 };
        let mut judged = Judged::new(rate.to_bits() ^ (seed * 7919), [rate, stable]);
        for second in 0..days * 86_400 {
            let fired = judged.fired(HEALTHY, HEALTHY);
            assert_eq!(fired, None, "seed {seed}, second {second}");
        }
    }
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
            let mut judged = Judged::new(seed * 71 + 9, [rate; 2]);
            for _ in 0..4 * 3600 {
                trips += u32::from(judged.fired(fault, fault).is_some());
            }
        }
        assert_eq!(trips, 0, "{errors} at {rate} requests/s");
    }
}

/// A fault, and the median seconds to the trigger at 5, 20, 100 and 1000 requests per second.
struct Row {
    name: &'static str,
    fault: Faults,
    limits: [u64; 4],
}

mod long {
    use super::*;

    #[test]
    fn healthy_weeks_at_low_rates() {
        for rate in [0.2, 1.0, 5.0] {
            healthy_for(7, 1_000..1_002, rate);
        }
    }

    #[test]
    fn healthy_weeks_at_high_rates() {
        for rate in [20.0, 100.0, 1000.0] {
            healthy_for(7, 1_000..1_002, rate);
        }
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
