//! How many units real effects take, and whether the forecast says so.

use ombre_analysis::{Doubt, Tally, Unit, Verdict};

use crate::random::Random;
use crate::world::{CONVERSION, Results, add, counts, design, percentile, unit};

/// Looks after every 200 units until there is a verdict. The design says 50/50.
fn run(random: &mut Random, rates: [f64; 2], control_share: f64) -> (Verdict, u64) {
    let mut tally = Tally::new(design(&[CONVERSION], &[&[1.0, 1.0]]), 0, 0);
    for units in (200..1_000_000).step_by(200) {
        for _ in 0..200 {
            let group = usize::from(!random.chance(control_share));
            add(
                &mut tally,
                0,
                group,
                1,
                random.chance(rates[group]).then_some(1.0),
            );
        }
        match tally.results(0.0).verdict {
            Verdict::KeepRunning { .. } => {}
            verdict => return (verdict, units),
        }
    }
    panic!("no verdict");
}

/// The median units of the runs, of which at least 95 % must end as expected.
fn median_units(runs: usize, rates: [f64; 2], control_share: f64, expected: Verdict) -> u64 {
    let mut random = Random(1);
    let (verdicts, mut units): (Vec<_>, Vec<_>) = (0..runs)
        .map(|_| run(&mut random, rates, control_share))
        .unzip();
    let right = verdicts
        .iter()
        .filter(|verdict| **verdict == expected)
        .count();
    let [median, slowest] = [50, 99].map(|percent| percentile(&mut units, percent));
    println!(
        "{right} of {runs} runs end as {expected:?}; median {median} units, 99th percentile {slowest}"
    );
    assert!(right * 100 >= runs * 95);
    median
}

/// The total units forecast after 2,000 that show exactly the true rates.
fn forecast(rates: [f64; 2]) -> u64 {
    let groups = rates.map(|rate| ((rate * 1000.0).round() as u64, 1000));
    match counts(design(&[CONVERSION], &[&[1.0, 1.0]]), &groups)
        .results(0.0)
        .verdict
    {
        Verdict::KeepRunning {
            more_units: Some(more),
            ..
        } => 2000 + more,
        verdict => panic!("{verdict:?}"),
    }
}

fn check_forecast(rates: [f64; 2], median: u64) {
    let forecast = forecast(rates);
    println!("forecast {forecast} units");
    assert!((median / 2..median * 2).contains(&forecast));
}

#[test]
fn equal_rates_tie_as_forecast() {
    let rates = [0.3, 0.3];
    check_forecast(rates, median_units(200, rates, 0.5, Verdict::NoDifference));
}

#[test]
fn split_of_48_to_52_is_a_mismatch() {
    assert!(
        median_units(
            200,
            [0.0, 0.0],
            0.48,
            Verdict::NotTrustworthy(Doubt::SampleRatio)
        ) < 20_000
    );
}

#[test]
fn forecast_time_follows_the_recent_rate() {
    let mut tally = Tally::new(design(&[CONVERSION], &[&[1.0, 1.0]]), 0, 40_000);
    for group in 0..2 {
        add(&mut tally, 0, group, 500, Some(1.0));
    }
    for index in 0..4000 {
        tally.add(Unit {
            exposed_ms: index as u64 * 10 + 10,
            ..unit(0, index % 2, &mut [])
        });
    }
    let Verdict::KeepRunning {
        more_units: Some(units),
        more_ms,
    } = tally.results(0.0).verdict
    else {
        panic!("no forecast");
    };
    assert_eq!(more_ms, Some(units * 10));
}

mod long {
    use super::*;

    #[test]
    fn twelve_percent_beat_ten_as_forecast() {
        let rates = [0.1, 0.12];
        check_forecast(
            rates,
            median_units(1000, rates, 0.5, Verdict::Winner { group: 1 }),
        );
    }
}
