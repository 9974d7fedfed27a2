//! Missing evidence never becomes zero, and sums do not depend on their order.

#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use ombre_plan::share::Share;

use super::*;

fn counts(requests: u64, errors: u64) -> Counts {
    Counts {
        requests,
        errors,
        timed: requests,
        ..Counts::default()
    }
}

#[test]
fn difference_of_readings_is_idle_counted_or_unknown() {
    let read = |requests, errors, timed, slow| Counts {
        requests,
        errors,
        timed,
        slow,
        ..Counts::default()
    };
    let cases = [
        (
            "no_traffic_is_idle",
            read(9, 1, 9, 0),
            read(9, 1, 9, 0),
            Sample::Idle,
        ),
        (
            "traffic_is_counted",
            read(9, 1, 9, 0),
            read(19, 2, 19, 0),
            Sample::Counted(counts(10, 1)),
        ),
        (
            "restart_is_unknown",
            read(9, 1, 9, 0),
            read(3, 1, 9, 0),
            Sample::Unknown(Gap::Reset),
        ),
        (
            "one_counter_back_is_unknown",
            read(9, 3, 9, 0),
            read(19, 1, 19, 0),
            Sample::Unknown(Gap::Reset),
        ),
        (
            "more_errors_than_requests",
            read(9, 1, 9, 0),
            read(10, 5, 9, 0),
            Sample::Unknown(Gap::Malformed),
        ),
        (
            "more_slow_than_timed",
            read(9, 1, 9, 0),
            read(10, 1, 10, 4),
            Sample::Unknown(Gap::Malformed),
        ),
    ];
    for (name, earlier, later, expected) in cases {
        assert_eq!(later.since(&earlier), expected, "{name}");
    }
}

#[test]
fn missing_bin_means_a_restart() {
    let bin = |lower| Bin { lower, width: 100 };
    let before: Histogram = [(bin(100), 3)].into_iter().collect();
    let after: Histogram = [(bin(200), 9)].into_iter().collect();
    assert_eq!(after.since(&before), None);
    let fewer: Histogram = [(bin(100), 2)].into_iter().collect();
    assert_eq!(fewer.since(&before), None);
}

#[test]
fn quantiles_are_interpolated_within_their_bin() {
    let ms = |lower: u64, width: u64| Bin {
        lower: lower * 1000,
        width: width * 1000,
    };
    let histogram: Histogram = [(ms(10, 10), 50), (ms(800, 10), 50)].into_iter().collect();
    assert_eq!(histogram.quantile(0.25), Some(15.0));
    assert_eq!(histogram.quantile(0.5), Some(20.0));
    assert_eq!(histogram.quantile(1.0), Some(810.0));
    assert_eq!(histogram.at_or_above(800_000), 50);
    assert_eq!(Histogram::default().quantile(0.5), None);
    assert_eq!(histogram.quantile(f64::NAN), None);
}

#[test]
fn tick_is_unknown_below_half_of_the_coverage() {
    let coverage = Share::whole_percent(80);
    let gone = Sample::Unknown(Gap::Missing);
    let busy = Sample::Counted(counts(80, 1));
    let cases = [
        ("no_envoys", Vec::new(), false),
        ("no_envoy_answered", vec![(&gone, 5)], false),
        (
            "eighty_percent_answered",
            vec![(&busy, 80), (&gone, 20)],
            true,
        ),
        ("half_of_it_answered", vec![(&busy, 40), (&gone, 60)], true),
        ("less_answered", vec![(&busy, 39), (&gone, 61)], false),
        (
            "idle_envoys_answer_too",
            vec![(&Sample::Idle, 0), (&Sample::Idle, 0)],
            true,
        ),
    ];
    for (name, envoys, known) in cases {
        let mut merge = CoverageMerge::default();
        for (sample, weight) in envoys {
            merge.add(sample, weight);
        }
        let is_unknown = matches!(merge.close(coverage), Sample::Unknown(_));
        assert_eq!(!is_unknown, known, "{name}");
    }
}

#[test]
fn traffic_of_missing_envoys_is_absent() {
    let mut merge = CoverageMerge::default();
    merge.add(&Sample::Counted(counts(80, 0)), 80);
    merge.add(&Sample::Unknown(Gap::Missing), 20);
    let Sample::Counted(merged) = merge.close(Share::whole_percent(80)) else {
        panic!("eighty percent are enough");
    };
    assert_eq!((merged.requests, merged.absent), (80, 20));
}

