//! What counts as harm, how soon it is found and how soon it clears.

use ombre_analysis::{BUCKETS, Cell, Recent, STALE_MS, Symptom, harm};

use crate::random::Random;
use crate::traffic::{Load, Traffic, load};
use crate::world::percentile;

const HOUR: u64 = 3600;
const HEALTHY: Load = Load {
    per_second: 30.0,
    errors: 0.0,
    slow: 0.0,
    bots: 0,
    bot_errors: 0.0,
};
const BROKEN: Load = Load {
    errors: 0.3,
    ..HEALTHY
};

/// Checks the longest of 30 runs.
fn check_seconds(name: &str, limit: u64, run: impl Fn(u64) -> Option<u64>) {
    let mut seconds: Vec<_> = (0..30).map(|seed| run(seed).unwrap()).collect();
    let [median, longest] = [50, 99].map(|percent| percentile(&mut seconds, percent));
    println!("{name}: median {median} s, longest {longest} s");
    assert!(longest <= limit, "{name}");
}

#[test]
fn differences_must_matter() {
    let rates = |errors, slow| Load {
        errors,
        slow,
        ..HEALTHY
    };
    let cases = [
        (
            "errors",
            rates(0.03, 0.0),
            rates(0.01, 0.0),
            Some(Symptom::Errors),
        ),
        ("errors_under_a_point", rates(0.009, 0.0), HEALTHY, None),
        (
            "errors_under_twice",
            rates(0.18, 0.0),
            rates(0.1, 0.0),
            None,
        ),
        (
            "slow",
            rates(0.0, 0.12),
            rates(0.0, 0.05),
            Some(Symptom::Latency),
        ),
        ("slow_under_five_points", rates(0.0, 0.04), HEALTHY, None),
        ("slow_under_twice", rates(0.0, 0.35), rates(0.0, 0.2), None),
        (
            "errors_come_first",
            rates(0.3, 0.3),
            HEALTHY,
            Some(Symptom::Errors),
        ),
        (
            "reference_fails_instead",
            rates(0.0, 0.5),
            rates(0.8, 0.1),
            None,
        ),
        ("both_down", rates(1.0, 0.0), rates(1.0, 0.0), None),
        ("no_reference", BROKEN, load(0.0, 0.0), None),
    ];
    for (name, group, reference, expected) in cases {
        let found = Traffic::new(0, 1).history(HOUR, [group, reference]).harm();
        assert_eq!(found.map(|harm| harm.symptom), expected, "{name}");
    }
    let found = Traffic::new(0, 1)
        .history(HOUR, [BROKEN, rates(0.02, 0.0)])
        .harm()
        .unwrap();
    assert!((found.rate - 0.3).abs() < 1e-9 && (found.reference_rate - 0.02).abs() < 1e-9);
}

#[test]
fn errors_are_found_in_time() {
    let sparse = |errors| load(5.0 / 60.0, errors);
    let cases = [
        ("at_once", 0, 1, [BROKEN, HEALTHY], 12),
        ("after_hours", 3 * HOUR, 1, [BROKEN, HEALTHY], 60),
        (
            "beside_bots",
            0,
            1,
            [
                Load { bots: 3, ..BROKEN },
                Load {
                    bots: 3,
                    bot_errors: 1.0,
                    ..HEALTHY
                },
            ],
            15,
        ),
        ("sparse", 0, 20, [sparse(0.3), sparse(0.0)], 2 * HOUR),
        (
            "sparse_after_hours",
            3 * HOUR,
            20,
            [sparse(0.3), sparse(0.0)],
            2 * HOUR,
        ),
    ];
    for (name, history, step, loads, limit) in cases {
        check_seconds(name, limit, |seed| {
            let mut traffic = Traffic::new(seed, step).history(history, [loads[1]; 2]);
            traffic.findings(3 * HOUR, loads).next()
        });
    }
}

#[test]
fn new_group_is_judged_against_an_old_reference() {
    let cases = [("busy", 30.0, 1, 30), ("sparse", 5.0 / 60.0, 10, 2 * HOUR)];
    for (name, per_second, step, limit) in cases {
        check_seconds(name, limit, |seed| {
            let reference = load(30.0, 0.005);
            let mut traffic = Traffic::new(seed, step).history(HOUR, [load(0.0, 0.0), reference]);
            traffic
                .findings(3 * HOUR, [load(per_second, 0.3), reference])
                .next()
        });
    }
}

