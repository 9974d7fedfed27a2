//! Each trigger at the edges of its thresholds, and the comparison of both versions.

#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use super::relative::{ComparedRatios, Comparison, VersionSums, compare};
use super::*;
use crate::samples::Sum;
use crate::settings::{Guards, Outage, RatioLimits, Score};

fn sum(errors: u64, slow: u64, requests: u64) -> Sum {
    Sum {
        requests,
        errors,
        timed: requests,
        slow,
        ..Sum::default()
    }
}

#[test]
fn score_does_not_see_a_fast_outage_or_a_hang() {
    let cases = [
        ("below the threshold", 1200.0, 600.0, 0.02, 0.72, false),
        ("above the threshold", 800.0, 950.0, 0.04, 0.88, true),
        ("fast outage", 1000.0, 50.0, 1.0, 0.625, false),
        ("hang without errors", 1000.0, 10_000.0, 0.0, 0.70, false),
        ("nothing", 0.0, 0.0, 0.0, 0.0, false),
    ];
    for (name, qps, p95, errors, expected, above) in cases {
        let account = score::score(&Score::default(), qps, p95, errors);
        assert!(
            (account.score - expected).abs() < 1e-9,
            "{name}: {}",
            account.score
        );
        assert_eq!(account.above, above, "{name}");
    }
}

#[test]
fn breach_needs_both_windows() {
    let cases = [
        ("eleven errors", sum(11, 0, 1000), sum(4, 0, 300), true),
        (
            "ten errors may be chance",
            sum(10, 0, 1000),
            sum(4, 0, 300),
            false,
        ),
        ("over already", sum(11, 0, 1000), sum(0, 0, 300), false),
        ("eighteen slow", sum(0, 18, 1000), sum(0, 6, 300), true),
        ("silent lately", sum(11, 0, 1000), sum(0, 0, 0), false),
        ("too few to speak", sum(49, 0, 49), sum(9, 0, 9), false),
    ];
    for (name, long, short, expected) in cases {
        let windows = sustained::BreachWindows {
            long: &long,
            grown: &short,
            short: &short,
            spans: &[(1.0, long)],
            stable: &sum(0, 0, 0),
        };
        let breach = sustained::breach(&RatioLimits::default(), 50, &windows);
        assert_eq!(breach.any(), expected, "{name}: {breach:?}");
    }
}

#[test]
fn outages_by_tick_and_by_window() {
    let out = Outage::default();
    let cases = [
        ("half of fifty", sum(25, 0, 50), true, true),
        ("half of forty-nine", sum(25, 0, 49), false, true),
        ("less than half", sum(24, 0, 50), false, false),
        ("thirty of thirty", sum(30, 0, 30), true, true),
        ("seven of seven", sum(7, 0, 7), true, true),
        ("five of five", sum(5, 0, 5), false, false),
        ("seven of a thousand", sum(7, 0, 1000), false, false),
        ("seven of eight", sum(7, 0, 8), false, false),
        ("nothing", sum(0, 0, 0), false, false),
    ];
    for (name, counts, tick, window) in cases {
        assert_eq!(outage::in_tick(&out, &counts).out, tick, "{name} in a tick");
        assert_eq!(
            outage::in_window(&out, &counts).out,
            window,
            "{name} in a window"
        );
    }
}

#[test]
fn candidate_must_be_worse_than_the_stable_version() {
    use Comparison::{NotWorse, Shared, Thin, Worse};
    let errors = ComparedRatios {
        errors: true,
        slow: false,
    };
    let both = ComparedRatios {
        errors: true,
        slow: true,
    };
    let cases = [
        (
            "clearly worse",
            errors,
            sum(50, 0, 1000),
            sum(1, 0, 1000),
            Worse,
        ),
        (
            "both bad",
            errors,
            sum(50, 0, 1000),
            sum(50, 0, 1000),
            Shared,
        ),
        (
            "both fail wholly",
            errors,
            sum(7, 0, 7),
            sum(7, 0, 7),
            Shared,
        ),
        (
            "worse of two bad",
            errors,
            sum(900, 0, 1000),
            sum(50, 0, 1000),
            Worse,
        ),
        (
            "a little worse",
            errors,
            sum(9, 0, 1000),
            sum(4, 0, 1000),
            NotWorse,
        ),
        (
            "stable silent",
            errors,
            sum(50, 0, 1000),
            sum(0, 0, 0),
            Thin,
        ),
        ("stable thin", errors, sum(50, 0, 1000), sum(0, 0, 10), Thin),
        (
            "stable thin and failing",
            errors,
            sum(50, 0, 1000),
            sum(1, 0, 10),
            Shared,
        ),
        (
            "slow but stable is not",
            both,
            sum(50, 90, 1000),
            sum(50, 1, 1000),
            Worse,
        ),
        (
            "nothing to compare",
            errors,
            sum(0, 0, 0),
            sum(0, 0, 100),
            NotWorse,
        ),
    ];
    let (guards, limits) = (Guards::default(), RatioLimits::default());
    for (name, compared, candidate, stable, expected) in cases {
        let stable = VersionSums {
            same: stable,
            long: stable,
        };
        let answer = compare(
            compared,
            (&guards, &limits),
            &VersionSums {
                same: candidate,
                long: candidate,
            },
            &stable,
        );
        assert_eq!(answer, expected, "{name}");
    }
}

#[test]
fn healthy_past_counts_while_the_stable_version_is_healthy() {
    let errors = ComparedRatios {
        errors: true,
        slow: false,
    };
    let by = (&Guards::default(), &RatioLimits::default());
    let answer = |same, long| {
        compare(
            errors,
            by,
            &VersionSums {
                same: sum(5, 0, 300),
                long: sum(5, 0, 300),
            },
            &VersionSums { same, long },
        )
    };
    let past = sum(1, 0, 1500);
    assert_eq!(answer(sum(0, 0, 60), sum(0, 0, 60)), Comparison::NotWorse);
    assert_eq!(answer(sum(0, 0, 60), past), Comparison::Worse);
    assert_eq!(answer(sum(2, 0, 60), past), Comparison::Shared);
}