#[test]
fn contradictory_counts_are_refused() {
    let cases = [
        (
            r#"{"counted":{"requests":1,"errors":2,"timed":0,"slow":0}}"#,
            "2 errors among 1 requests",
        ),
        (
            r#"{"counted":{"requests":1,"errors":0,"timed":2,"slow":3}}"#,
            "3 slow among 2 timed requests",
        ),
    ];
    for (json, expected) in cases {
        let error = serde_json::from_str::<Sample>(json).unwrap_err();
        assert!(error.to_string().starts_with(expected), "{error}");
    }
    let sample = Sample::Counted(counts(5, 1));
    let json = serde_json::to_string(&sample).unwrap();
    assert_eq!(serde_json::from_str::<Sample>(&json).unwrap(), sample);
}

#[cfg(not(target_arch = "wasm32"))]
mod properties {
    use proptest::prelude::*;

    use super::*;

    prop_compose! {
        fn any_counts()(
            (requests, errors) in (0u64..1 << 40).prop_flat_map(|n| (Just(n), 0..=n)),
            (timed, slow) in (0u64..1 << 40).prop_flat_map(|n| (Just(n), 0..=n)),
            bins in prop::collection::vec(((0u64..50, 0u64..3), 0u64..1000), 0..6),
        ) -> Counts {
            Counts { requests, errors, timed, slow, latency: Histogram::from(bins), ..Counts::default() }
        }
    }

    fn any_sample() -> impl Strategy<Value = Sample> {
        (any_counts(), 0u8..3).prop_map(|(counts, kind)| match kind {
            0 => Sample::Unknown(Gap::Missing),
            1 => Sample::Idle,
            _ => Sample::fresh(counts),
        })
    }

    proptest! {
        #[test]
        fn order_of_envoys_does_not_matter(
            envoys in prop::collection::vec((any_sample(), 0u64..1000), 0..6),
            first in 0usize..6,
        ) {
            let merged = |envoys: &[(Sample, u64)]| {
                let mut merge = CoverageMerge::default();
                envoys.iter().for_each(|(sample, requests)| merge.add(sample, *requests));
                merge
            };
            let mut other = envoys.clone();
            other.reverse();
            other.rotate_left(first.min(envoys.len()));
            prop_assert_eq!(merged(&envoys), merged(&other));
        }

        #[test]
        fn added_counts_are_the_difference(a in any_counts(), b in any_counts()) {
            let mut both = a.latency.clone();
            both.merge(&b.latency);
            prop_assert_eq!(both.since(&a.latency), Some(b.latency));
        }

        #[test]
        fn quantiles_are_monotonic(counts in any_counts(), p in 0.0..1.0f64, q in 0.0..1.0f64) {
            let (low, high) = (p.min(q), p.max(q));
            let bins: Vec<((u64, u64), u64)> = counts.latency.into();
            // Bins of different widths may overlap, and then only their lower edges are in order.
            let disjoint: Histogram = bins.into_iter().map(|((lower, _), n)| (Bin { lower: lower * 10, width: 1 }, n)).collect();
            prop_assert!(disjoint.quantile(low) <= disjoint.quantile(high));
        }
    }
}

#[test]
fn histograms_merge_and_subtract_in_any_order_of_bins() {
    let of = |bins: &[(u64, u64)]| -> Histogram {
        let bins = bins.iter();
        bins.map(|&(lower, count)| (Bin { lower, width: 1 }, count))
            .collect()
    };
    let first = of(&[(30, 1), (10, 2), (50, 0), (30, 3)]);
    assert_eq!(Vec::from(first.clone()), [((10, 1), 2), ((30, 1), 4)]);
    let second = of(&[(40, 7), (30, 1), (5, 6), (20, 8)]);
    let mut both = first.clone();
    both.merge(&second);
    assert_eq!(both, of(&[(5, 6), (10, 2), (20, 8), (30, 5), (40, 7)]));
    assert_eq!(both.since(&first), Some(second));
    assert_eq!(both.since(&both), Some(Histogram::default()));
}
