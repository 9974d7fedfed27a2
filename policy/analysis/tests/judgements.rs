//! Guardrail goals, doubtful splits and planned ends, for given counts.

use ombre_analysis::{Gap, Horizon, Judgement, Missing, Verdict};

use crate::world::{CONVERSION, counts, design};

fn judge(goals: usize, groups: [(u64, u64); 2], horizon: Horizon, unmatched: f64) -> Judgement {
    let tally = counts(design(&vec![CONVERSION; goals], &[&[1.0, 1.0]]), &groups);
    tally.judge(
        horizon,
        &Missing {
            lost_share: 0.0,
            unmatched,
        },
    )
}

#[test]
fn group_that_loses_its_non_converters_never_wins() {
    for half in (6000..20_000).step_by(500) {
        let groups = [(half * 6 / 10, half), (half * 6 / 10, half * 95 / 100)];
        let found = judge(1, groups, Horizon::Sequential, 0.0);
        let is_withheld = matches!(
            found.withheld.map(|withheld| withheld.gap),
            Some(Gap::Units(_))
        );
        assert!(
            is_withheld || matches!(found.analysis.verdict, Verdict::NotTrustworthy(_)),
            "{half}"
        );
        assert!(
            !matches!(found.analysis.verdict, Verdict::Winner { .. }),
            "{half}"
        );
    }
}

#[test]
fn group_that_loses_its_converters_does_not_lose() {
    let found = judge(1, [(1000, 10_000), (650, 9650)], Horizon::Sequential, 0.0);
    assert_eq!(found.withheld.map(|withheld| withheld.group), Some(0));
}

#[test]
fn watching_more_goals_does_not_delay_the_verdict() {
    let [one, many] = [1, 16].map(|goals| {
        judge(
            goals,
            [(1000, 10_000), (1150, 10_000)],
            Horizon::Sequential,
            0.0,
        )
        .analysis
    });
    assert_eq!(many.verdict, Verdict::Winner { group: 1 });
    assert_eq!(one.goals[0], many.goals[0]);
}

/// Retention on day 7 in Tactile Entertainment's Cookie Cats test. Its split is doubtful too.
#[test]
fn planned_end_decides_what_a_sequential_test_cannot() {
    let [sequential, fixed] = [Horizon::Sequential, Horizon::Fixed]
        .map(|horizon| judge(1, [(8502, 44_700), (8279, 45_489)], horizon, 0.0));
    assert!(matches!(
        sequential.analysis.verdict,
        Verdict::KeepRunning { .. }
    ));
    assert_eq!(fixed.analysis.verdict, Verdict::Winner { group: 0 });
    assert_eq!(fixed.shortfall.map(|shortfall| shortfall.group), Some(0));
}

#[test]
fn unmatched_events_withhold_what_they_could_explain() {
    for (unmatched, gap) in [
        (30.0, None),
        (80.0, Some(Gap::FewEvents)),
        (150.0, Some(Gap::ManyEvents)),
    ] {
        let found = judge(
            1,
            [(1000, 10_000), (1200, 10_000)],
            Horizon::Sequential,
            unmatched,
        );
        assert_eq!(
            found.withheld.map(|withheld| withheld.gap),
            gap,
            "{unmatched}"
        );
    }
}
