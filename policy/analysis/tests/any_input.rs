//! No input causes a panic or a figure that is not finite.

use ombre_analysis::{
    Action, Better, Cell, Design, Goal, GroupState, Measure, Recent, Tally, Unit, harm,
};
use proptest::array::uniform32;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use crate::world::Results;

fn number() -> impl Strategy<Value = f64> {
    let edges = vec![
        0.0,
        1.0,
        f64::NAN,
        f64::INFINITY,
        f64::MAX,
        f64::MIN,
        f64::MIN_POSITIVE,
        1e-160,
    ];
    prop_oneof![proptest::num::f64::ANY, select(edges), 0.0..100.0]
}

fn time() -> impl Strategy<Value = u64> {
    prop_oneof![3 => 0..100u64, 1 => any::<u64>(), 1 => Just(u64::MAX)]
}

fn index() -> impl Strategy<Value = usize> {
    prop_oneof![8 => 0..2usize, 1 => 0..5usize, 1 => Just(usize::MAX)]
}

prop_compose! {
    fn design()(
        groups in vec(select(vec![GroupState::Running, GroupState::Stopped]), 0..4),
        measures in vec(select(vec![Measure::Conversion, Measure::Mean]), 0..3),
        better in select(vec![Better::Higher, Better::Lower]),
        strata in vec(prop_oneof![vec(number(), 0..5), Just(vec![1.0; 2])], 0..3),
        min_effect in number(),
    ) -> Design {
        let goals = measures.into_iter().map(|measure| Goal { measure, better }).collect();
        Design { groups, goals, strata, min_effect }
    }
}

fn action() -> impl Strategy<Value = Action> {
    (index(), time(), number()).prop_map(|(goal, at_ms, value)| Action { goal, at_ms, value })
}

/// Boxed, because the value trees of 32 cells overflow the stack of an unoptimized build.
fn cell() -> BoxedStrategy<Cell> {
    (number(), number(), number())
        .prop_map(|(requests, failed, slow)| Cell {
            requests,
            failed,
            slow,
        })
        .boxed()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1000, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn analysis_is_finite(
        design in design(),
        (from_ms, until_ms, lost_share) in (time(), time(), number()),
        batches in vec((index(), index(), time(), vec(action(), 0..4)), 0..12),
    ) {
        let mut tally = Tally::new(design, from_ms, until_ms);
        for (stratum, group, exposed_ms, mut actions) in batches {
            // Enough copies to pass the minimum of data.
            for copy in 0..100 {
                tally.add(Unit { stratum, group, exposed_ms, saw_several: copy == 0, actions: &mut actions });
            }
        }
        let analysis = tally.results(lost_share);
        let text = format!("{analysis:?}");
        prop_assert!(!text.contains("NaN") && !text.contains("inf"), "{text}");
        prop_assert!((0.0..=1.0).contains(&analysis.ratio_p_value));
    }

    #[test]
    fn harm_has_rates(reports in vec((0..2usize, time(), uniform32(cell())), 0..5), now_ms in time()) {
        let mut recent: [Recent; 2] = Default::default();
        for (side, at_ms, cells) in reports {
            recent[side].add(at_ms, &cells);
        }
        // JSON has no NaN or infinity, so neither would be read back.
        let [group, reference]: [Recent; 2] = serde_json::from_str(&serde_json::to_string(&recent)?)?;
        if let Some(harm) = harm(&group, &reference, now_ms) {
            prop_assert!(0.0 <= harm.reference_rate && harm.reference_rate < harm.rate && harm.rate <= 1.0);
        }
    }
}
