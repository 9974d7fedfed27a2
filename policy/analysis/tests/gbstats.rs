//! Lifts and intervals against those of GrowthBook's gbstats, which `gbstats_reference.py` recorded.

use ombre_analysis::{Action, Horizon, Missing, Tally};
use serde::Deserialize;

use crate::world::{CONVERSION, MEAN, design, unit};

#[derive(Deserialize)]
struct DataSet {
    measure: String,
    goals: usize,
    histograms: Vec<Vec<(f64, u64)>>,
    lifts: Vec<[f64; 3]>,
    fixed: Vec<[f64; 3]>,
}

#[test]
fn lifts_agree_with_gbstats() {
    check(Horizon::Sequential);
}

#[test]
fn fixed_horizon_intervals_agree_with_gbstats() {
    check(Horizon::Fixed);
}

fn check(horizon: Horizon) {
    let sets: Vec<DataSet> = serde_json::from_str(include_str!("gbstats_reference.json")).unwrap();
    assert_eq!(sets.len(), 20);
    for (index, set) in sets.iter().enumerate() {
        let goal = if set.measure == "mean" {
            MEAN
        } else {
            CONVERSION
        };
        // The sequential references divide the error rate by `goals`, as that many guardrails do.
        let (expected, tested) = match horizon {
            Horizon::Sequential => (&set.lifts, usize::from(set.goals > 1)),
            Horizon::Fixed => (&set.fixed, 0),
        };
        let mut tally = Tally::new(
            design(
                &vec![goal; set.goals + 1],
                &[&vec![1.0; set.histograms.len()]],
            ),
            0,
            1000,
        );
        for (group, histogram) in set.histograms.iter().enumerate() {
            for &(value, units) in histogram {
                let mut action = (value != 0.0).then_some(Action {
                    goal: tested,
                    at_ms: 0,
                    value,
                });
                for _ in 0..units {
                    tally.add(unit(0, group, action.as_mut_slice()));
                }
            }
        }
        let analysis = tally.judge(horizon, &Missing::default()).analysis;
        for (challenger, expected) in expected.iter().enumerate() {
            let lift = analysis.goals[tested][challenger + 1].lift.unwrap();
            for (ours, theirs) in [lift.estimate, lift.low, lift.high]
                .into_iter()
                .zip(expected)
            {
                assert!(
                    (ours - theirs).abs() <= 1e-9 * theirs.abs(),
                    "set {index}: {lift:?} against {expected:?}"
                );
            }
        }
    }
}
