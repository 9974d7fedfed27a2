//! Lifts and intervals against those of GrowthBook's gbstats, which `gbstats_reference.py` recorded.

use ombre_analysis::{Analysis, Horizon, Missing, Tally};
use serde::Deserialize;

use crate::world::{CONVERSION, MEAN, add, design};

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
    check(|set| &set.lifts, |tally| tally.analyze(0.0));
}

#[test]
fn fixed_horizon_intervals_agree_with_gbstats() {
    check(
        |set| &set.fixed,
        |tally| tally.judge(Horizon::Fixed, &Missing::default()).analysis,
    );
}

fn check(expected: fn(&DataSet) -> &[[f64; 3]], analyze: fn(&Tally) -> Analysis) {
    let sets: Vec<DataSet> = serde_json::from_str(include_str!("gbstats_reference.json")).unwrap();
    assert_eq!(sets.len(), 20);
    for (index, set) in sets.iter().enumerate() {
        let goal = if set.measure == "mean" {
            MEAN
        } else {
            CONVERSION
        };
        let mut tally = Tally::new(
            design(&vec![goal; set.goals], &[&vec![1.0; set.histograms.len()]]),
            0,
            1000,
        );
        for (group, histogram) in set.histograms.iter().enumerate() {
            for &(value, units) in histogram {
                add(&mut tally, 0, group, units, (value != 0.0).then_some(value));
            }
        }
        let analysis = analyze(&tally);
        for (challenger, expected) in expected(set).iter().enumerate() {
            let lift = analysis.goals[0][challenger + 1].lift.unwrap();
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