#[test]
fn findings_clear_after_a_recovery() {
    for (name, per_second, errors) in [
        ("busy", 30.0, 0.3),
        ("total_outage", 30.0, 1.0),
        ("quiet", 2.0, 0.3),
    ] {
        check_seconds(name, 300, |seed| {
            let healthy = load(per_second, 0.001);
            let mut traffic =
                Traffic::new(seed, 5).history(HOUR, [load(per_second, errors), healthy]);
            traffic.findings(HOUR, [healthy; 2]).last()
        });
    }
}

#[test]
fn healthy_days_with_bots_raise_no_alarm() {
    for (seed, per_second) in [(1, 0.1), (2, 2.0), (3, 30.0)] {
        let mut traffic = Traffic::new(seed, 4);
        for _ in 0..3 * 24 * 4 {
            let random = &mut traffic.random;
            let errors = [0.0, 0.005, 0.005, 0.03, 0.5][random.below(5)];
            let mut with_bots = || Load {
                slow: 0.05,
                bots: random.below(4),
                bot_errors: random.below(2) as f64,
                ..load(per_second, errors)
            };
            let loads = [with_bots(), with_bots()];
            assert_eq!(
                traffic.findings(HOUR / 4, loads).next(),
                None,
                "{per_second} a second"
            );
        }
    }
}

/// Activity follows a power law, and an affected user fails every request.
#[test]
fn failures_that_stick_to_users_raise_no_alarm() {
    let mut random = Random(1);
    for users in [[10, 10], [100, 100], [1000, 10], [1000, 50], [50, 1000]] {
        for affected in [0.02, 0.2, 0.6].repeat(500) {
            let [group, reference] = users.map(|users| {
                let mut cells = [Cell::default(); BUCKETS];
                for _ in 0..users {
                    let (cell, requests) =
                        (&mut cells[random.below(BUCKETS)], 50.0 / random.fraction());
                    cell.requests += requests;
                    cell.failed += if random.chance(affected) {
                        requests
                    } else {
                        0.0
                    };
                }
                let mut recent = Recent::default();
                recent.add(0, &cells);
                recent
            });
            assert_eq!(
                harm(&group, &reference, 0),
                None,
                "{users:?} users, {affected} affected"
            );
        }
    }
}

#[test]
fn finding_lasts_while_the_errors_do() {
    let mut traffic = Traffic::new(1, 1).history(HOUR, [BROKEN, HEALTHY]);
    assert_eq!(
        traffic.findings(HOUR, [BROKEN, HEALTHY]).count() as u64,
        HOUR
    );
}

#[test]
fn shared_outage_at_a_weight_change_is_no_harm() {
    let both = |rates: [f64; 2], errors| rates.map(|per_second| load(per_second, errors));
    let changes = [
        ([0.0, 60.0], [30.0, 30.0]),
        ([3.0, 57.0], [30.0, 30.0]),
        ([30.0, 30.0], [3.0, 57.0]),
    ];
    for (before, after) in changes {
        for (errors_before, errors_after) in [(0.0, 0.6), (0.6, 0.0)] {
            for seed in 0..5 {
                let traffic = Traffic::new(seed, 1).history(HOUR, both(before, 0.0));
                let mut traffic = traffic.history(300, both(before, errors_before));
                let finding = traffic.findings(HOUR / 2, both(after, errors_after)).next();
                assert_eq!(
                    finding, None,
                    "{before:?} at {errors_before}, then {after:?} at {errors_after}"
                );
            }
        }
    }
}

#[test]
fn old_counts_are_forgotten() {
    let mut traffic = Traffic::new(0, 1).history(HOUR, [BROKEN, HEALTHY]);
    assert!(traffic.harm().is_some());
    traffic.now_ms += STALE_MS;
    assert_eq!(traffic.harm(), None);
    assert_eq!(
        traffic.findings(600, [load(0.1, 0.0), HEALTHY]).next(),
        None
    );
}

#[test]
fn late_counts_arrive_decayed() {
    let cells = [Cell {
        requests: 8.0,
        failed: 2.0,
        slow: 1.0,
    }; BUCKETS];
    let recent = |times: [u64; 2]| {
        let mut recent = Recent::default();
        times
            .into_iter()
            .for_each(|at_ms| recent.add(at_ms, &cells));
        recent
    };
    assert_eq!(recent([1000, 31_000]), recent([31_000, 1000]));
}
